// Package tenancy implements the commands for workspaces, members, projects, API keys, limits, prices, usage and the
// ledger.
package tenancy

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"berth/api/client"
	"berth/cmd/berth/cli"
	"berth/cmd/berth/quantity"
	"berth/model"
	"berth/model/label"
)

func WorkspaceCommand(a *cli.App) *cobra.Command {
	return a.Group("workspace", "Manage workspaces: tenants with their own instances and limits", []string{"workspaces", "ws"}, cli.WorkspaceNames,
		workspaceListCommand(a), workspaceGetCommand(a), workspaceCreateCommand(a), workspaceSetCommand(a), workspaceUsageCommand(a), workspaceKillSwitchCommand(a),
		workspaceBlockCommand(a), workspaceUnblockCommand(a), workspaceArchiveCommand(a), workspaceRemoveCommand(a))
}

// parsePools splits a list of node pools. It refuses "none" and "any", with which other flags return to their defaults.
// As names of pools, these words would leave the workspace without nodes.
func parsePools(text string) ([]string, error) {
	pools := strings.Fields(strings.ReplaceAll(text, ",", " "))
	if len(pools) == 0 || text == "none" || text == "any" {
		return nil, fmt.Errorf("give the names of pools, or %s to return to the default", label.Open)
	}
	return pools, nil
}

func workspaceListCommand(a *cli.App) *cobra.Command {
	var archived bool
	c := cli.ListCommand(a, cobra.Command{
		Short: "List workspaces",
		Long:  `Lists workspaces. --all includes archived workspaces, but not deleted ones.`,
		Example: `  berth workspace ls
  berth workspace ls --all`,
	}, cli.Workspaces.All().Only(func(w *model.Workspace) bool { return archived || !w.IsArchived() }), workspaceView)
	c.Flags().BoolVarP(&archived, "all", "a", false, "include archived workspaces")
	return c
}

func workspaceGetCommand(a *cli.App) *cobra.Command {
	return cli.GetCommand(a, cobra.Command{
		Use:     "get [SLUG]",
		Short:   "Show one workspace and its limits",
		Example: `  berth workspace get default -o json`,
	}, func(ctx context.Context, cl *client.Client, slug string) (*model.Workspace, error) {
		ref, err := cli.WorkspaceRef(ctx, cl, strings.Fields(slug))
		if err != nil {
			return nil, err
		}
		return cl.Workspaces.Get(ctx, ref)
	}, workspaceView)
}

func workspaceCreateCommand(a *cli.App) *cobra.Command {
	var r model.CreateWorkspaceRequest
	file := ""
	c := &cobra.Command{
		Use:   "create [NAME]",
		Short: "Create a workspace",
		Long: `Creates a workspace. Its slug, which other commands use, is derived from the name
unless --slug is given. -f reads the request from a YAML or JSON file with the keys of
the API; flags override the file.`,
		Example: `  berth workspace create "Speech team"
  berth workspace create --slug vision --retention 36h --daily-budget 100`,
		ValidArgsFunction: cobra.NoFileCompletions,
		RunE: a.WithClient(func(c *cobra.Command, cl *client.Client, args []string) error {
			if len(args) > 0 {
				r.Name = &args[0]
			}
			if file != "" {
				fromFlags, err := json.Marshal(r)
				if err == nil {
					err = a.ReadRequest(file, &r)
				}
				if err = cmp.Or(err, json.Unmarshal(fromFlags, &r)); err != nil { // the flags override the file
					return err
				}
			}
			w, err := cl.Workspaces.Create(c.Context(), r)
			if err != nil {
				return err
			}
			return printChange(c.Context(), a, cl, w, "created", &r.WorkspaceLimitsChange)
		}),
	}
	f := c.Flags()
	f.StringVarP(&file, "file", "f", "", "read the request from this file (-: standard input)")
	f.StringVar(&r.Slug, "slug", "", "slug, of a-z, 0-9, hyphens and underscores")
	f.Var(quantity.TextFlag(&r.Description), "description", "description")
	f.Var(quantity.WordFlag(&r.Plan, planNames...), "plan", strings.Join(planNames, ", "))
	addWorkspaceFlags(c, &r.WorkspaceLimitsChange, &r.Retention, &r.IsDefault)
	return c
}

