// Package workload implements the commands for instances, jobs, templates and volumes, including those that reach
// into an instance: exec, logs, cp and port-forward.
package workload

import (
	"github.com/spf13/cobra"

	"berth/api/client"
	"berth/cmd/berth/cli"
	"berth/model/process"
)

// VerbCommands returns two groups of top-level commands: those that people use every day, such as up and run, and those
// that work inside an instance, such as exec and cp.
func VerbCommands(a *cli.App) (everyDay, inside []*cobra.Command) {
	everyDay = []*cobra.Command{
		upCommand(a), runCommand(a), psCommand(a), logsCommand(a), shellCommand(a),
		instanceStopCommand(a), instanceStartCommand(a), instanceRemoveCommand(a), queueCommand(a),
	}
	inside = []*cobra.Command{
		execCommand(a), copyCommand(a), syncCommand(a), listFilesCommand(a), portForwardCommand(a),
		sshCommand(a), sshConfigCommand(a), sshProxyCommand(a),
	}
	return everyDay, inside
}

// ManagingCommands returns the remaining top-level commands for instances and jobs, such as get, set and restart.
func ManagingCommands(a *cli.App) []*cobra.Command {
	return []*cobra.Command{
		getCommand(a), instanceSetCommand(a), instanceRestartCommand(a), serviceSleepCommand(a), waitCommand(a),
		keepCommand(a), transferCommand(a), jobCommand(a), initCommand(a),
	}
}

// loginShell is the command that starts a login shell: bash if the image has it, otherwise sh.
var loginShell = process.ShellCommand("-l")

func shellCommand(a *cli.App) *cobra.Command {
	e := &execFlags{sendStdin: true, allocateTTY: true}
	c := &cobra.Command{
		Use:   "shell INSTANCE",
		Short: "Open a shell in a running instance",
		Long: `Open a shell in a running instance: bash if the image has it, otherwise sh.
To run a single command, use berth exec. To connect an editor, see berth ssh-config.`,
		Example: `  berth shell nb
  berth exec nb -- nvidia-smi`,
		RunE: a.WithClient(func(c *cobra.Command, cl *client.Client, args []string) error {
			return runExec(c.Context(), a, cl, args[0], loginShell, e)
		}),
	}

	e.addUserFlag(c)
	return c
}
