package tenancy

import (
	"cmp"
	"errors"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"berth/api/client"
	"berth/cmd/berth/cli"
	"berth/cmd/berth/output"
	"berth/cmd/berth/quantity"
	"berth/model"
)

func ClusterGetCommand(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use:     "get",
		Short:   "Show the cluster's settings, its limits and the defaults of new workspaces",
		Example: `  berth admin cluster get -o json`,
		RunE: a.WithClient(func(c *cobra.Command, cl *client.Client, _ []string) error {
			cluster, err := cl.Cluster(c.Context())
			if err != nil {
				return err
			}
			return output.PrintObject(a.Printer, cluster, cluster.Name, clusterDetail)
		}),
	}
}

func clusterDetail(c *model.Cluster) []output.Section {
	killSwitch := "off"
	if c.KillSwitch {
		killSwitch = "ON: no run can start"
	}
	version := strconv.FormatUint(c.Version, 10)
	if c.HoldsVersion {
		version += ", held until berth admin cluster set --hold-version=false"
	}
	sections := []output.Section{{Label: "Name", Text: c.Name}, {Label: "ID", Text: c.ID},
		{Label: "Cluster version", Text: version}, {Label: "Kill switch", Text: killSwitch},
		{Label: "Auto-accept", Text: string(c.AutoAccept)}, {Label: "Server addresses", Text: strings.Join(c.ServerAddresses, ", ")}}
	if c.RequiresLogin {
		sections = append(sections, output.Section{Label: "Login", Text: "required for all pages and ports"})
	}
	sections = append(sections, backupSections(&c.BackupSettings)...)
	for _, l := range model.Limits {
		if l.IsForCluster {
			sections = append(sections, output.Section{Label: l.Title, Text: l.Format(*model.LimitIn(&c.Limits, l))})
		}
	}
	defaults := append([][]string{{"Plan", cmp.Or(string(c.Defaults.Plan), string(model.PlanScale))}}, limitRows(&c.Defaults.LimitTable)...)
	sections = append(sections, output.Section{Label: "Created", Text: output.Time(c.CreatedAt)}, output.Section{Label: "New workspaces", Rows: defaults})
	if ceilings := limitRows(&c.Defaults.Ceilings); len(ceilings) > 0 {
		sections = append(sections, output.Section{Label: "Ceilings of new workspaces", Rows: ceilings})
	}
	return sections
}

func ClusterSetCommand(a *cli.App) *cobra.Command {
	var change model.UpdateClusterRequest
	var holdsVersion, requiresLogin bool
	c := &cobra.Command{
		Use:   "set",
		Short: "Change the cluster's settings, its limits or the defaults of new workspaces",
		Long: `Changes the settings whose flags are given. Budgets are in USD; none removes a limit.
The limits apply to all workspaces together. The defaults apply to workspaces created
later. Their owners can't raise or remove a default limit, unless --default-ceiling-…
is higher, or a cluster admin changes the workspace.`,
		Example: `  berth admin cluster set --daily-budget 500 --max-concurrent-runs 40
  berth admin cluster set --default-plan pro --default-daily-budget 50
  berth admin cluster set --server-addresses berth.lab.example
  berth admin cluster set --bucket https://s3.lab.example/berth --backup-interval 6h
  berth admin cluster set --hold-version`,
		RunE: a.WithClient(func(c *cobra.Command, cl *client.Client, _ []string) error {
			if c.Flags().Changed("hold-version") {
				change.HoldsVersion = &holdsVersion
			}
			if c.Flags().Changed("require-login") {
				change.RequiresLogin = &requiresLogin
			}
			if err := cmp.Or(cli.RequireChange(c, change), completeBucket(change.Bucket)); err != nil {
				return err
			}
			cluster, err := cl.UpdateCluster(c.Context(), change, 0)
			if err != nil {
				return err
			}
			if change.Bucket != nil && cluster.Bucket != nil && !cluster.IsKeySaved {
				a.PrintNote("%s", keepKeyNote)
			}
			return a.PrintResult(cluster, cluster.Name, "cluster %s updated", cluster.Name)
		}),
	}
	f := c.Flags()
	f.Var(quantity.TextFlag(&change.Name), "name", "new name")
	addLimitFlags(f, "", "all workspaces together: ", &change.LimitTable, func(l *model.Limit) bool { return l.IsForCluster })
	f.Var(quantity.TextFlag(&change.Creation, "admin", "anyone"), "workspace-creation", "who may create workspaces: admin (cluster admins) or anyone")
	f.Var(quantity.TextFlag(&change.AutoAccept, "joining", "always", "never"), "auto-accept",
		"which hardware of workers gets runs without berth admin node accept: never (as in a new cluster), joining (what a worker has at its join) or always")
	addBackupFlags(f, &change)
	f.BoolVar(&requiresLogin, "require-login", false,
		"forbid public pages and published ports, also for SSH; --require-login=false allows them again")
	f.BoolVar(&holdsVersion, "hold-version", false,
		"keep the cluster version after an upgrade of all nodes: new features stay off, and a rollback stays possible; --hold-version=false ends the hold")
	f.Func("server-addresses",
		"DNS names or IP addresses at which nodes search for servers whose addresses have changed: `NAME[:PORT],...` or none",
		func(text string) error {
			addresses, err := parseServerAddresses(text)
			change.ServerAddresses = new(append(*cmp.Or(change.ServerAddresses, &[]string{}), addresses...))
			return err
		})
	f.Var(quantity.TextFlag(&change.Defaults.Plan, planNames...), "default-plan", "plan of new workspaces")
	addLimitFlags(f, "default-", "new workspaces: ", &change.Defaults.LimitTable, func(l *model.Limit) bool { return !l.IsGrant })
	addLimitFlags(f, "default-ceiling-",
		"highest value that the owners of new workspaces may set: ", &change.Defaults.Ceilings.LimitTable, (*model.Limit).HasCeiling)
	return c
}

// parseServerAddresses refuses an empty text, so that an unset variable in a script doesn't delete the addresses.
func parseServerAddresses(text string) ([]string, error) {
	addresses := strings.Fields(strings.ReplaceAll(text, ",", " "))
	switch {
	case text == "none":
		return nil, nil
	case len(addresses) == 0 || slices.Contains(addresses, "none"):
		return nil, errors.New("give addresses, or only the word none to remove all addresses")
	}
	return addresses, nil
}
