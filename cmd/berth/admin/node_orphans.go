package admin

import (
	"context"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"berth/api/client"
	"berth/cmd/berth/cli"
	"berth/cmd/berth/output"
	"berth/model"
)

// nodeOrphan is an orphan, also called a quarantined container, along with the node that it's on. An orphan doesn't
// belong to any run in this cluster. It keeps running until an operator reaps it (stops and removes it) or adopts it
// (reattaches it to its instance).
type nodeOrphan struct {
	Node     string `json:"node"`
	NodeName string `json:"node_name"`
	model.Orphan
}

func orphanView(*cli.NameResolver) output.View[nodeOrphan] {
	return output.View[nodeOrphan]{
		ID:   func(o *nodeOrphan) string { return o.Node + " " + o.Container },
		Name: func(o *nodeOrphan) string { return o.Container },
		Columns: []output.Column[nodeOrphan]{
			{Title: "NODE", Cell: func(o *nodeOrphan) string { return o.NodeName }},
			{Title: "CONTAINER", Cell: func(o *nodeOrphan) string { return o.Container }},
			{Title: "REASON", Cell: func(o *nodeOrphan) string { return o.Reason }},
			{Title: "GPUS", Cell: func(o *nodeOrphan) string { return strconv.Itoa(len(o.Devices)) }},
			{Title: "REAPING", Cell: func(o *nodeOrphan) string { return output.YesOrNothing(o.Reaping) }},
			{Title: "DEVICES", Wide: true, Cell: func(o *nodeOrphan) string { return strings.Join(o.Devices, ", ") }},
			{Title: "CLUSTER", Wide: true, Cell: func(o *nodeOrphan) string { return o.Cluster }},
		},
	}
}

func nodeOrphansCommand(a *cli.App) *cobra.Command {
	var node string
	c := cli.ListCommand(a, cobra.Command{
		Use:   "orphans [NODE]",
		Short: "List quarantined containers that don't belong to a run",
		Long: `List running containers that don't belong to any run in this cluster. They keep running,
and their GPUs stay unavailable, until you reap or adopt them.

Reasons: unknown_run, other_cluster, earlier_incarnation (started before a snapshot restore)
and not_ours.

To remove one: berth admin node reap
To reattach one to its instance: berth admin node adopt`,
		Example: `  berth admin node orphans
  berth admin node reap gpu-1 01980000-0000-7000-800d-000000000007`,
	}, orphansOf(&node), orphanView)

	// The fetcher doesn't see the command's arguments, so store the optional node where orphansOf will read it.
	c.PreRun = func(_ *cobra.Command, args []string) {
		if len(args) > 0 {
			node = args[0]
		}
	}
	return c
}

// orphansOf returns a fetcher for the quarantined containers on *node, or on all nodes if *node is empty. It takes a
// pointer because the fetcher is created before the arguments are parsed.
func orphansOf(node *string) cli.Fetcher[nodeOrphan] {
	fetchNodes := func(ctx context.Context, cl *client.Client) ([]model.Node, error) {
		if *node == "" {
			return cli.ListAll(ctx, cl.Nodes, client.ListOptions{})
		}
		n, err := cl.Nodes.Get(ctx, *node)
		if err != nil {
			return nil, err
		}
		return []model.Node{*n}, nil
	}

	return func(ctx context.Context, cl *client.Client) ([]nodeOrphan, error) {
		nodes, err := fetchNodes(ctx, cl)
		if err != nil {
			return nil, err
		}

		var orphans []nodeOrphan
		for _, n := range nodes {
			for _, orphan := range n.Orphans {
				orphans = append(orphans, nodeOrphan{Node: n.ID, NodeName: n.Name, Orphan: orphan})
			}
		}
		return orphans, nil
	}
}

func nodeReapCommand(a *cli.App) *cobra.Command {
	return orphanActionCommand(a, cobra.Command{
		Use:   "reap NODE CONTAINER...",
		Short: "Stop and remove quarantined containers",
		Long: `Stop and remove containers listed by berth admin node orphans. Their volumes are kept.

Each container gets SIGTERM and its usual grace period. Its GPUs are released once the node
confirms that it exited.`,
		Example: `  berth admin node reap gpu-1 01980000-0000-7000-800d-000000000007`,
	}, "reap", "is being removed")
}

func nodeAdoptCommand(a *cli.App) *cobra.Command {
	return orphanActionCommand(a, cobra.Command{
		Use:   "adopt NODE CONTAINER...",
		Short: "Reattach quarantined containers to their instances",
		Long: `Reattach a quarantined container to its instance. Use this after a snapshot restore,
for containers that started after the snapshot was taken. The instance must be in the snapshot.

The container keeps its processes, GPUs and data, and starts counting toward limits and
budgets. The instance keeps its settings from the snapshot.`,
		Example: `  berth admin node adopt gpu-1 01980000-0000-7000-800d-000000000007`,
	}, "adopt", "was reattached to its instance")
}

// orphanActionCommand returns a command that applies an API action to quarantined containers on a node. done finishes
// the sentence that reports success, as in "is being removed".
func orphanActionCommand(a *cli.App, c cobra.Command, action, done string) *cobra.Command {
	// The first argument is a node, and the rest are containers on that node.
	complete := func(c *cobra.Command, args []string, prefix string) ([]cobra.Completion, cobra.ShellCompDirective) {
		if len(args) == 0 {
			return a.Complete(cli.NodeNames)(c, args, prefix)
		}
		containers := orphansOf(&args[0]).Names(func(o *nodeOrphan) string { return o.Container })
		return a.Complete(containers)(c, args[1:], prefix)
	}

	return &cobra.Command{
		Use:               c.Use,
		Short:             c.Short,
		Long:              c.Long,
		Example:           c.Example,
		ValidArgsFunction: complete,
		RunE: a.WithClient(func(c *cobra.Command, cl *client.Client, args []string) error {
			// Like berth rm, reap does what it can.
			if action == "adopt" {
				err := cli.CheckAll(c.Context(), cl, args[1:], func(ctx context.Context, container string) error {
					_, err := cl.Orphans(args[0]).Do(ctx, container, action)
					return err
				})
				if err != nil {
					return err
				}
			}

			return cli.ForEach(c.Context(), args[1:], func(container string) error {
				n, err := cl.Orphans(args[0]).Do(c.Context(), container, action)
				if err != nil {
					return err
				}
				return a.PrintResult(n, n.Name, "container %s on node %s %s", container, n.Name, done)
			})
		}),
	}
}
