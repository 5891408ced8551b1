// Package tenancy implements the commands for workspaces, members, projects, API keys, limits, prices, usage and the
// ledger.
//
// A workspace is a team's space, with its own members, limits and budget. Commands refer to it by its ID or by its
// slug, a short unique name. Variables named ref can hold either.
package tenancy

import (
	"context"
	"encoding/json"
	"fmt"
	"reflect"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"berth/api/client"
	"berth/cmd/berth/cli"
	"berth/cmd/berth/quantity"
	"berth/model"
	"berth/model/label"
)

// WorkspaceCommand returns the "berth workspace" command group.
func WorkspaceCommand(a *cli.App) *cobra.Command {
	c := a.Group("workspace", "Manage workspaces (team spaces with members, limits and a budget)",
		[]string{"workspaces", "ws"}, cli.WorkspaceNames,
		workspaceListCommand(a), workspaceGetCommand(a), workspaceCreateCommand(a), workspaceSetCommand(a),
		workspaceUsageCommand(a), workspaceKillSwitchCommand(a), workspaceBlockCommand(a), workspaceUnblockCommand(a),
		workspaceArchiveCommand(a), workspaceRemoveCommand(a))
	c.Long = `A workspace is a team's space, with its own members, limits and budget. It holds the team's
instances (notebooks, dev boxes, services) and jobs. Use -w to pick one for any command.`
	return c
}

// parsePools splits a list of node pools. It rejects "none" and "any", which users may expect to restore the default,
// as they do for other flags. Here they would be taken as pool names, and leave the workspace without any nodes.
func parsePools(text string) ([]string, error) {
	pools := strings.Fields(strings.ReplaceAll(text, ",", " "))
	if len(pools) == 0 || text == "none" || text == "any" {
		return nil, fmt.Errorf("expected pool names, or %q to restore the default", label.Open)
	}
	return pools, nil
}

func workspaceListCommand(a *cli.App) *cobra.Command {
	var includeArchived bool
	workspaces := cli.Workspaces.All().Only(func(w *model.Workspace) bool { return includeArchived || !w.IsArchived() })

	c := cli.ListCommand(a, cobra.Command{
		Short: "List workspaces",
		Long:  `List workspaces. Add --all to include archived ones.`,
		Example: `  berth workspace ls
  berth workspace ls --all`,
	}, workspaces, workspaceView)
	c.Flags().BoolVarP(&includeArchived, "all", "a", false, "include archived workspaces")
	return c
}

