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
	var selector label.Selector
	selected := func(n *model.Node) bool { return selector.Matches(n.Name, n.Labels) }

	c := cli.ListCommand(a, cobra.Command{
		Short: "List nodes with their status and capacity",
		Example: `  berth admin node ls
  berth admin node ls -o wide
  berth admin node ls --label pool=teaching -o name`,
	}, cli.Nodes.All().Only(selected), nodeView)

	// The flag parser calls addSelector for each --label, and each call narrows the selector further.
	var selectorText string
	addSelector := func(value string) (err error) {
		switch value {
		case "": // probably an unset shell variable, which must not select all nodes by accident
			return errors.New(`selector can't be empty (use "any" to match all nodes)`)
		case "any":
			return nil
		}

		selectorText = label.Join(selectorText, value)
		selector, err = label.Parse(selectorText)
		return err
	}
	c.Flags().FuncP("label", "l", "filter by label `selector`, e.g. pool=teaching (repeatable)", addSelector)
	cli.AllowRepeats(c.Flags(), "label")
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
