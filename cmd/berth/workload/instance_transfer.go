package workload

import (
	"context"

	"github.com/spf13/cobra"

	"berth/api/client"
	"berth/cmd/berth/cli"
	"berth/model"
)

func transferCommand(a *cli.App) *cobra.Command {
	var r model.TransferOwnershipRequest
	c := &cobra.Command{
		Use:   "transfer NAME... --to USER",
		Short: "Transfer a stopped instance, job or volume to another member",
		Long: `Transfer a stopped instance, a stopped job or a detached volume to another workspace
member. This requires the workspace owner or admin role. The previous owner loses access,
but keeps past costs. Arrays and gangs include all their tasks or ranks. A volume's
retention period restarts.

The new owner gets the files, command, resources and image, including a saved or setup
image. They don't get environment variables, secrets, SSH keys or logs. Template secrets
are regenerated, and web apps and ports become private.

The transfer fails if the files or the image contain one of the previous owner's secrets.
Removing a user deletes their stored secrets, so transfer their work first if you can.

It also fails if the home directory has hidden files that may hold logins or history, such
as ~/.ssh, and lists them. Add --delete-logins to transfer everything else.

Older backups stay with the previous owner until they expire.`,
		Example: `  berth stop anna/nb --wait && berth transfer anna/nb --to bob
  berth transfer former:anna/nb former:anna/train --to bob   # after anna was removed`,
		ValidArgsFunction: a.Complete(instanceAndVolumeNames),
		RunE: a.WithClient(func(c *cobra.Command, cl *client.Client, args []string) error {
			if r.To == "" {
				return cli.Usagef("--to USER is required").Advise("To list members: `berth member ls`")
			}

			err := cli.CheckAll(c.Context(), cl, args, func(ctx context.Context, ref string) error {
				found, err := findToTransfer(ctx, cl, ref)
				if err != nil {
					return err
				}
				return found.do(ctx, cl, "transfer", r)
			})
			if err != nil {
				return err
			}

			return cli.ForEach(c.Context(), args, func(ref string) error {
				return transferOwnership(c.Context(), a, cl, ref, r)
			})
		}),
	}

	c.Flags().StringVar(&r.To, "to", "", "workspace `member` to transfer to")
	c.Flags().BoolVar(&r.AllowSecrets, "allow-secrets", false,
		"don't check the files and image for the owner's secrets and logins")
	c.Flags().BoolVar(&r.DeleteLogins, "delete-logins", false,
		"delete the files that may hold the owner's logins or history")
	return a.WithYesFlag(c)
}

// findToTransfer returns the instance or volume that ref names. If it names both, findToTransfer doesn't guess, because
// a transfer can't be undone.
func findToTransfer(ctx context.Context, cl *client.Client, ref string) (instanceOrVolume, error) {
	found, err := findInstanceOrVolume(ctx, cl, ref)
	if err != nil {
		return found, err
	}
	if found.namesake != nil {
		return found, model.Errorf(model.CodeConflict, "%s matches both an instance and a detached volume", ref).
			Advise("Use an ID: %s for the instance, or %s for the volume", found.instance.ID, found.namesake.ID)
	}
	return found, nil
}

func transferOwnership(ctx context.Context, a *cli.App, cl *client.Client, ref string,
	r model.TransferOwnershipRequest) error {
	found, err := findToTransfer(ctx, cl, ref)
	if err != nil {
		return err
	}

	question := "Transfer %s to %s, including its image and all files?"
	if r.DeleteLogins {
		question = "Delete the logins and history in %s, and transfer its image and other files to %s?"
	} else if r.AllowSecrets {
		question = "Transfer %s to %s, including its image, all files and any credentials they contain?"
	}
	if err := a.ConfirmOnTerminal(question, ref, r.To); err != nil {
		return err
	}

	if found.volume != nil {
		v, err := cl.Volumes.TransferOwnership(ctx, found.volume.ID, r)
		if err != nil {
			return err
		}
		return a.PrintResult(v, v.ID, "volume %s transferred to %s", v.Name, v.Owner)
	}

	inst, err := cl.Instances.TransferOwnership(ctx, found.instance.ID, r)
	if err != nil {
		return err
	}
	return a.PrintResult(inst, inst.Ref(), "%s transferred to %s", inst.Name, inst.Owner)
}
