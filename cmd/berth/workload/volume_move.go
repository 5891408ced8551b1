package workload

import (
	"context"

	"github.com/spf13/cobra"

	"berth/api/client"
	"berth/cmd/berth/cli"
	"berth/cmd/berth/output"
	"berth/internal/message"
	"berth/model"
)

func volumeMoveCommand(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use:   "move NAME [NODE]",
		Short: "Move a stopped instance's volume to another node",
		Long: `Move a volume, including installed packages, to another node and wait for it to finish.
The volume must not be in use. NODE defaults to the eligible node with the most free
storage. To cancel a move in progress, pass the volume's current node.

berth start moves a volume automatically if the instance can start much sooner elsewhere.`,
		Example: `  berth volume move nb
  berth volume move nb gpu-3`,
		ValidArgsFunction: func(
			c *cobra.Command, args []string, toComplete string,
		) ([]cobra.Completion, cobra.ShellCompDirective) {
			if len(args) == 0 {
				return a.Complete(allVolumeNames)(c, nil, toComplete)
			}
			return a.Complete(cli.NodeNames)(c, nil, toComplete)
		},
		RunE: a.WithClient(func(c *cobra.Command, cl *client.Client, args []string) error {
			node := ""
			if len(args) > 1 {
				node = args[1]
			}

			v, err := cl.MoveVolume(c.Context(), args[0], node)
			if err != nil {
				return err
			}
			v, err = waitForVolume(c.Context(), a, cl, v)
			if err != nil {
				return err
			}

			n := cli.NewNameResolver(c.Context(), cl)
			return a.PrintResult(v, v.ID, "volume %s is on node %s", v.Name, n.Node(v.Node))
		}),
	}
}

// waitForVolume waits until a volume has been moved or restored, and shows the progress on stderr.
func waitForVolume(ctx context.Context, a *cli.App, cl *client.Client, v *model.Volume) (*model.Volume, error) {
	p := a.NewProgress()
	defer p.Clear()

	moved, err := cl.WaitMoved(ctx, v, func(v *model.Volume) {
		bar := ""
		if p.IsLive {
			bar = output.Bar(v.Incoming.Percent()) + " "
		}
		p.Show(v.Name + ": " + bar + v.Message)
	})
	if ctx.Err() != nil {
		return nil, message.Errorf("interrupted").
			Advise("The data is still being copied in the background. To check on it: `berth volume get %s`", v.ID)
	}
	return moved, err
}
