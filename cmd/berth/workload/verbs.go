package workload

import (
	"context"

	"github.com/spf13/cobra"

	"berth/api/client"
	"berth/cmd/berth/cli"
	"berth/model"
	"berth/model/process"
)

// VerbCommands returns the commands that people use every day, and the commands that act inside of an instance.
func VerbCommands(a *cli.App) (everyDay, inside []*cobra.Command) {
	return []*cobra.Command{upCommand(a), runCommand(a), psCommand(a), logsCommand(a), shellCommand(a),
			instanceStopCommand(a), instanceStartCommand(a), instanceRemoveCommand(a), queueCommand(a)},
		[]*cobra.Command{execCommand(a), copyCommand(a), listFilesCommand(a), portForwardCommand(a),
			sshCommand(a), sshConfigCommand(a), sshProxyCommand(a)}
}

// ManagingCommands returns the other commands for instances and jobs.
func ManagingCommands(a *cli.App) []*cobra.Command {
	return []*cobra.Command{instanceGetCommand(a), instanceExplainCommand(a), instanceSetCommand(a), instanceRestartCommand(a),
		waitCommand(a), instanceCommand(a), jobCommand(a), runsCommand(a)}
}

func psCommand(a *cli.App) *cobra.Command {
	var l listFlags
	all := false
	var c *cobra.Command
	fetch := func(ctx context.Context, cl *client.Client) ([]model.Instance, error) {
		if l.Current = !all && l.status == ""; l.Current && l.Array == "" && mayCutList(a, c) {
			return l.fetchTable(ctx, a, c, cl)
		}
		return l.fetch(ctx, cl)
	}
	c = cli.ListCommand(a, cobra.Command{
		Use:   "ps",
		Short: "List instances and jobs that run, wait or need attention",
		Long: `Lists the instances and jobs of a workspace that run or wait, and failed instances.
The table has the newest 100 of the waiting jobs; --status PENDING and -o json have all.
-a also lists stopped instances and ended jobs. With --watch the command keeps running
and prints each instance that changes.`,
		Example: `  berth ps
  berth ps -a --mine
  berth ps --status FAILED -o wide
  berth ps -a -o json | jq '.[].name'`,
	}, l.withMetrics(fetch), l.instanceView)
	l.addFlags(c, "PENDING", "RUNNING", "STOPPED", "FAILED", "SUCCEEDED", "CANCELLED", "DELETED")
	c.Flags().BoolVarP(&all, "all", "a", false, "also stopped instances and ended jobs")
	return c
}

// loginShell starts the best shell of an image.
var loginShell = process.ShellCommand("-l")

func shellCommand(a *cli.App) *cobra.Command {
	e := &execFlags{sendStdin: true, allocateTTY: true}
	c := &cobra.Command{
		Use:   "shell INSTANCE",
		Short: "Open a shell in a running instance",
		Long: `Opens a shell on this terminal in a running instance, with any image: bash if the image
has it, else sh. berth exec runs a single command, and berth ssh connects editors.`,
		Example: `  berth shell nb
  berth exec nb -- nvidia-smi`,
		RunE: a.WithClient(func(c *cobra.Command, cl *client.Client, args []string) error {
			return runExec(c.Context(), a, cl, args[0], loginShell, e)
		}),
	}
	e.addUserFlag(c)
	return c
}
