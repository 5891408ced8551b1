package admin

import (
	"errors"

	"github.com/spf13/cobra"

	"berth/cmd/berth/cli"
	"berth/model"
	"berth/model/label"
)

// NodeCommand returns the "berth admin node" command group.
func NodeCommand(a *cli.App) *cobra.Command {
	return a.Group("node", "Manage nodes", []string{"nodes", "host", "hosts"},
		cli.NodeNames, nodeListCommand(a), nodeGetCommand(a), nodeSetCommand(a),
		nodeAcceptCommand(a), nodeCordonCommand(a), nodeUncordonCommand(a), nodeDrainCommand(a),
		nodeUndrainCommand(a), nodeCheckCommand(a), nodeFenceCommand(a), nodeRestoreCommand(a), nodeResetKeyCommand(a),
		nodeRemoveCommand(a), nodeOrphansCommand(a), nodeReapCommand(a), nodeAdoptCommand(a))
}

func nodeListCommand(a *cli.App) *cobra.Command {
	var text string
	var selector label.Selector
	c := cli.ListCommand(a, cobra.Command{
		Short: "List nodes with their status and capacity",
		Example: `  berth admin node ls
  berth admin node ls -o wide
  berth admin node ls --label pool=teaching -o name`,
	}, cli.Nodes.All().Only(func(n *model.Node) bool { return selector.Matches(n.Name, n.Labels) }), nodeView)

	c.Flags().FuncP("label", "l",
		"filter by label `selector`, e.g. pool=teaching (repeatable)", func(more string) (err error) {
			switch more {
			case "": // an unset variable in a script must not select all nodes
				return errors.New(`selector can't be empty (use "any" to match all nodes)`)
			case "any":
				return nil
			}
			text = label.Join(text, more)
			selector, err = label.Parse(text)
			return err
		})
	return c
}

func nodeGetCommand(a *cli.App) *cobra.Command {
	return cli.GetCommand(a, cobra.Command{
		Use:   "get NAME",
		Short: "Show details of a node",
		Example: `  berth admin node get gpu-1
  berth admin node get gpu-1 -o json`,
	}, cli.Nodes.Get, nodeView)
}
