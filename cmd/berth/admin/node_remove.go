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
		Short:   "Permanently remove a drained or fenced node",
		Long: `Permanently remove a node from the cluster. Drain it first, or fence it if it's dead.

To move its volumes to other nodes: berth admin node drain --volumes

If instances still have volumes on the node, you must add --lose-volumes. Only their backups
will remain. If the problem is only berthd or its files, run berthd rejoin on the node instead,
which keeps the volumes.

To reuse the machine as a new node, first run berthd clear --move-files on it.`,
		Example: `  berth admin node drain gpu-2 --now --volumes --wait
  berth admin node remove gpu-2`,
		RunE: a.WithClient(func(c *cobra.Command, cl *client.Client, args []string) error {
			// --lose-volumes destroys data, so name the volumes before asking for confirmation.
			lost := ""
			if loseVolumes {
				var err error
				lost, err = describeVolumesOn(c.Context(), cl, args[0])
				if err != nil {
					return err
				}
			}
			if err := a.ConfirmOnTerminal("Permanently remove node %s%s?", args[0], lost); err != nil {
				return err
			}

			if err := cl.RemoveNode(c.Context(), args[0], loseVolumes); err != nil {
				return err
			}
			return a.PrintDone(args[0], "node %s removed%s", args[0], lost)
		}),
	}

	c.Flags().BoolVar(&loseVolumes, "lose-volumes", false,
		"remove the node even if it has volumes (their data is lost)")
	return a.WithYesFlag(c)
}

// describeVolumesOn lists the volumes that would be lost if a node were removed, in a clause such as
// ", along with the data in demo (10 GiB)". It returns "" if there are none.
func describeVolumesOn(ctx context.Context, cl *client.Client, ref string) (string, error) {
	node, err := cl.Nodes.Get(ctx, ref)
	if err != nil {
		return "", err
	}

	volumes, err := cli.ListAll(ctx, cl.Volumes, client.ListOptions{Workspace: "*"}) // in all workspaces
	if err != nil {
		return "", err
	}

	var lost []string
	for _, v := range volumes {
		if v.Node == node.ID && v.OnDisk {
			lost = append(lost, fmt.Sprintf("%s (%s)", v.Name, words.Size(v.SizeMiB)))
		}
	}

	if len(lost) == 0 {
		return "", nil
	}
	if omitted := len(lost) - maxNamedVolumes; omitted > 0 {
		lost = append(lost[:maxNamedVolumes], "and "+words.Count(omitted, "more volume"))
	}
	return ", along with the data in " + strings.Join(lost, ", "), nil
}
