package tenancy

import (
	"cmp"

	"github.com/spf13/cobra"

	"berth/api/client"
	"berth/cmd/berth/cli"
	"berth/cmd/berth/output"
	"berth/cmd/berth/quantity"
	"berth/model"
)

func clusterDetail(c *model.Cluster) []output.Section {
	killSwitch := "off"
	if c.KillSwitch {
		killSwitch = "ON: no run can start"
	}
	sections := []output.Section{{Label: "Name", Text: c.Name}, {Label: "ID", Text: c.ID}, {Label: "Kill switch", Text: killSwitch},
		{Label: "Auto-accept", Text: string(c.AutoAccept)}}
	for _, l := range model.Limits {
		if l.IsForCluster {
			sections = append(sections, output.Section{Label: l.Title, Text: l.Format(*model.LimitIn(&c.Limits, l))})
		}
	}
	defaults := append([][]string{{"Plan", cmp.Or(string(c.Defaults.Plan), string(model.PlanScale))}}, limitRows(&c.Defaults.LimitTable)...)
	sections = append(sections, output.Section{Label: "Created", Text: quantity.FormatTimeAndAge(c.CreatedAt)}, output.Section{Label: "New workspaces", Rows: defaults})
	if ceilings := limitRows(&c.Defaults.Ceilings); len(ceilings) > 0 {
		sections = append(sections, output.Section{Label: "Ceilings of new workspaces", Rows: ceilings})
	}
	return sections
}

func ClusterGetCommand(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use:     "get",
		Short:   "Show the cluster's limits and the defaults of new workspaces",
		Example: `  berth cluster get -o json`,
		RunE: a.WithClient(func(c *cobra.Command, cl *client.Client, _ []string) error {
			cluster, err := cl.Cluster(c.Context())
			if err != nil {
				return err
			}
			return output.PrintObject(a.Printer, cluster, cluster.Name, clusterDetail)
		}),
	}
}

func ClusterSetCommand(a *cli.App) *cobra.Command {
	var change model.UpdateClusterRequest
	c := &cobra.Command{
		Use:   "set",
		Short: "Change the cluster's name, its limits or the defaults of new workspaces",
		Long: `Changes the settings whose flags are given. Budgets are in USD; none removes a limit.
The limits apply to all workspaces together. The defaults apply to workspaces created
later. Their owners can't raise or remove a default limit, unless --default-ceiling-…
is higher, or a cluster admin changes the workspace.`,
		Example: `  berth cluster set --daily-budget 500 --max-concurrent-runs 40
  berth cluster set --default-plan pro --default-daily-budget 50`,
		RunE: a.WithClient(func(c *cobra.Command, cl *client.Client, _ []string) error {
			if err := cli.RequireChange(c, change); err != nil {
				return err
			}
			cluster, err := cl.UpdateCluster(c.Context(), change, 0)
			if err != nil {
				return err
			}
			return a.PrintResult(cluster, cluster.Name, "cluster %s updated", cluster.Name)
		}),
	}
	f := c.Flags()
	f.Var(quantity.TextFlag(&change.Name), "name", "new name")
	addLimitFlags(f, "", "all workspaces together: ", &change.LimitTable, func(l *model.Limit) bool { return l.IsForCluster })
	f.Var(quantity.TextFlag(&change.Creation, "admin", "anyone"), "workspace-creation", "who may create workspaces: admin (cluster admins) or anyone")
	f.Var(quantity.TextFlag(&change.AutoAccept, "joining", "always", "never"), "auto-accept",
		"which hardware of workers gets runs without berth node accept: never (as in a new cluster), joining (what a worker has at its join) or always")
	f.Var(quantity.TextFlag(&change.Defaults.Plan, planNames...), "default-plan", "plan of new workspaces")
	addLimitFlags(f, "default-", "new workspaces: ", &change.Defaults.LimitTable, func(l *model.Limit) bool { return !l.IsGrant })
	addLimitFlags(f, "default-ceiling-", "highest value that the owners of new workspaces may set: ", &change.Defaults.Ceilings.LimitTable, (*model.Limit).HasCeiling)
	return c
}
