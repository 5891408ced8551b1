package admin

import (
	"cmp"
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"berth/api/client"
	"berth/cmd/berth/cli"
	"berth/cmd/berth/output"
	"berth/cmd/berth/quantity"
	"berth/model"
)

// nodeAction changes one node. ref is the name or id of the node.
type nodeAction func(ctx context.Context, cl *client.Client, ref string) (*model.Node, error)

// plainAction returns an action of the API without parameters, such as cordon.
func plainAction(name string) nodeAction {
	return func(ctx context.Context, cl *client.Client, ref string) (*model.Node, error) {
		return cl.Nodes.Do(ctx, ref, name)
	}
}

// nodeActionCommand makes a command that calls do for each node in its arguments, and prints message(node) each time.
func nodeActionCommand(a *cli.App, c cobra.Command, do nodeAction, message func(*model.Node) string) *cobra.Command {
	c.Use += " NODE..."
	c.RunE = a.WithClient(func(c *cobra.Command, cl *client.Client, args []string) error {
		return cli.ForEach(c.Context(), args, func(ref string) error {
			n, err := do(c.Context(), cl, ref)
			if err != nil {
				return err
			}
			return a.PrintResult(n, n.Name, "%s", message(n))
		})
	})
	return &c
}

// nodeMessage returns a sentence about a node, followed by the server's message about the node's runs, if there is one.
func nodeMessage(n *model.Node, text string) string {
	if n.RunsMessage == "" {
		return "node " + n.Name + " " + text
	}
	return "node " + n.Name + " " + text + ": " + n.RunsMessage
}

func nodeAcceptCommand(a *cli.App) *cobra.Command {
	var waiting *model.WaitingHardware
	return a.WithYesFlag(nodeActionCommand(a, cobra.Command{
		Use:   "accept",
		Short: "Let runs use the new or changed hardware of workers",
		Long: `Shows the hardware of a new worker, or the changes since the last acceptance, and
lets runs use it: GPUs, MIG slices, more cores, memory or storage, shares, GPU sharing.
Until then, the worker gets only runs that fit on its accepted hardware.

A run brings its secrets to its host, and an intruder on a worker can invent hardware to
attract runs. So accept only changes that you know of. To accept all changes without
this command, run berth cluster set --auto-accept always.`,
		Example: `  berth node accept gpu-2`,
	}, func(ctx context.Context, cl *client.Client, ref string) (*model.Node, error) {
		n, err := cl.Nodes.Get(ctx, ref)
		if err != nil {
			return nil, err
		}
		if waiting = n.Waiting; waiting == nil {
			return n, nil
		}
		if len(waiting.Items) > 0 { // the server refuses callers who don't see the items
			a.PrintNote("node %s reports:", n.Name)
			for _, item := range waiting.Items {
				a.PrintNote("  %s", item)
			}
			if err := a.ConfirmOnTerminal("Does the host of node %s really have this hardware?", n.Name); err != nil {
				return nil, err
			}
		}
		return cl.Nodes.DoWith(ctx, n.ID, "accept", model.AcceptNodeRequest{Index: waiting.Index})
	}, func(n *model.Node) string {
		if waiting == nil {
			return "node " + n.Name + " has no hardware that waits for acceptance"
		}
		return "the hardware of node " + n.Name + " is accepted"
	}))
}

func nodeCordonCommand(a *cli.App) *cobra.Command {
	return nodeActionCommand(a, cobra.Command{
		Use:   "cordon",
		Short: "Exclude nodes from placement; current runs go on",
		Example: `  berth node cordon gpu-1
  berth node uncordon gpu-1`,
	}, plainAction("cordon"), func(n *model.Node) string { return nodeMessage(n, "is cordoned") })
}

func nodeUncordonCommand(a *cli.App) *cobra.Command {
	return nodeActionCommand(a, cobra.Command{
		Use:   "uncordon",
		Short: "Allow placement on cordoned or fenced nodes again",
		Long: `Allows placement on nodes again. A fenced node returns by itself after a reboot.
Uncordon it before a reboot only if you are sure that no container of the earlier runs
is left.`,
		Example: `  berth node uncordon gpu-1`,
	}, plainAction("uncordon"), func(n *model.Node) string { return nodeMessage(n, "takes new runs again") })
}

