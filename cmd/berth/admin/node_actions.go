package admin

import (
	"context"

	"github.com/spf13/cobra"

	"berth/api/client"
	"berth/cmd/berth/cli"
	"berth/internal/message"
	"berth/internal/words"
	"berth/model"
)

// nodeAction changes the node whose name or ID is ref, and returns the updated node.
type nodeAction func(ctx context.Context, cl *client.Client, ref string) (*model.Node, error)

// plainAction returns a nodeAction for an API action that takes no parameters, such as cordon.
func plainAction(name string) nodeAction {
	return func(ctx context.Context, cl *client.Client, ref string) (*model.Node, error) {
		return cl.Nodes.Do(ctx, ref, name)
	}
}

// nodeActionCommand is like nodeStepsCommand, for an action that does nothing but send its request.
func nodeActionCommand(
	a *cli.App, c cobra.Command, do nodeAction, outcome func(*model.Node) message.Text,
) *cobra.Command {
	return nodeStepsCommand(a, c, do, do, outcome)
}

// nodeStepsCommand turns c into a command that takes a list of nodes. For each node in turn, the command calls do,
// and then prints the message that outcome returns for the updated node.
//
// send makes the same requests as do, without asking or waiting. The command uses it to check all nodes first.
func nodeStepsCommand(
	a *cli.App, c cobra.Command, send, do nodeAction, outcome func(*model.Node) message.Text,
) *cobra.Command {
	c.Use += " NODE..."
	c.RunE = a.WithClient(func(c *cobra.Command, cl *client.Client, args []string) error {
		err := cli.CheckAll(c.Context(), cl, args, func(ctx context.Context, ref string) error {
			_, err := send(ctx, cl, ref)
			return err
		})
		if err != nil {
			return err
		}

		return cli.ForEach(c.Context(), args, func(ref string) error {
			n, err := do(c.Context(), cl, ref)
			if err != nil {
				return err
			}
			return printOutcome(a, n, n.Name, outcome(n))
		})
	})
	return &c
}

// nodeMessage returns a sentence about a node, followed by the server's message about the node's runs, if there is one.
func nodeMessage(n *model.Node, text string) message.Text {
	if n.RunsMessage == "" {
		return message.New("node %s %s", n.Name, text)
	}
	return message.New("node %s %s: %s", n.Name, text, n.RunsMessage)
}

func nodeAcceptCommand(a *cli.App) *cobra.Command {
	spec := cobra.Command{
		Use:   "accept",
		Short: "Accept new or changed hardware on workers",
		Long: `Review a worker's new or changed hardware and make it schedulable. Until you do, the
worker only gets runs that fit the hardware you've already accepted.

This covers GPUs, MIG slices, GPU sharing, shared directories, and added CPUs, memory or storage.

Only accept changes you expect. A compromised worker could report fake hardware to attract
runs and steal their secrets.

To accept all changes automatically: berth admin cluster set --auto-accept always`,
		Example: `  berth admin node accept gpu-2`,
	}

	// pending is the hardware awaiting acceptance on the current node, or nil if there is none. The accept function
	// sets it, and outcome reads it before the command moves on to the next node.
	var pending *model.WaitingHardware
	accept := func(ctx context.Context, cl *client.Client, ref string) (*model.Node, error) {
		n, err := cl.Nodes.Get(ctx, ref)
		if err != nil {
			return nil, err
		}
		pending = n.Waiting
		if pending == nil {
			return n, nil
		}

		// Ask for confirmation only if there is a list to show. The list is empty unless the caller is a cluster admin,
		// and the server rejects the request from anyone else.
		if len(pending.Items) > 0 {
			a.PrintNote("node %s reports:", n.Name)
			for _, item := range pending.Items {
				a.PrintNote("  %s", item)
			}
			if err := a.ConfirmOnTerminal("Accept this hardware for node %s?", n.Name); err != nil {
				return nil, err
			}
		}

		// Index is the version of the list, so the request fails if the hardware has changed since we showed it.
		return cl.Nodes.DoWith(ctx, n.ID, "accept", model.AcceptNodeRequest{Index: pending.Index})
	}

	outcome := func(n *model.Node) message.Text {
		if pending == nil {
			return message.New("node %s has no new hardware to accept", n.Name)
		}
		return message.New("accepted hardware on node %s", n.Name)
	}

	// What to accept is only known once it has been shown, so the check just finds the nodes.
	find := func(ctx context.Context, cl *client.Client, ref string) (*model.Node, error) {
		return cl.Nodes.Get(ctx, ref)
	}
	return a.WithYesFlag(nodeStepsCommand(a, spec, find, accept, outcome))
}

