package admin

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"berth/api/client"
	"berth/cmd/berth/cli"
	"berth/internal/message"
	"berth/model"
)

// Cordoning a node keeps new runs off it and leaves its active runs alone. Draining a node also stops the runs that are
// still active at a deadline, and can move the node's volumes elsewhere.

func nodeCordonCommand(a *cli.App) *cobra.Command {
	return nodeActionCommand(a, cobra.Command{
		Use:   "cordon",
		Short: "Mark nodes as unschedulable (active runs continue)",
		Example: `  berth admin node cordon gpu-1
  berth admin node uncordon gpu-1`,
	}, plainAction("cordon"), func(n *model.Node) message.Text { return nodeMessage(n, "cordoned") })
}

func nodeUncordonCommand(a *cli.App) *cobra.Command {
	return nodeActionCommand(a, cobra.Command{
		Use:   "uncordon",
		Short: "Mark cordoned or fenced nodes as schedulable",
		Long: `Mark nodes as schedulable again.

A fenced node becomes schedulable automatically after it reboots. Only uncordon it sooner if
you're sure that none of its old containers are still running.`,
		Example: `  berth admin node uncordon gpu-1`,
	}, plainAction("uncordon"), func(n *model.Node) message.Text { return nodeMessage(n, "uncordoned") })
}

// drainFlags holds the flags that "node drain" and "device drain" share.
type drainFlags struct {
	deadline time.Duration // how long active runs can continue
	timeout  time.Duration // how long --wait waits, or 0 for no limit
	now      bool          // stop active runs immediately
	wait     bool          // wait for the drain to finish
	volumes  bool          // also move volumes to other nodes ("node drain" only)
}

// addTo adds the flags to c. object is what c drains, such as "node", for use in the help text.
func (f *drainFlags) addTo(c *cobra.Command, object string) {
	c.Flags().DurationVar(&f.deadline, "deadline", model.DefaultDrainTimeout, "stop remaining runs after this long")
	c.Flags().BoolVar(&f.now, "now", false, "stop all runs immediately")
	c.Flags().BoolVar(&f.wait, "wait", false, "wait until the "+object+" is drained")
	c.Flags().DurationVar(&f.timeout, "timeout", 0, "how long to wait with --wait (default: no limit)")
}

// timeForRuns returns how long active runs can continue before the drain stops them.
func (f *drainFlags) timeForRuns() time.Duration {
	if f.now {
		return 0
	}
	return f.deadline
}

func nodeDrainCommand(a *cli.App) *cobra.Command {
	f := &drainFlags{}
	send := func(ctx context.Context, cl *client.Client, ref string) (*model.Node, error) {
		return cl.DrainNode(ctx, ref, f.timeForRuns(), f.volumes)
	}
	drain := func(ctx context.Context, cl *client.Client, ref string) (*model.Node, error) {
		return drainNode(ctx, a, cl, ref, f)
	}

	c := nodeStepsCommand(a, cobra.Command{
		Use:   "drain",
		Short: "Drain nodes for maintenance or removal",
		Long: `Drain a node for maintenance or removal. New runs go elsewhere, and runs still active at
the deadline are stopped. To undo: berth admin node undrain

Stopped runs restart on another node if their restart policy is on-loss, on-failure or always.
To preview what happens to each run: berth admin node get

A volume stays on the node until its instance starts elsewhere. Add --volumes to move all
volumes, including detached ones, and any backups stored on the node. --wait then also waits
for the moves and fails if a volume can't be moved.`,
		Example: `  berth admin node drain gpu-1
  berth admin node drain gpu-1 --deadline 8h
  berth admin node drain gpu-1 --now --volumes --wait`,
	}, send, drain, drainOutcome)

	c.Flags().BoolVar(&f.volumes, "volumes", false, "also move all volumes to other nodes")
	f.addTo(c, "node")
	c.PreRunE = func(c *cobra.Command, _ []string) error { return cli.RejectBoth(c, "now", "deadline") }
	return c
}

// drainNode starts draining a node. With --wait, it then waits for the runs to stop and for any volumes to move.
func drainNode(ctx context.Context, a *cli.App, cl *client.Client, ref string, f *drainFlags) (*model.Node, error) {
	n, err := cl.DrainNode(ctx, ref, f.timeForRuns(), f.volumes)
	if err != nil || !f.wait {
		return n, err
	}

	progress := a.NewProgress()
	defer progress.Clear()

	// There are two waits: first for the runs to stop, then for the volumes to move. The context of the second is
	// created now so that --timeout, if given, covers both waits together.
	volumesCtx, cancel := cli.WithTimeout(ctx, f.timeout)
	defer cancel()

	n, err = cl.WaitDrained(ctx, n.ID, cmp.Or(f.timeout, client.NoTimeout), func(n *model.Node) {
		progress.Show(n.Name + ": " + n.RunsMessage)
	})
	if err == nil && n.DrainsVolumes {
		n, err = waitForVolumes(volumesCtx, cl, n, progress)
	}
	if ctx.Err() != nil {
		return nil, fmt.Errorf("interrupted: node %s is still draining in the background", ref)
	}
	return n, err
}

func nodeUndrainCommand(a *cli.App) *cobra.Command {
	return nodeActionCommand(a, cobra.Command{
		Use:     "undrain",
		Short:   "Cancel node drains",
		Example: `  berth admin node undrain gpu-1`,
	}, plainAction("undrain"), func(n *model.Node) message.Text {
		if n.Cordoned {
			return message.New("node %s is no longer draining, but is still cordoned", n.Name).
				Advise("To make it schedulable: `berth admin node uncordon %s`", n.Name)
		}
		return nodeMessage(n, "is schedulable again")
	})
}
