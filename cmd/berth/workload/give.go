package workload

import (
	"context"

	"github.com/spf13/cobra"

	"berth/api/client"
	"berth/cmd/berth/cli"
	"berth/model"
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

All files go along, including the home directory. The command fails if it finds one of
the owner's secrets in them. Delete other logins and tokens first.`,
		Example: `  berth stop nb --wait && berth instance give nb --to bob`,
	}, func(ctx context.Context, cl *client.Client, ref string, r model.GiveRequest) error {
		inst, err := cl.Instances.Give(ctx, ref, r)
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

All files go along. The command fails if it finds one of the owner's secrets in them.
Delete other logins and tokens first.`,
		Example:           `  berth volume give nb --to bob`,
		ValidArgsFunction: a.Complete(detachedVolumeNames),
	}, func(ctx context.Context, cl *client.Client, ref string, r model.GiveRequest) error {
		v, err := cl.Volumes.Give(ctx, ref, r)
		if err != nil {
			return err
		}
		return a.PrintResult(v, v.ID, "the volume of %s belongs to %s now", v.Name, v.Owner)
	})
}

// giveCommand completes a command that hands objects over. On a terminal the command asks for confirmation.
func giveCommand(a *cli.App, c cobra.Command, give func(ctx context.Context, cl *client.Client, ref string, r model.GiveRequest) error) *cobra.Command {
	var r model.GiveRequest
	c.Flags().BoolVar(&r.AllowSecrets, "allow-secrets", false, "don't check the files for the owner's secrets")
	c.Flags().StringVar(&r.To, "to", "", "member of the workspace who becomes the owner (see berth member ls)")
	c.Use = "give NAME..."
	c.RunE = a.WithClient(func(c *cobra.Command, cl *client.Client, args []string) error {
		if r.To == "" {
			return cli.Usagef("%s needs --to USER: berth member ls shows the members", c.CommandPath())
		}
		return cli.ForEach(c.Context(), args, func(ref string) error {
			if err := a.ConfirmOnTerminal("Hand %s over to %s, with all its files, also logins and tokens in them?", ref, r.To); err != nil {
				return err
			}
			return give(c.Context(), cl, ref, r)
		})
	})
	return a.WithYesFlag(&c)
}
