package native

import (
	"cmp"
	"context"
	"crypto/rand"

	"berth/api"
	"berth/model"
	"berth/state"
)

type transferInstanceInput struct {
	InstanceTarget
	Body model.TransferOwnershipRequest
}

func registerOwnershipTransfer(r *api.Router) {
	api.AddObject(r, "POST /instances/{id}/transfer", "transfer-instance",
		"Transfer a stopped instance and its volume to another member. The response is the new owner's instance, with a new ID",
		transferInstance, api.Conditional)
	api.AddObject(r, "POST /volumes/{id}/transfer", "transfer-volume",
		"Transfer a detached volume to another member", api.WithTarget(transferVolumeOwnership), api.Conditional)
}

// transferInstance hands an instance over to another user. The template is rendered again with new random secrets, so that
// neither owner knows the secrets of the other.
func transferInstance(ctx context.Context, v *api.View, in *transferInstanceInput) (*model.Instance, error) {
	return changeInstance(ctx, v, &in.InstanceTarget, func(ctx context.Context, v *api.View, inst *model.Instance) (state.Command, error) {
		var err error
		secrets := map[string]model.Secret{}
		for name, sealed := range inst.Secrets {
			if secrets[name], err = v.Service.Cluster.Open(sealed); err != nil {
				return nil, err
			}
		}
		cmd := &state.TransferInstance{ID: inst.ID, To: in.Body.To, Secrets: map[string]model.SealedSecret{}}
		template := cmp.Or(v.Template(inst.Template.Name), &model.Template{}) // the template may be deleted
		cmd.Variables, cmd.Env, secrets = template.RenderForNewOwner(inst, secrets, rand.Text)
		for name, secret := range secrets {
			if cmd.Secrets[name], err = v.Service.Cluster.Seal(secret); err != nil {
				return nil, err
			}
		}
		if !in.Body.AllowSecrets {
			err = checkInstanceForSecrets(ctx, v, inst, *cmd)
		}
		return cmd, err
	})
}

type transferVolumeInput struct {
	VolumeTarget
	Body model.TransferOwnershipRequest
}

func transferVolumeOwnership(ctx context.Context, v *api.View, volume *model.Volume, in *transferVolumeInput) (*model.Volume, error) {
	cmd := &state.TransferVolumeOwnership{ID: volume.ID, To: in.Body.To}
	earlier, err := v.ReplayedResult(ctx)
	if err == nil && earlier == nil && !in.Body.AllowSecrets {
		err = checkVolumeForSecrets(ctx, v, volume, cmd)
	}
	if err != nil {
		return nil, err
	}
	if _, err := v.Propose(ctx, cmd); err != nil {
		return nil, err
	}
	return describeVolume(v, volume.ID, "")
}
