package tenancy

import (
	"cmp"
	"context"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"berth/api/client"
	"berth/cmd/berth/cli"
	"berth/cmd/berth/output"
	"berth/internal/words"
	"berth/model"
)

// A kill switch stops all runs (running notebooks, services and jobs) in a workspace or in the whole cluster, and keeps
// new ones from starting until it's turned off.

func workspaceKillSwitchCommand(a *cli.App) *cobra.Command {
	return killSwitchCommand(a, "workspace", "a workspace", `  berth workspace kill-switch on vision
  berth workspace kill-switch off vision`)
}

// ClusterKillSwitchCommand returns the "berth admin cluster kill-switch" command.
func ClusterKillSwitchCommand(a *cli.App) *cobra.Command {
	return killSwitchCommand(a, "cluster", "the cluster", `  berth admin cluster kill-switch on --yes
  berth admin cluster kill-switch off`)
}

// killSwitchCommand returns the kill-switch command for scope, which is "workspace" or "cluster". scopeText is how
// the help refers to that scope.
func killSwitchCommand(a *cli.App, scope, scopeText, example string) *cobra.Command {
	c := &cobra.Command{
		Use:   "kill-switch on|off",
		Short: "Stop all runs in " + scopeText + " and block new ones",
		Long: `Turn the kill switch on to stop all runs in ` + scopeText + ` and block new ones. Queued jobs
stay queued. Turning it off doesn't restart stopped runs.

Runs get their usual grace period. Runs on unreachable nodes stop when the node reconnects or at
the deadline shown, whichever comes first.

You'll see the affected runs before you confirm. In scripts, add --yes.`,
		Example: example,
	}
	if scope == "workspace" {
		c.Use += " [WORKSPACE]"
	}

	c.RunE = a.WithClient(func(c *cobra.Command, cl *client.Client, args []string) error {
		if args[0] != "on" && args[0] != "off" {
			return cli.Usagef(`invalid argument %q: must be "on" or "off"`, args[0])
		}

		get := cl.ClusterKillSwitch
		set := cl.SetClusterKillSwitch
		if scope == "workspace" {
			ref, err := cli.WorkspaceRef(c.Context(), cl, args[1:])
			if err != nil {
				return err
			}
			get = func(ctx context.Context) (*model.KillSwitch, error) { return cl.KillSwitch(ctx, ref) }
			set = func(ctx context.Context, on bool) (*model.KillSwitch, error) {
				return cl.SetKillSwitch(ctx, ref, on)
			}
		}

		on := args[0] == "on"
		if on && !a.Yes {
			preview, err := get(c.Context())
			if err != nil {
				return err
			}

			effect := fmt.Sprintf("%s %s: %s", scope, preview.Name, stoppedRunsText(preview, "will be stopped"))
			err = a.ConfirmEffects([]string{effect}, "Turn on the kill switch for %s %s?", scope, preview.Name)
			if err != nil {
				return err
			}
		}

		result, err := set(c.Context(), on)
		if err != nil {
			return err
		}

		state := "queued jobs can start, but stopped runs won't restart"
		if result.Active {
			state = stoppedRunsText(result, "stopping")
		}
		return a.PrintResult(result, result.Name, "kill switch %s for %s %s: %s", args[0], scope, result.Name, state)
	})
	return a.WithYesFlag(c)
}

// stoppedRunsText lists the runs that a kill switch stops. how is the verb phrase to use, such as "will be stopped".
func stoppedRunsText(k *model.KillSwitch, how string) string {
	var parts []string
	if len(k.Runs) > 0 {
		parts = append(parts, countedRunsText(k.Runs, how, stoppedRunText))
	}
	if len(k.Unreachable) > 0 {
		const onReconnect = "on unreachable nodes will stop on reconnect"
		parts = append(parts, countedRunsText(k.Unreachable, onReconnect, unreachableRunText))
	}
	return cmp.Or(strings.Join(parts, "; "), "no active runs")
}

// countedRunsText returns a phrase such as "2 runs will be stopped (A, B)", where describe supplies A and B.
func countedRunsText(runs []model.StoppedRun, how string, describe func(model.StoppedRun) string) string {
	list := strings.Join(output.Map(runs, describe), ", ")
	return fmt.Sprintf("%s %s (%s)", words.Count(len(runs), "run"), how, list)
}

func unreachableRunText(r model.StoppedRun) string {
	if r.Deadline.IsZero() {
		return stoppedRunText(r) + " with no deadline"
	}
	return stoppedRunText(r) + " with deadline " + output.Time(r.Deadline)
}

// stoppedRunText describes a run as "NAME by USER on NODE".
func stoppedRunText(r model.StoppedRun) string {
	about := r.User
	if node := cmp.Or(r.NodeName, r.Node); node != "" {
		about += " on " + node
	}
	return fmt.Sprintf("%s by %s", cmp.Or(r.Name, r.Run), about)
}