// drainFlags are the flags that node drain and device drain share.
type drainFlags struct {
	deadline, timeout time.Duration
	now, wait         bool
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
policy is on-loss, on-failure or always. An instance whose volume is on the node waits
for the node. berth node get shows beforehand what a drain does to each run, and
berth node undrain cancels the drain.`,
		Example: `  berth node drain gpu-1
  berth node drain gpu-1 --deadline 8h
  berth node drain gpu-1 --now --wait`,
	}, func(ctx context.Context, cl *client.Client, ref string) (*model.Node, error) {
		return drainNode(ctx, a, cl, ref, f)
	}, func(n *model.Node) string { return nodeMessage(n, "is drained") })
	f.addTo(c, "node")
	c.PreRunE = func(c *cobra.Command, _ []string) error { return cli.RejectBoth(c, "now", "deadline") }
	return c
}

// drainWaitMargin is how long --wait waits after the drain's deadline by default.
const drainWaitMargin = 10 * time.Minute

func drainNode(ctx context.Context, a *cli.App, cl *client.Client, ref string, f *drainFlags) (*model.Node, error) {
	n, err := cl.DrainNode(ctx, ref, f.timeForRuns())
	if err != nil || !f.wait {
		return n, err
	}
	p := output.NewProgress(a.Stderr)
	defer p.Clear()
	n, err = cl.WaitDrained(ctx, n.ID, f.waitTimeout(), func(n *model.Node) { p.Show(n.Name + ": " + n.RunsMessage) })
	if ctx.Err() != nil {
		return nil, fmt.Errorf("interrupted: the drain of %s continues in the background", ref)
	}
	return n, err
}

func nodeUndrainCommand(a *cli.App) *cobra.Command {
	return nodeActionCommand(a, cobra.Command{
		Use:     "undrain",
		Short:   "Cancel the drain of nodes",
		Example: `  berth node undrain gpu-1`,
	}, plainAction("undrain"), func(n *model.Node) string {
		if n.Cordoned {
			return "node " + n.Name + " is no longer drained but still cordoned: to change that, run berth node uncordon " + n.Name
		}
		return nodeMessage(n, "takes new runs again")
	})
}

func nodeFenceCommand(a *cli.App) *cobra.Command {
	var lost int
	return a.WithYesFlag(nodeActionCommand(a, cobra.Command{
		Use:   "fence",
		Short: "Declare unreachable hosts switched off, so that their runs can start elsewhere",
		Long: `Declares that an unreachable host is switched off. The cluster can't distinguish a
host that is off from a broken network, behind which the runs would go on. The runs of
the node end as lost, their GPUs are free, and they start again elsewhere if their
restart policy allows that. An instance whose volume is on the node waits. A reachable
node can't be fenced.

Only fence a host that is really off. Otherwise the same run can execute twice.`,
		Example: `  berth node fence gpu-2`,
	}, func(ctx context.Context, cl *client.Client, ref string) (*model.Node, error) {
		n, err := cl.Nodes.Get(ctx, ref)
		if err != nil {
			return nil, err
		}
		lost = len(n.Runs)
		if !n.Reachable { // the server refuses a reachable node
			if err := a.ConfirmOnTerminal("Is the host of node %s really switched off? Its runs (%d) end as lost and may start elsewhere.", n.Name, lost); err != nil {
				return nil, err
			}
		}
		return cl.Nodes.Do(ctx, n.ID, "fence")
	}, func(n *model.Node) string {
		return fmt.Sprintf("node %s is %s. Lost runs: %d", n.Name, n.RunsMessage, lost)
	}))
}

func nodeResetKeyCommand(a *cli.App) *cobra.Command {
	return nodeActionCommand(a, cobra.Command{
		Use:   "reset-key",
		Short: "Let hosts that have lost node.pem join again as the same nodes, with their volumes",
		Long: `Refuses the present keys of nodes, and lets their hosts join again as the same nodes. Use
it if a host has lost the file node.pem, or if somebody else may have read it. Then create
a join token (berth cluster token create) and run berthd join on the host. The host keeps
its volumes, and its containers go on.

Until then, any host with a join token and the id of the node could join in its place.`,
		Example: `  berth node reset-key gpu-2
  berth cluster token create`,
	}, plainAction("reset-key"), func(n *model.Node) string { return "node " + n.Name + " can join again with a new key (berthd join)" })
}

func nodeRemoveCommand(a *cli.App) *cobra.Command {
	var loseVolumes bool
	c := &cobra.Command{
		Use:     "remove NODE",
		Aliases: []string{"rm", "delete"},
		Short:   "Remove a drained or fenced node from the cluster for good",
		Long: `Removes a node from the cluster. Drain the node first, or fence it if the host is
gone. The host can join again as a new node, after berthd clear --move-files.

If instances have volumes on the node, the command needs --lose-volumes, names the
volumes, and their data is lost. That is only for a host that is gone for good: if only
berthd or its files are broken, run berthd rejoin on the host, and the volumes stay.`,
		Example: `  berth node drain gpu-2 --now --wait
  berth node remove gpu-2`,
		RunE: a.WithClient(func(c *cobra.Command, cl *client.Client, args []string) error {
			lost := ""
			if loseVolumes {
				var err error
				if lost, err = describeVolumesOn(c.Context(), cl, args[0]); err != nil {
					return err
				}
			}
			if err := a.ConfirmOnTerminal("Remove node %s from the cluster for good%s?", args[0], lost); err != nil {
				return err
			}
			if err := cl.RemoveNode(c.Context(), args[0], loseVolumes); err != nil {
				return err
			}
			a.PrintLine("node %s removed%s", args[0], lost)
			return nil
		}),
	}
	c.Flags().BoolVar(&loseVolumes, "lose-volumes", false, "remove the node and lose the data of all volumes there, because the host is gone for good")
	return a.WithYesFlag(c)
}

// describeVolumesOn returns ", with the data of …" for the volumes that the removal of a node loses, or "" for none.
func describeVolumesOn(ctx context.Context, cl *client.Client, ref string) (string, error) {
	node, err := cl.Nodes.Get(ctx, ref)
	if err != nil {
		return "", err
	}
	all, err := cli.ListAll(ctx, cl.Volumes, client.ListOptions{Workspace: "*"})
	if err != nil {
		return "", err
	}
	var lost []string
	for _, v := range all {
		if v.Node == node.ID && v.OnDisk {
			lost = append(lost, fmt.Sprintf("%s (%s)", v.Name, quantity.FormatSize(v.SizeMiB)))
		}
	}
	if len(lost) == 0 {
		return "", nil
	}
	return ", with the data of " + strings.Join(lost, ", "), nil
}

// nodeOrphan is a quarantined container with its node. The container belongs to no run of this cluster, and keeps
// running until an operator removes (reap) or adopts it.
type nodeOrphan struct {
	Node     string `json:"node"`
	NodeName string `json:"node_name"`
	model.Orphan
}

func orphanView(*cli.NameResolver) output.View[nodeOrphan] {
	return output.View[nodeOrphan]{
		ID:   func(s *nodeOrphan) string { return s.Node + " " + s.Container },
		Name: func(s *nodeOrphan) string { return s.Container },
		Columns: []output.Column[nodeOrphan]{
			{Title: "NODE", Cell: func(s *nodeOrphan) string { return s.NodeName }},
			{Title: "CONTAINER", Cell: func(s *nodeOrphan) string { return s.Container }},
			{Title: "REASON", Cell: func(s *nodeOrphan) string { return s.Reason }},
			{Title: "GPUS", Cell: func(s *nodeOrphan) string { return strings.Join(s.Devices, ", ") }},
			{Title: "REAPING", Cell: func(s *nodeOrphan) string { return output.YesOrNothing(s.Reaping) }},
			{Title: "CLUSTER", Wide: true, Cell: func(s *nodeOrphan) string { return s.Cluster }},
		},
	}
}

func nodeOrphansCommand(a *cli.App) *cobra.Command {
	var node string
	c := cli.ListCommand(a, cobra.Command{
		Use:   "orphans [NODE]",
		Short: "List quarantined containers: running, but without a run in this cluster",
		Long: `Lists running containers that belong to no run of this cluster. Reasons: unknown_run,
other_cluster, earlier_incarnation (from before a restore), not_ours. They keep
running, and their GPUs aren't allocated, until you end them (berth node reap) or
attach them to their instances again (berth node adopt).`,
		Example: `  berth node orphans
  berth node reap gpu-1 01980000-0000-7000-800d-000000000007`,
	}, orphansOf(&node), orphanView)
	c.PreRun = func(_ *cobra.Command, args []string) { node = strings.Join(args, "") }
	return c
}

// orphansOf returns a fetcher for the quarantined containers of *node; "": of all nodes. Each fetch reads *node again.
func orphansOf(node *string) cli.Fetcher[nodeOrphan] {
	return func(ctx context.Context, cl *client.Client) (found []nodeOrphan, err error) {
		var nodes []model.Node
		if *node == "" {
			nodes, err = cli.ListAll(ctx, cl.Nodes, client.ListOptions{})
		} else if n, getErr := cl.Nodes.Get(ctx, *node); getErr == nil {
			nodes = append(nodes, *n)
		} else {
			err = getErr
		}
		for _, n := range nodes {
			for _, o := range n.Orphans {
				found = append(found, nodeOrphan{Node: n.ID, NodeName: n.Name, Orphan: o})
			}
		}
		return found, err
	}
}

func nodeReapCommand(a *cli.App) *cobra.Command {
	return orphanActionCommand(a, cobra.Command{
		Use:   "reap NODE CONTAINER...",
		Short: "Stop and remove quarantined containers",
		Long: `Stops containers that berth node orphans lists, with SIGTERM and their grace time.
Their volumes stay. Their GPUs are free when the node has confirmed the end.`,
		Example: `  berth node reap gpu-1 01980000-0000-7000-800d-000000000007`,
	}, "reap", "is being removed")
}

func nodeAdoptCommand(a *cli.App) *cobra.Command {
	return orphanActionCommand(a, cobra.Command{
		Use:   "adopt NODE CONTAINER...",
		Short: "Attach quarantined containers to their instances again",
		Long: `After a restore from a snapshot, containers that were started after the snapshot are
quarantined. If the snapshot has the container's instance, this command makes the
container the instance's current run. The container keeps its processes, GPUs and
data, and counts against limits and budgets from now on. The settings of the instance
remain those of the snapshot.`,
		Example: `  berth node adopt gpu-1 01980000-0000-7000-800d-000000000007`,
	}, "adopt", "is the run of its instance again")
}

// orphanActionCommand makes a command that carries out an action on quarantined containers of a node. done
// says in the message what happened to the container.
func orphanActionCommand(a *cli.App, c cobra.Command, action, done string) *cobra.Command {
	return &cobra.Command{
		Use: c.Use, Short: c.Short, Long: c.Long, Example: c.Example,
		ValidArgsFunction: func(c *cobra.Command, args []string, start string) ([]cobra.Completion, cobra.ShellCompDirective) {
			if len(args) == 0 {
				return a.Complete(cli.NodeNames)(c, args, start)
			}
			return a.Complete(orphansOf(&args[0]).Names(func(s *nodeOrphan) string { return s.Container }))(c, args[1:], start)
		},
		RunE: a.WithClient(func(c *cobra.Command, cl *client.Client, args []string) error {
			for _, container := range args[1:] {
				n, err := cl.Orphans(args[0]).Do(c.Context(), container, action)
				if err != nil {
					return err
				}
				if err := a.PrintResult(n, n.Name, "container %s on node %s %s", container, n.Name, done); err != nil {
					return err
				}
			}
			return nil
		}),
	}
}
