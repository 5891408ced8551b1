package workload

import (
	"context"

	"github.com/spf13/cobra"

	"berth/api/client"
	"berth/cmd/berth/cli"
)

func instanceGiveCommand(a *cli.App) *cobra.Command {
	return giveCommand(a, cobra.Command{
		Short: "Hand a stopped instance with its files over to a colleague",
		Long: `Hands a stopped instance or job over to another member of the workspace. The receiver
gets its files, image, command and resources, and decides whether to start it. Your access
ends, and the costs so far stay with you. Owners and admins of the workspace can hand over
the instances of others, also of people who have left. An array or a gang is handed over
as a whole; an array with its upload and the values of its sweep.

The receiver doesn't get your environment variables, secrets, SSH keys and logs. Secret
variables of the template get new random values. Pages and ports are closed to others.

All files go along, also the home directory: delete logins and tokens in files first.`,
		Example: `  berth stop nb --wait && berth instance give nb --to bob`,
	}, func(ctx context.Context, cl *client.Client, ref, to string) error {
		inst, err := cl.Instances.Give(ctx, ref, to)
		if err != nil {
			return err
		}
		return a.PrintResult(inst, inst.Name, "%s belongs to %s now, with its files", inst.Name, inst.Owner)
	})
}

func volumeGiveCommand(a *cli.App) *cobra.Command {
	return giveCommand(a, cobra.Command{
		Short: "Hand the files of a deleted instance over to a colleague",
		Long: `Hands a detached volume over to another member of the workspace, who can use it with
berth up --volume. Your access ends. The time for which the volume is kept
begins again.

All files go along, also logins and tokens in the home directory.`,
		Example:           `  berth volume give nb --to bob`,
		ValidArgsFunction: a.Complete(detachedVolumeNames),
	}, func(ctx context.Context, cl *client.Client, ref, to string) error {
		v, err := cl.Volumes.Give(ctx, ref, to)
		if err != nil {
			return err
		}
		return a.PrintResult(v, v.ID, "the volume of %s belongs to %s now", v.Name, v.Owner)
	})
}

// giveCommand completes a command that hands objects over. On a terminal the command asks for confirmation.
func giveCommand(a *cli.App, c cobra.Command, give func(ctx context.Context, cl *client.Client, ref, to string) error) *cobra.Command {
	to := c.Flags().String("to", "", "member of the workspace who becomes the owner (see berth member ls)")
	c.Use = "give NAME..."
	c.RunE = a.WithClient(func(c *cobra.Command, cl *client.Client, args []string) error {
		if *to == "" {
			return cli.Usagef("%s needs --to USER: berth member ls shows the members", c.CommandPath())
		}
		return cli.ForEach(c.Context(), args, func(ref string) error {
			if err := a.ConfirmOnTerminal("Hand %s over to %s, with all its files, also logins and tokens in them?", ref, *to); err != nil {
				return err
			}
			return give(c.Context(), cl, ref, *to)
		})
	})
	return a.WithYesFlag(&c)
}
