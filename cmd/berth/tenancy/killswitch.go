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

func workspaceKillSwitchCommand(a *cli.App) *cobra.Command {
	return killSwitchCommand(a, "workspace", "a workspace", `  berth workspace kill-switch on vision
  berth workspace kill-switch off vision`)
}

func ClusterKillSwitchCommand(a *cli.App) *cobra.Command {
	return killSwitchCommand(a, "cluster", "the cluster, in all workspaces", `  berth admin cluster kill-switch on --yes
  berth admin cluster kill-switch off`)
}

// killSwitchCommand makes the command for the scope "workspace" or "cluster". scopeText names the scope in the help.
func killSwitchCommand(a *cli.App, scope, scopeText, example string) *cobra.Command {
	c := &cobra.Command{
		Use:   "kill-switch on|off",
		Short: "Stop all runs in " + scopeText + " and prevent new ones",
		Long: `on stops all runs in ` + scopeText + `, each with its grace period,
and prevents new runs until the switch is off. Pending jobs stay in the queue. Runs on
an unreachable node stop when the node reconnects. off doesn't restart stopped runs.

on shows the affected runs and asks for confirmation; without a terminal it needs --yes.`,
		Example: example,
	}
	if scope == "workspace" {
		c.Use += " [WORKSPACE]"
	}
	c.RunE = a.WithClient(func(c *cobra.Command, cl *client.Client, args []string) error {
		if args[0] != "on" && args[0] != "off" {
			return cli.Usagef("%s needs on or off, not %q", c.CommandPath(), args[0])
		}
		get, set := cl.ClusterKillSwitch, cl.SetClusterKillSwitch
		if scope == "workspace" {
			ref, err := cli.WorkspaceRef(c.Context(), cl, args[1:])
			if err != nil {
				return err
			}
			get = func(ctx context.Context) (*model.KillSwitch, error) { return cl.KillSwitch(ctx, ref) }
			set = func(ctx context.Context, on bool) (*model.KillSwitch, error) { return cl.SetKillSwitch(ctx, ref, on) }
		}
		on := args[0] == "on"
		if on && !a.Yes {
			preview, err := get(c.Context())
			if err == nil {
				effect := fmt.Sprintf("%s %s: %s", scope, preview.Name, stoppedRunsText(preview, "will be stopped"))
				err = a.ConfirmEffects([]string{effect}, "Turn the kill switch of %s %s on?", scope, preview.Name)
			}
			if err != nil {
				return err
			}
		}
		done, err := set(c.Context(), on)
		if err != nil {
			return err
		}
		state := "off: pending jobs can start, stopped runs aren't restarted"
		if done.Active {
			state = "on: " + stoppedRunsText(done, "stopping")
		}
		return a.PrintResult(done, done.Name, "the kill switch of %s %s is %s", scope, done.Name, state)
	})
	return a.WithYesFlag(c)
}

// stoppedRunsText lists the runs that a kill switch stops.
func stoppedRunsText(k *model.KillSwitch, how string) string {
	var parts []string
	if len(k.Runs) > 0 {
		parts = append(parts, countedRunsText(k.Runs, how))
	}
	if len(k.Unreachable) > 0 {
		parts = append(parts, countedRunsText(k.Unreachable, "on unreachable nodes, stopped when the nodes reconnect"))
	}
	return cmp.Or(strings.Join(parts, "; "), "no runs")
}

func countedRunsText(runs []model.StoppedRun, how string) string {
	return fmt.Sprintf("%s %s: %s", words.Count(len(runs), "run"), how, strings.Join(output.Map(runs, stoppedRunText), ", "))
}

// stoppedRunText returns a run with its user and its host.
func stoppedRunText(r model.StoppedRun) string {
	about := r.User
	if host := cmp.Or(r.NodeName, r.Node); host != "" {
		about += " on " + host
	}
	return fmt.Sprintf("%s (%s)", cmp.Or(r.Name, r.Run), about)
}