func nodeFenceCommand(a *cli.App) *cobra.Command {
	spec := cobra.Command{
		Use:   "fence",
		Short: "Mark unreachable nodes as powered off so their runs can restart",
		Long: `Mark an unreachable node as powered off, so its runs can restart elsewhere. Make sure it
really is off. If it's only disconnected, the same run could execute twice.

The node's runs are marked lost and their GPUs are released. They restart on other nodes if
their restart policy allows it. An instance whose volume is on the node waits until its
owner restores a backup (berth volume restore).

You can't fence a reachable node.`,
		Example: `  berth admin node fence gpu-2`,
	}

	// lostRuns is the number of runs that were on the current node before it was fenced. The fence function sets it,
	// and outcome reads it before the command moves on to the next node.
	var lostRuns int
	fence := func(ctx context.Context, cl *client.Client, ref string) (*model.Node, error) {
		n, err := cl.Nodes.Get(ctx, ref)
		if err != nil {
			return nil, err
		}
		lostRuns = len(n.Runs)

		// Ask for confirmation only if the node is unreachable. The server refuses to fence a reachable node anyway.
		if !n.Reachable {
			const question = "Is node %s really powered off? %s will be marked lost and may restart elsewhere."
			if err := a.ConfirmOnTerminal(question, n.Name, words.Count(lostRuns, "run")); err != nil {
				return nil, err
			}
		}
		return cl.Nodes.Do(ctx, n.ID, "fence")
	}

	outcome := func(n *model.Node) message.Text {
		return message.New("node %s fenced (%s lost)", n.Name, words.Count(lostRuns, "run")).
			Advise("It stays unschedulable until it reboots or you run `berth admin node uncordon %s`", n.Name)
	}

	return a.WithYesFlag(nodeStepsCommand(a, spec, plainAction("fence"), fence, outcome))
}

func nodeRestoreCommand(a *cli.App) *cobra.Command {
	var request model.RestoreNodeRequest
	c := &cobra.Command{
		Use:   "restore NODE...",
		Short: "Restore a dead node's instances from backups",
		Long: `Mark a node and its disk as lost, and restore its instances from backups. The node is
fenced, and its runs follow their restart policy. Each instance resumes from its latest
backup the next time it starts.

The node is removed after 7 days, or when a new node joins with the same name. If it comes
back before then, owners can recover their old volumes.

Servers don't mount volumes from workers, because a malicious volume could be used to attack
a server's kernel. If the node simply died and no other worker has room, add --trust-backups.`,
		Example: `  berth admin node restore gpu-2 --trust-backups`,
		RunE: a.WithClient(func(c *cobra.Command, cl *client.Client, args []string) error {
			restore := func(ctx context.Context, ref string) error { return cl.RestoreNode(ctx, ref, request) }
			if err := cli.CheckAll(c.Context(), cl, args, restore); err != nil {
				return err
			}

			return cli.ForEach(c.Context(), args, func(ref string) error {
				const question = "Is node %s really powered off? Its instances will lose all changes since their last backup."
				if err := a.ConfirmOnTerminal(question, ref); err != nil {
					return err
				}

				if err := restore(c.Context(), ref); err != nil {
					return err
				}
				return a.PrintDone(ref, "node %s marked lost; its instances will resume from their backups", ref)
			})
		}),
	}

	c.Flags().BoolVar(&request.TrustBackups, "trust-backups", false,
		"allow servers to mount this worker's existing volume backups")
	return a.WithYesFlag(c)
}

func nodeResetKeyCommand(a *cli.App) *cobra.Command {
	return nodeActionCommand(a, cobra.Command{
		Use:   "reset-key",
		Short: "Revoke a node's key so it can rejoin with a new one",
		Long: `Revoke a node's key so it can rejoin under the same identity. Use this if node.pem was lost
or exposed. The node keeps its volumes, and its containers keep running.

Next, create a join token and run berthd join on the node. Until you do, any machine with a
join token and the node's ID could take its place.`,
		Example: `  berth admin node reset-key gpu-2
  berth admin cluster token create`,
	}, plainAction("reset-key"), func(n *model.Node) message.Text {
		return message.New("key reset for node %s", n.Name).
			Advise("To rejoin, run berthd join on the node with a new join token")
	})
}
