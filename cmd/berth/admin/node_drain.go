package admin

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"berth/api/client"
	"berth/cmd/berth/cli"
	"berth/cmd/berth/output"
	"berth/model"
)

func nodeCordonCommand(a *cli.App) *cobra.Command {
	return nodeActionCommand(a, cobra.Command{
		Use:   "cordon",
		Short: "Exclude nodes from placement; current runs go on",
		Example: `  berth admin node cordon gpu-1
  berth admin node uncordon gpu-1`,
	}, plainAction("cordon"), func(n *model.Node) string { return nodeMessage(n, "is cordoned") })
}

func nodeUncordonCommand(a *cli.App) *cobra.Command {
	return nodeActionCommand(a, cobra.Command{
		Use:   "uncordon",
		Short: "Allow placement on cordoned or fenced nodes again",
		Long: `Allows placement on nodes again. A fenced node returns by itself after a reboot.
Uncordon it before a reboot only if you are sure that no container of the earlier runs
is left.`,
		Example: `  berth admin node uncordon gpu-1`,
	}, plainAction("uncordon"), func(n *model.Node) string { return nodeMessage(n, "takes new runs again") })
}

// drainFlags are the flags that node drain and device drain share.
type drainFlags struct {
	deadline, timeout time.Duration
	now, wait         bool
	volumes           bool // only for nodes
}

// addTo adds the flags to a command that drains an object, such as "node".
func (f *drainFlags) addTo(c *cobra.Command, object string) {
	c.Flags().DurationVar(&f.deadline, "deadline", model.DefaultDrainTimeout, "time after which the remaining runs are stopped")
	c.Flags().BoolVar(&f.now, "now", false, "stop all runs now")
	c.Flags().BoolVar(&f.wait, "wait", false, "wait until the "+object+" has no runs, and show the progress on standard error")
	c.Flags().DurationVar(&f.timeout, "timeout", 0, "timeout of --wait (0: 10 minutes after the deadline)")
}

// timeForRuns returns the time until the remaining runs are stopped.
func (f *drainFlags) timeForRuns() time.Duration {
	if f.now {
		return 0
	}
	return f.deadline
}

func (f *drainFlags) waitTimeout() time.Duration {
	return cmp.Or(f.timeout, f.timeForRuns()+drainWaitMargin)
}

func nodeDrainCommand(a *cli.App) *cobra.Command {
	f := &drainFlags{}
	c := nodeActionCommand(a, cobra.Command{
		Use:   "drain",
		Short: "Empty nodes for maintenance or removal",
		Long: `Excludes a node from placement and stops its runs after the deadline. Until then, runs
can end by themselves. Stopped runs start again on another node if their restart
policy is on-loss, on-failure or always. berth admin node get shows beforehand what a drain
does to each run, and berth admin node undrain cancels the drain.

Volumes stay, unless their instances start on other nodes. --volumes moves all of them,
also detached ones, and the backups that the node keeps. --wait then also waits for the
moves, by default without a timeout, and fails if a volume can't move.`,
		Example: `  berth admin node drain gpu-1
  berth admin node drain gpu-1 --deadline 8h
  berth admin node drain gpu-1 --now --volumes --wait`,
	}, func(ctx context.Context, cl *client.Client, ref string) (*model.Node, error) {
		return drainNode(ctx, a, cl, ref, f)
	}, func(n *model.Node) string { return nodeMessage(n, "is drained") + leftVolumesText(n) })
	c.Flags().BoolVar(&f.volumes, "volumes", false, "also move all volumes to other nodes")
	f.addTo(c, "node")
	c.PreRunE = func(c *cobra.Command, _ []string) error { return cli.RejectBoth(c, "now", "deadline") }
	return c
}

// drainWaitMargin is how long --wait waits after the drain's deadline by default.
const drainWaitMargin = 10 * time.Minute

func drainNode(ctx context.Context, a *cli.App, cl *client.Client, ref string, f *drainFlags) (*model.Node, error) {
	n, err := cl.DrainNode(ctx, ref, f.timeForRuns(), f.volumes)
	if err != nil || !f.wait {
		return n, err
	}
	p := output.NewProgress(a.Stderr)
	defer p.Clear()
	limited, cancel := cli.WithTimeout(ctx, f.timeout)
	defer cancel()
	n, err = cl.WaitDrained(ctx, n.ID, f.waitTimeout(), func(n *model.Node) { p.Show(n.Name + ": " + n.RunsMessage) })
	if err == nil && n.DrainsVolumes {
		n, err = waitForVolumes(limited, cl, n, p)
	}
	if ctx.Err() != nil {
		return nil, fmt.Errorf("interrupted: the drain of %s continues in the background", ref)
	}
	return n, err
}

func nodeUndrainCommand(a *cli.App) *cobra.Command {
	return nodeActionCommand(a, cobra.Command{
		Use:     "undrain",
		Short:   "Cancel the drain of nodes",
		Example: `  berth admin node undrain gpu-1`,
	}, plainAction("undrain"), func(n *model.Node) string {
		if n.Cordoned {
			return "node " + n.Name + " is no longer drained but still cordoned: to change that, run berth admin node uncordon " + n.Name
		}
		return nodeMessage(n, "takes new runs again")
	})
}