func workspaceGetCommand(a *cli.App) *cobra.Command {
	return cli.GetCommand(a, cobra.Command{
		Use:     "get [SLUG]",
		Short:   "Show a workspace's settings and limits",
		Example: `  berth workspace get default -o json`,
	}, func(ctx context.Context, cl *client.Client, slug string) (*model.Workspace, error) {
		// The slug is optional. If it's empty, Fields returns no arguments, which selects the current workspace.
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
		Long: `Create a workspace: a team's space with its own members, limits and budget. Other commands
refer to it by its slug, which is derived from the name unless you set --slug.

Use -f to read the settings from a YAML or JSON file with API field names. Flags override
the file.`,
		Example: `  berth workspace create "Speech team"
  berth workspace create --slug vision --retention 36h --daily-budget 100`,
		ValidArgsFunction: cobra.NoFileCompletions,
		RunE: a.WithClient(func(c *cobra.Command, cl *client.Client, args []string) error {
			if len(args) > 0 {
				r.Name = &args[0]
			}

			if file != "" {
				// Flags override the file, so save their values and apply them again after reading it.
				fromFlags, err := json.Marshal(r)
				if err != nil {
					return err
				}
				if err := a.ReadRequest(file, &r); err != nil {
					return err
				}
				if err := json.Unmarshal(fromFlags, &r); err != nil {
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
	f.StringVarP(&file, "file", "f", "", "read settings from a YAML or JSON file (- for stdin)")
	f.StringVar(&r.Slug, "slug", "", "short name: lowercase letters, digits, hyphens and underscores")
	f.Var(quantity.TextFlag(&r.Description), "description", "workspace description")
	cli.AllowEmpty(f, "description")
	f.Var(quantity.WordFlag(&r.Plan, planNames...), "plan", "workspace plan: "+strings.Join(planNames, ", "))
	addWorkspaceFlags(c, &r.WorkspaceLimitsChange, &r.IsDefault)
	addRetentionFlag(c, &r.Retention, &r.KeepsJobFiles)
	return c
}

// addWorkspaceFlags adds the flags shared by "workspace create" and "workspace set".
func addWorkspaceFlags(c *cobra.Command, limits *model.WorkspaceLimitsChange, isDefault **bool) {
	f := c.Flags()
	f.VarPF(quantity.BoolFlag(isDefault), "default", "", "make this the default workspace").NoOptDefVal = "true"
	addLimitFlags(f, "", "", &limits.LimitTable, nil)
	addCeilingFlags(f, "ceiling-", "workspace owners", &limits.Ceilings.LimitTable)
}

// addRetentionFlag adds --retention, where "none" stands for the settings of a new workspace.
func addRetentionFlag(c *cobra.Command, retention **model.Retention, keepsJobFiles **bool) {
	const usage = "delete finished jobs and their files after this `duration`, e.g. 90d or 36h, " +
		"or none to keep jobs that made files"
	c.Flags().Func("retention", usage, func(text string) (err error) {
		if text == "none" {
			*retention = new(model.DefaultRetention)
			*keepsJobFiles = new(true)
			return nil
		}

		*keepsJobFiles = nil
		*retention, err = parseRetention(text)
		return err
	})
}

// parseRetention parses a whole number of hours or days, such as "36h" or "7d".
func parseRetention(text string) (*model.Retention, error) {
	units := map[string]string{"h": "hours", "d": "days"}
	number := strings.TrimRight(text, "hd")
	unit := strings.TrimLeft(text, "0123456789")
	value, err := strconv.Atoi(number)
	if err != nil || units[unit] == "" {
		return nil, fmt.Errorf("invalid retention %q: must be days or hours, e.g. 7d or 36h, or none", text)
	}
	return &model.Retention{Unit: model.RetentionUnit(units[unit]), Value: value}, nil
}

const workspaceSetHelp = `Change a workspace's settings and limits. Budgets are in USD. Use "none" to remove one.
Lowering a limit blocks new runs but doesn't stop active ones.

The spending limit can't be less than what's already spent and reserved.

A new --idle-timeout applies immediately to all runs. A new --max-duration applies to queued
runs, but not to active ones. Members can override --idle-default, up to --idle-timeout.

--pools restricts the workspace to those pools, and closes them to workspaces that don't list
them. The default, "open", means all nodes that aren't in a closed pool.

--on-fault applies to runs without on-gpu-fault in their --restart policy. With "node", each
node's own setting decides.`

func workspaceSetCommand(a *cli.App) *cobra.Command {
	var change model.UpdateWorkspaceRequest
	var dryRun bool
	c := &cobra.Command{
		Use:   "set SLUG",
		Short: "Change a workspace's settings and limits",
		Long:  workspaceSetHelp,
		Example: `  berth workspace set vision --max-concurrent-runs 20
  berth workspace set vision --daily-budget 100 --user-daily-budget 12.50
  berth workspace set vision --spending-limit none
  berth workspace set vision --max-duration 2d --idle-timeout 2h
  berth workspace set vision --retention 30d --dry-run
  berth workspace set course --pools teaching`,
		RunE: a.WithClient(func(c *cobra.Command, cl *client.Client, args []string) error {
			if err := cli.RejectBoth(c, "name", "no-name"); err != nil {
				return err
			}
			if err := cli.RequireChange(c, change); err != nil {
				return err
			}
			if dryRun {
				retention := model.UpdateWorkspaceRequest{Retention: change.Retention, KeepsJobFiles: change.KeepsJobFiles}
				if !reflect.DeepEqual(change, retention) {
					return cli.Usagef("--dry-run can only be combined with --retention")
				}
				request := model.DeletionRequest{Retention: change.Retention, KeepsJobFiles: change.KeepsJobFiles}
				return a.ShowDeletion(c.Context(), cl, args[0], request)
			}

			w, err := cl.Workspaces.Update(c.Context(), args[0], change, 0 /* ifIndex */)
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
	f.BoolFunc("no-name", "remove the name", func(text string) error {
		remove, err := strconv.ParseBool(text)
		if err != nil || !remove {
			return err
		}
		return setName(nil)
	})
	f.Var(quantity.TextFlag(&change.Slug), "slug", "new slug (frees the old one for other workspaces)")
	f.BoolFunc("confirm-slug",
		"approve the slug for use in SSO claims and share permissions (cluster admins)",
		func(text string) error {
			confirmed, err := strconv.ParseBool(text)
			if err != nil {
				return err
			}
			change.SlugUnconfirmed = new(!confirmed)
			return nil
		})

	f.Var(quantity.TextFlag(&change.Description), "description", "new description")
	cli.AllowEmpty(f, "description")
	f.Var(quantity.TextFlag(&change.Plan, planNames...), "plan", "workspace plan: "+strings.Join(planNames, ", "))
	f.Var(quantity.NumberFlag(&change.DefaultIdleTimeout, "seconds", model.NoLimit), "idle-default",
		"default idle timeout for new instances and jobs with GPUs (0 to disable)")
	f.Var(quantity.TextFlag(&change.OnFault, "node", "observe", "exclude", "evict"), "on-fault",
		"default response to a GPU fault: observe, exclude, evict or node (use the node's setting)")

	f.Func("access", "default access to new jobs' results, metrics and logs: `results=owner|members`",
		func(text string) error {
			grant, err := cli.ParseAccess(text)
			if err != nil || grant.What != cli.AccessResults {
				return fmt.Errorf("invalid workspace access %q: must be results=owner or results=members", text)
			}
			change.DefaultResultsAccess = &grant.Who
			return nil
		})

	f.Func("pools", "node `pools` to assign to this workspace, or \"open\" (cluster admins)", func(text string) error {
		pools, err := parsePools(text)
		if err != nil {
			return err
		}

		if change.Pools == nil {
			change.Pools = new([]string)
		}
		*change.Pools = append(*change.Pools, pools...)
		return nil
	})

	cli.AllowRepeats(f, "pools")
	addWorkspaceFlags(c, &change.WorkspaceLimitsChange, &change.IsDefault)
	addRetentionFlag(c, &change.Retention, &change.KeepsJobFiles)
	f.BoolVar(&dryRun, "dry-run", false, "show what --retention would delete sooner, with sizes, and change nothing")
	return c
}
