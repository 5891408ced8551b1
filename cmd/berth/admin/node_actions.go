package admin

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"berth/api/client"
	"berth/cmd/berth/cli"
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
	var waiting *model.WaitingHardware // set by the action for each node, and read by its message
	return a.WithYesFlag(nodeActionCommand(a, cobra.Command{
		Use:   "accept",
		Short: "Let runs use the new or changed hardware of workers",
		Long: `Shows the hardware of a new worker, or the changes since the last acceptance, and
lets runs use it: GPUs, MIG slices, more cores, memory or storage, shares, GPU sharing.
Until then, the worker gets only runs that fit on its accepted hardware.

A run brings its secrets to its node, and an intruder on a worker can invent hardware to
attract runs. So accept only changes that you know of. To accept all changes without
this command, run berth admin cluster set --auto-accept always.`,
		Example: `  berth admin node accept gpu-2`,
	}, func(ctx context.Context, cl *client.Client, ref string) (*model.Node, error) {
		n, err := cl.Nodes.Get(ctx, ref)
		if err != nil {
			return nil, err
		}
		waiting = n.Waiting
		if waiting == nil {
			return n, nil
		}
		// A caller who may not see the items needs no question: the server refuses the request below.
		if len(waiting.Items) > 0 {
			a.PrintNote("node %s reports:", n.Name)
			for _, item := range waiting.Items {
				a.PrintNote("  %s", item)
			}
			if err := a.ConfirmOnTerminal("Does node %s really have this hardware?", n.Name); err != nil {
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

func nodeFenceCommand(a *cli.App) *cobra.Command {
	var lost int // number of runs; set by the action for each node, and read by its message
	return a.WithYesFlag(nodeActionCommand(a, cobra.Command{
		Use:   "fence",
		Short: "Declare unreachable nodes switched off, so that their runs can start elsewhere",
		Long: `Declares that an unreachable node is switched off. The cluster can't distinguish a
node that is off from a broken network, behind which the runs would go on. The runs of
the node end as lost, their GPUs are free, and they start again elsewhere if their
restart policy allows that. An instance whose volume is on the node waits, until its
owner goes on from a backup (berth volume restore). A reachable node can't be fenced.

Only fence a node that is really off. Otherwise the same run can execute twice.`,
		Example: `  berth admin node fence gpu-2`,
	}, func(ctx context.Context, cl *client.Client, ref string) (*model.Node, error) {
		n, err := cl.Nodes.Get(ctx, ref)
		if err != nil {
			return nil, err
		}
		lost = len(n.Runs)
		if !n.Reachable { // a reachable node needs no question: the server refuses the request below
			if err := a.ConfirmOnTerminal("Is node %s really switched off? Its runs (%d) end as lost and may start elsewhere.", n.Name, lost); err != nil {
				return nil, err
			}
		}
		return cl.Nodes.Do(ctx, n.ID, "fence")
	}, func(n *model.Node) string {
		return fmt.Sprintf("node %s is %s. Lost runs: %d", n.Name, n.RunsMessage, lost)
	}))
}

func nodeRestoreCommand(a *cli.App) *cobra.Command {
	var request model.RestoreNodeRequest
	c := &cobra.Command{
		Use:   "restore NODE...",
		Short: "Continue the instances of dead nodes from their backups",
		Long: `Declares that a node and its disk are lost. The node is fenced, its runs restart by their
restart policy, and each instance continues from its last backup at its next start.

The node is removed after seven days, or when a new node joins with its name. If it comes
back before that, the owners are offered their old volumes.

Servers don't mount disks from workers, because an intruder on a worker could attack their
kernel that way. If the node has simply died and no other worker has room, add --trust-backups.`,
		Example: `  berth admin node restore gpu-2 --trust-backups`,
		RunE: a.WithClient(func(c *cobra.Command, cl *client.Client, args []string) error {
			return cli.ForEach(c.Context(), args, func(ref string) error {
				if err := a.ConfirmOnTerminal("Is node %s really off? Its instances lose what they wrote since their last backup.", ref); err != nil {
					return err
				}
				if err := cl.RestoreNode(c.Context(), ref, request); err != nil {
					return err
				}
				a.PrintLine("node %s is lost: its instances continue from their backups", ref)
				return nil
			})
		}),
	}
	c.Flags().BoolVar(&request.TrustBackups, "trust-backups", false, "let servers mount the existing backups of this worker's volumes")
	return a.WithYesFlag(c)
}

func nodeResetKeyCommand(a *cli.App) *cobra.Command {
	return nodeActionCommand(a, cobra.Command{
		Use:   "reset-key",
		Short: "Let nodes that have lost node.pem join again as the same nodes, with their volumes",
		Long: `Refuses the present keys of nodes, and lets them join again as the same nodes. Use
it if a node has lost the file node.pem, or if somebody else may have read it. Then create
a join token (berth admin cluster token create) and run berthd join on the node. The node keeps
its volumes, and its containers go on.

Until then, any machine with a join token and the id of the node could join in its place.`,
		Example: `  berth admin node reset-key gpu-2
  berth admin cluster token create`,
	}, plainAction("reset-key"), func(n *model.Node) string { return "node " + n.Name + " can join again with a new key (berthd join)" })
}
