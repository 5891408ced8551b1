// Package workload implements the commands for instances, jobs, runs, templates, volumes, and the
// commands inside an instance: exec, logs, cp, port-forward.
package workload

import (
	"github.com/spf13/cobra"

	"berth/cmd/berth/cli"
)

func instanceCommand(a *cli.App) *cobra.Command {
	return a.Group("instance", "Show the addresses of an instance, keep it longer, or hand it over", []string{"instances"}, nil,
		instanceAccessCommand(a), instanceGiveCommand(a), instanceExtendCommand(a), instanceKeepCommand(a))
}

func instanceGetCommand(a *cli.App) *cobra.Command {
	return cli.GetCommand(a, cobra.Command{
		Use:   "get NAME",
		Short: "Show an instance or a job with its latest run",
		Long: `Shows all details of an instance or a job: status, reason and message, the requested
resources, the latest run with its node and GPUs, the addresses, and the cost.`,
		Example: `  berth get demo
  berth get train -o json | jq .latest_run.exit_code`,
	}, cli.Instances.Get, new(listFlags).instanceView)
}
