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
	"berth/internal/words"
	"berth/model"
)

// ClusterGetCommand returns the "berth admin cluster get" command.
func ClusterGetCommand(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use:     "get",
		Short:   "Show cluster settings, limits and workspace defaults",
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

// clusterDetail describes the cluster's settings and limits, followed by the defaults for new workspaces. A ceiling is
// the highest value that a workspace's owners can set one of its limits to.
func clusterDetail(c *model.Cluster) []output.Section {
	killSwitch := "off"
	if c.KillSwitch {
		killSwitch = "ON (no runs can start)"
	}

	version := strconv.FormatUint(c.Version, 10)
	if c.HoldsVersion {
		version += " (held; to release: berth admin cluster set --hold-version=false)"
	}

	sections := []output.Section{
		{Label: "Name", Text: c.Name},
		{Label: "ID", Text: c.ID},
		{Label: "Cluster version", Text: version},
		{Label: "Kill switch", Text: killSwitch},
		{Label: "Auto-accept", Text: string(c.AutoAccept)},
		{Label: "Server addresses", Text: strings.Join(c.ServerAddresses, ", ")},
	}
	if c.RequiresLogin {
		sections = append(sections, output.Section{Label: "Login", Text: "required for all web apps and ports"})
	}

	sections = append(sections, output.Section{Label: "Offline limit", Text: words.Duration(c.OfflineLimit())})
	sections = append(sections, backupSections(&c.BackupSettings)...)
	for _, l := range model.Limits {
		if l.IsForCluster {
			limit := *model.LimitIn(&c.Limits, l)
			sections = append(sections, output.Section{Label: l.Title, Text: l.Format(limit)})
		}
	}

	plan := cmp.Or(c.Defaults.Plan, model.PlanScale)
	defaults := [][]string{{"Plan", string(plan)}}
	defaults = append(defaults, limitRows(&c.Defaults.LimitTable)...)
	sections = append(sections,
		output.Section{Label: "Created", Text: output.Time(c.CreatedAt)},
		output.Section{Label: "Workspace defaults", Rows: defaults})

	if ceilings := limitRows(&c.Defaults.Ceilings); len(ceilings) > 0 {
		sections = append(sections, output.Section{Label: "Default ceilings", Rows: ceilings})
	}
	return sections
}

const clusterSetHelp = `Change cluster settings. Limits apply to all workspaces combined. Budgets are in USD. Use
"none" to remove a limit.

The --default-* flags apply only to new workspaces. Owners can't raise a default limit unless
the matching --default-ceiling-* is higher. Cluster admins can always change it.

--auto-accept controls whether worker hardware needs a cluster admin's approval:
  never    always review it (the default)
  joining  accept the hardware a worker has when it joins
  always   also accept later changes

--hold-version keeps new features off after all nodes are upgraded, so you can still roll back.
Use --hold-version=false to finish the upgrade.

--offline-limit is how long a job keeps running on an unreachable node when a budget has set aside
its cost. A longer limit rides out longer outages, but neither the kill switch nor a lower budget
can stop the job during that time.

--bucket reads its credentials from AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY.`

// ClusterSetCommand returns the "berth admin cluster set" command.
func ClusterSetCommand(a *cli.App) *cobra.Command {
	var change model.UpdateClusterRequest
	var holdsVersion, requiresLogin bool
	c := &cobra.Command{
		Use:   "set",
		Short: "Change cluster settings, limits or workspace defaults",
		Long:  clusterSetHelp,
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
			if err := cli.RequireChange(c, change); err != nil {
				return err
			}
			if err := completeBucket(a.Env, change.Bucket); err != nil {
				return err
			}

			cluster, err := cl.UpdateCluster(c.Context(), change, 0 /* ifIndex */)
			if err != nil {
				return err
			}

			if change.Bucket != nil && cluster.Bucket != nil && !cluster.IsKeySaved {
				a.PrintNote("WARNING: backups can't be restored without the cluster key")
				a.PrintNote("Run berthd save-key FILE on a server and store the file outside the cluster")
			}
			return a.PrintResult(cluster, cluster.Name, "cluster %s updated", cluster.Name)
		}),
	}

	f := c.Flags()
	f.Var(quantity.TextFlag(&change.Name), "name", "new cluster name")
	addLimitFlags(f, "", "cluster-wide: ", &change.LimitTable, func(l *model.Limit) bool { return l.IsForCluster })
	f.Var(quantity.TextFlag(&change.Creation, "admin", "anyone"), "workspace-creation",
		"who can create workspaces: admin (cluster admins) or anyone")
	f.Var(quantity.TextFlag(&change.AutoAccept, "joining", "always", "never"), "auto-accept",
		"when to accept worker hardware automatically: never, joining or always")
	f.Var(quantity.NumberFlag(&change.OfflineLimitSeconds, "seconds", ""), "offline-limit",
		"how long prepaid jobs keep running on an unreachable node, 1h to 30d (default 24h)")
	addBackupFlags(f, &change)
	f.BoolVar(&requiresLogin, "require-login", false,
		"disallow public web apps and published ports, including SSH ports")
	f.BoolVar(&holdsVersion, "hold-version", false,
		"keep new features off after an upgrade so you can roll back")
	f.Func("server-addresses",
		"stable addresses that nodes fall back to if server IPs change: `NAME[:PORT],...` or none",
		func(text string) error {
			addresses, err := parseServerAddresses(text)
			if err != nil {
				return err
			}

			// The list must not be nil, because "none" has to be sent as an empty list.
			if change.ServerAddresses == nil {
				change.ServerAddresses = &[]string{}
			}
			*change.ServerAddresses = append(*change.ServerAddresses, addresses...)
			return nil
		})

	cli.AllowRepeats(f, "server-addresses")
	f.Var(quantity.TextFlag(&change.Defaults.Plan, planNames...), "default-plan", "plan for new workspaces")
	// A grant, such as guaranteed GPUs, gives a workspace something instead of restricting it, and has no default.
	addLimitFlags(f, "default-", "for new workspaces: ", &change.Defaults.LimitTable,
		func(l *model.Limit) bool { return !l.IsGrant })
	addCeilingFlags(f, "default-ceiling-", "owners of new workspaces", &change.Defaults.Ceilings.LimitTable)
	return c
}

// parseServerAddresses parses the value of --server-addresses. It rejects an empty string, so that an unset variable
// in a script doesn't delete the addresses.
func parseServerAddresses(text string) ([]string, error) {
	if text == "none" {
		return nil, nil
	}

	addresses := strings.Fields(strings.ReplaceAll(text, ",", " "))
	if len(addresses) == 0 || slices.Contains(addresses, "none") {
		return nil, errors.New(`expected a list of addresses, or "none" to remove them all`)
	}
	return addresses, nil
}
