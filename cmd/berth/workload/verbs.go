package workload

import (
	"context"

	"github.com/spf13/cobra"

	"berth/api/client"
	"berth/cmd/berth/cli"
	"berth/model"
	"berth/model/process"
)

// VerbCommands returns the everyday commands that need no noun, such as berth ps and berth stop. Many are shorter names
// for commands of berth instance.
func VerbCommands(a *cli.App) []*cobra.Command {
	return []*cobra.Command{
		runCommand(a), psCommand(a), queueCommand(a), shellCommand(a), sshCommand(a), sshConfigCommand(a), sshProxyCommand(a), upCommand(a),
		instanceStartCommand(a),
		shortCommand(instanceStopCommand(a), "berth stop demo --wait"),
		shortCommand(instanceRestartCommand(a), "berth restart demo"),
		shortCommand(instanceSetCommand(a), "berth set nb --gpus 2 --memory 32GiB --idle-timeout 2h"),
		shortCommand(instanceRemoveCommand(a), "berth rm demo"),
		shortCommand(instanceExplainCommand(a), "berth explain demo"),
	}
}

// shortCommand replaces the examples of a command of berth instance, which contain the long name.
func shortCommand(c *cobra.Command, example string) *cobra.Command {
	c.Example = "  " + example
	return c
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
-a also lists stopped instances and ended jobs, as berth instance ls does.`,
		Example: `  berth ps
  berth ps -a --mine`,
	}, fetch, l.instanceView)
	l.addFlags(c, "PENDING", "RUNNING", "STOPPED", "FAILED", "SUCCEEDED", "CANCELLED")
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
