package native

import (
	"context"
	"crypto/rand"

	"berth/api"
	"berth/api/images"
	"berth/model"
	"berth/model/oci"
	"berth/model/sealedenv"
	"berth/state"
)

type transferInstanceInput struct {
	InstanceTarget
	Body model.TransferOwnershipRequest
}

func registerOwnershipTransfer(r *api.Router) {
	api.AddObject(r, "POST /instances/{id}/transfer", "transfer-instance",
		"Transfer a stopped instance with its volume and private image to another member (workspace owners and admins only). "+
			"The response is the new owner's instance, with a new ID",
		transferInstance, api.Conditional)
	api.AddObject(r, "POST /volumes/{id}/transfer", "transfer-volume",
		"Transfer a detached volume to another member (workspace owners and admins only)",
		api.WithTarget(transferVolumeOwnership), api.Conditional)
}

// transferInstance transfers an instance to another user. Nothing is handed to that user until every check has passed.
func transferInstance(ctx context.Context, v *api.View, in *transferInstanceInput) (*model.Instance, error) {
	// prepare sets image if the instance has a private image, which the new owner needs a copy of.
	var image *images.Transfer
	prepare := func(ctx context.Context, v *api.View, inst *model.Instance) (state.Command, error) {
		cmd, err := transferCommand(v, inst, in.Body.To)
		if err != nil {
			return nil, err
		}

		cmd.AllowSecrets = in.Body.AllowSecrets
		cmd.DeleteLogins = in.Body.DeleteLogins
		if api.RequestOf(ctx).IsCheck() {
			return cmd, nil // a check doesn't scan files or copy the image
		}

		// Scanning for secrets can take minutes, so first find out whether the state would reject the command.
		trial := *cmd
		trial.NewID = api.NewID() // the dry run needs an ID for the new owner's instance
		if err := v.TryCommands(v.NewRequestCaller(), v.Now(), &trial); err != nil {
			return nil, err
		}

		owner := oci.Scope{Workspace: inst.Workspace, Owner: inst.Owner}
		image = images.NewTransfer(v, owner, cmd.ImageDigest, cmd.To)
		if !in.Body.AllowSecrets {
			if err := checkInstanceForSecrets(ctx, v, inst, cmd.Variables, image, in.Body); err != nil {
				v.AuditRefusal(ctx, cmd)
				return nil, err
			}
		}

		if image != nil {
			if err := image.Store(ctx, v); err != nil {
				return nil, err
			}
		}

		// This can't be undone, so it comes last.
		if in.Body.DeleteLogins {
			if err := deleteLogins(ctx, v, inst.Name, transferredVolumes(v, inst)); err != nil {
				v.AuditRefusal(ctx, cmd)
				return nil, err
			}
		}
		return cmd, nil
	}

	inst, err := changeInstance(ctx, v, &in.InstanceTarget, prepare)
	if err != nil && image != nil {
		image.Discard(ctx, v, err) // the transfer failed, so the new owner must not keep the copy
	}
	return inst, err
}

// transferCommand builds the command that transfers an instance. It renders the template again with new random secrets,
// so that neither owner knows the other's.
func transferCommand(v *api.View, inst *model.Instance, to string) (_ *state.TransferInstance, err error) {
	oldSecrets := map[string]model.Secret{}
	for name, sealed := range inst.Secrets {
		oldSecrets[name], err = v.Service.Cluster.Open(sealed)
		if err != nil {
			return nil, err
		}
	}

	cmd := &state.TransferInstance{
		ID:          inst.ID,
		To:          to,
		Secrets:     map[string]model.SealedSecret{},
		ImageDigest: inst.Spec.ImageDigest,
	}

	template := v.Template(inst.Template.Name)
	if template == nil { // the template has been deleted
		template = &model.Template{}
	}
	template, err = openTemplate(v, template)
	if err != nil {
		return nil, err
	}

	var newSecrets map[string]model.Secret
	cmd.Variables, cmd.Env, newSecrets = template.RenderForNewOwner(inst, oldSecrets, rand.Text)
	cmd.Env = v.SealEnv(sealedenv.Owner{Workspace: inst.Workspace, User: to}, cmd.Env)

	for name, secret := range newSecrets {
		cmd.Secrets[name], err = v.Service.Cluster.Seal(secret)
		if err != nil {
			return nil, err
		}
	}
	return cmd, nil
}

type transferVolumeInput struct {
	VolumeTarget
	Body model.TransferOwnershipRequest
}

func transferVolumeOwnership(
	ctx context.Context, v *api.View, volume *model.Volume, in *transferVolumeInput,
) (*model.Volume, error) {
	// A retry with the same Idempotency-Key has nothing left to do.
	earlier, err := v.ReplayedResult(ctx)
	if err != nil {
		return nil, err
	}
	if earlier != nil {
		return describeVolume(v, volume.ID, "" /* workspaceRef */)
	}

	cmd := &state.TransferVolumeOwnership{
		ID:          volume.ID,
		To:          in.Body.To,
		ImageDigest: lastKnownRun(v, volume).Spec.ImageDigest,

		AllowSecrets: in.Body.AllowSecrets,
		DeleteLogins: in.Body.DeleteLogins,
	}

	if api.RequestOf(ctx).IsCheck() { // a check doesn't scan files or copy the image
		_, err := v.Propose(ctx, cmd)
		return nil, err
	}

	// Scanning for secrets can take minutes, so first find out whether the state would reject the command.
	if err := v.TryCommands(v.NewRequestCaller(), v.Now(), cmd); err != nil {
		return nil, err
	}
	if !in.Body.AllowSecrets {
		if err := checkVolumeForSecrets(ctx, v, volume, in.Body); err != nil {
			v.AuditRefusal(ctx, cmd)
			return nil, err
		}
	}
	if in.Body.DeleteLogins {
		if err := deleteLogins(ctx, v, "the volume for "+volume.Name, []*model.Volume{volume}); err != nil {
			v.AuditRefusal(ctx, cmd)
			return nil, err
		}
	}

	// Transfer the volume even if its image can't be transferred. The files are useful without the image, and this is
	// how users rescue them when an instance's transfer fails because of its image.
	var imageErr error
	owner := oci.Scope{Workspace: volume.Workspace, Owner: volume.Owner}
	image := images.NewTransfer(v, owner, cmd.ImageDigest, cmd.To) // nil if the new owner can already use it
	if image != nil {
		imageErr = storeImageOfVolume(ctx, v, volume, image, in.Body.AllowSecrets)
	}
	if imageErr != nil {
		cmd.ImageDigest = ""
	}

	if _, err := v.Propose(ctx, cmd); err != nil {
		if image != nil {
			image.Discard(ctx, v, err)
		}
		return nil, err
	}
	if imageErr != nil {
		notice := "the volume was transferred without its image: " + model.ErrorOf(imageErr).Brief()
		api.AddNotice(ctx, notice)
	}
	return describeVolume(v, volume.ID, "" /* workspaceRef */)
}

// storeImageOfVolume stores a volume's image for the new owner. Unless allowSecrets is set, it first checks the image
// for the previous owner's secrets.
func storeImageOfVolume(
	ctx context.Context, v *api.View, volume *model.Volume, image *images.Transfer, allowSecrets bool,
) error {
	if !allowSecrets {
		values, err := privateValuesOn(v, volume)
		if err != nil {
			return err
		}
		if err := image.CheckForSecrets(ctx, v, values); err != nil {
			return err
		}
	}
	return image.Store(ctx, v)
}
