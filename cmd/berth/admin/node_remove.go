package admin

import (
	"context"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"berth/api/client"
	"berth/cmd/berth/cli"
	"berth/internal/words"
)

func nodeRemoveCommand(a *cli.App) *cobra.Command {
	var loseVolumes bool
	c := &cobra.Command{
		Use:     "remove NODE",
		Aliases: []string{"rm", "delete"},
		Short:   "Remove a drained or fenced node from the cluster for good",
		Long: `Removes a node from the cluster. Drain the node first, or fence it if it is
gone. The machine can join again as a new node, after berthd clear --move-files.

berth admin node drain --volumes moves the volumes to other nodes. If instances still have
volumes on the node, the command needs --lose-volumes, names the volumes, and only their
backups elsewhere are left. That is only for a node that is gone for good: if only
berthd or its files are broken, run berthd rejoin on the node, and the volumes stay.`,
		Example: `  berth admin node drain gpu-2 --now --volumes --wait
  berth admin node remove gpu-2`,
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
	c.Flags().BoolVar(&loseVolumes, "lose-volumes", false, "remove the node and lose the data of all volumes there, because the node is gone for good")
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
			lost = append(lost, fmt.Sprintf("%s (%s)", v.Name, words.Size(v.SizeMiB)))
		}
	}
	if len(lost) == 0 {
		return "", nil
	}
	return ", with the data of " + strings.Join(lost, ", "), nil
}
