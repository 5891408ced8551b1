// Package workload implements the commands for instances, jobs, runs, templates, volumes, and the
// commands inside an instance: exec, logs, cp, port-forward.
package workload

import (
	"github.com/spf13/cobra"

	"berth/cmd/berth/cli"
)

func InstanceCommand(a *cli.App) *cobra.Command {
	return a.Group("instance", "Manage instances: list, inspect, hand over", []string{"instances", "inst", "i"}, nil,
		instanceListCommand(a), instanceGetCommand(a),
		instanceStartCommand(a), instanceStopCommand(a), instanceRestartCommand(a),
		instanceRemoveCommand(a), instanceSetCommand(a), instanceGiveCommand(a), instanceExtendCommand(a),
		instanceKeepCommand(a), instanceAskCommand(a), instanceWaitCommand(a), instanceExplainCommand(a),
		instanceAccessCommand(a), ExecCommand(a), LogsCommand(a), PortForwardCommand(a), CopyCommand(a))
}

func instanceGetCommand(a *cli.App) *cobra.Command {
	return cli.GetCommand(a, cobra.Command{
		Use:   "get NAME",
		Short: "Show one instance with its latest run and its addresses",
		Long: `Shows all details of an instance: status, reason and message, the requested resources,
the latest run with its node and GPUs, and the addresses.`,
		Example: `  berth instance get demo
  berth instance get demo -o yaml`,
	}, cli.Instances.Get, new(listFlags).instanceView)
}
