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
			{Title: "GPUS", Cell: func(s *nodeOrphan) string { return strconv.Itoa(len(s.Devices)) }},
			{Title: "REAPING", Cell: func(s *nodeOrphan) string { return output.YesOrNothing(s.Reaping) }},
			{Title: "DEVICES", Wide: true, Cell: func(s *nodeOrphan) string { return strings.Join(s.Devices, ", ") }},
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
running, and their GPUs aren't allocated, until you end them (berth admin node reap) or
attach them to their instances again (berth admin node adopt).`,
		Example: `  berth admin node orphans
  berth admin node reap gpu-1 01980000-0000-7000-800d-000000000007`,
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
		Long: `Stops containers that berth admin node orphans lists, with SIGTERM and their grace time.
Their volumes stay. Their GPUs are free when the node has confirmed the end.`,
		Example: `  berth admin node reap gpu-1 01980000-0000-7000-800d-000000000007`,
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
		Example: `  berth admin node adopt gpu-1 01980000-0000-7000-800d-000000000007`,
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