// addWorkspaceFlags adds the flags that workspace create and workspace set share.
func addWorkspaceFlags(c *cobra.Command, limits *model.WorkspaceLimitsChange, retention **model.Retention, isDefault **bool) {
	f := c.Flags()
	f.Func("retention", "how `long` ended jobs are kept with their files, logs and results, such as 90d or 36h", func(text string) (err error) {
		*retention, err = parseRetention(text)
		return err
	})
	f.VarPF(quantity.BoolFlag(isDefault), "default", "", "make this the default workspace").NoOptDefVal = "true"
	addLimitFlags(f, "", "", &limits.LimitTable, nil)
	addLimitFlags(f, "ceiling-", "highest value that the workspace's owners may set: ", &limits.Ceilings.LimitTable, (*model.Limit).HasCeiling)
}

func parseRetention(text string) (*model.Retention, error) {
	units := map[string]string{"h": "hours", "d": "days"}
	number, unit := strings.TrimRight(text, "hd"), strings.TrimLeft(text, "0123456789")
	value, err := strconv.Atoi(number)
	if err != nil || units[unit] == "" {
		return nil, fmt.Errorf("%q is invalid: use a number of days or hours, such as 7d or 36h", text)
	}
	return &model.Retention{Unit: model.RetentionUnit(units[unit]), Value: value}, nil
}

func workspaceSetCommand(a *cli.App) *cobra.Command {
	var change model.UpdateWorkspaceRequest
	c := &cobra.Command{
		Use:   "set SLUG",
		Short: "Change a workspace's name, slug, plan, limits, pools or retention",
		Long: `Changes the settings of a workspace whose flags are given. Budgets are in USD; none
removes a budget. A lower limit doesn't stop current runs, but prevents new ones. A
spending limit can't be lower than the amount already spent and reserved. Waiting runs
get a new --max-duration and --idle-timeout at once, active runs only the idle timeout.`,
		Example: `  berth workspace set vision --max-concurrent-runs 20
  berth workspace set vision --daily-budget 100 --user-daily-budget 12.50
  berth workspace set vision --spending-limit none
  berth workspace set vision --max-duration 2d --idle-timeout 2h
  berth workspace set course --pools teaching`,
		RunE: a.WithClient(func(c *cobra.Command, cl *client.Client, args []string) error {
			if err := cmp.Or(cli.RejectBoth(c, "name", "no-name"), cli.RequireChange(c, change)); err != nil {
				return err
			}
			w, err := cl.Workspaces.Update(c.Context(), args[0], change, 0)
			if err != nil {
				return err
			}
			return printChange(c.Context(), a, cl, w, "updated", &change.WorkspaceLimitsChange)
		}),
	}
	setName := func(name *string) error {
		change.Name = model.Optional[string]{Set: true, Value: name}
		return nil
	}
	f := c.Flags()
	f.Func("name", "new `name`", func(text string) error { return setName(&text) })
	f.BoolFunc("no-name", "remove the name", func(string) error { return setName(nil) })
	f.Var(quantity.TextFlag(&change.Slug), "slug", "new slug; other workspaces can then use the old one")
	f.BoolFunc("confirm-slug",
		"let a slug that a user has chosen count in tokens of the identity provider and for shares (cluster admins)",
		func(text string) error {
			isConfirmed, err := strconv.ParseBool(text)
			change.SlugUnconfirmed = new(!isConfirmed)
			return err
		})
	f.Var(quantity.TextFlag(&change.Description), "description", "new description")
	f.Var(quantity.TextFlag(&change.Plan, planNames...), "plan", strings.Join(planNames, ", "))
	f.Var(quantity.NumberFlag(&change.DefaultIdleTimeout, "seconds", model.NoLimit), "idle-default",
		"idle timeout of new interactive instances; members may choose another, up to the limit --idle-timeout (0: never)")
	f.Var(quantity.TextFlag(&change.OnFault, "node", "observe", "exclude", "evict"), "on-fault",
		"what a fault of a GPU means for runs without on-gpu-fault in their --restart: observe, exclude, evict, or node (the node decides)")
	f.Func("access", "default access to the results, metrics and logs of new jobs: `results=owner|members`", func(text string) error {
		grant, err := cli.ParseAccess(text)
		if err != nil || grant.What != cli.AccessResults {
			return fmt.Errorf("%q is invalid for a workspace: use results=owner|members", text)
		}
		change.DefaultResultsAccess = &grant.Who
		return nil
	})
	f.Func("pools", "start runs only in these `pools` of nodes, and close the pools to workspaces that don't name them; "+
		"open: the nodes in no closed pool, the default (cluster admins)", func(text string) error {
		pools, err := parsePools(text)
		change.Pools = new(append(*cmp.Or(change.Pools, new([]string)), pools...))
		return err
	})
	addWorkspaceFlags(c, &change.WorkspaceLimitsChange, &change.Retention, &change.IsDefault)
	return c
}
