package workload

import (
	"context"
	"fmt"
	"slices"

	"berth/api/client"
	"berth/cmd/berth/cli"
	"berth/internal/words"
	"berth/model"
)

// berth up creates the instance of a local folder from berth.yaml. With --recreate, it deletes the old instance and gives
// its volume to the new one. Checks, the user's confirmation and the upload come before the deletion, so that their
// failure leaves the old instance as it is.

// create shows the price and the placement, asks on a terminal, creates the instance and waits until it runs. If old
// isn't nil, the new instance replaces old and gets its volume.
func (u *upFlags) create(ctx context.Context, a *cli.App, cl *client.Client, old *model.Instance) error {
	u.upload.isNameChecked, u.upload.isRecorded = true, true
	u.request.LocalFolder = model.LocalFolder{ID: u.folder.ID, Name: u.name, Path: u.folder.Name}
	if old != nil {
		if old.LocalFolder.ID == u.folder.ID {
			u.request.LocalFolder.Name = old.LocalFolder.Name
		}
		u.request.Name, u.request.Volume = old.Name, volumeToKeep(ctx, cl, old)
		if old.StoragePolicy == "delete" {
			return cli.Usagef(
				"%s can't be replaced: its storage policy is delete, so its files would be lost. Save them, then run berth rm %s and %s",
				old.Name, old.Name, u.upLine(u.typed.Name))
		}
	}
	plan, err := u.plan(ctx, cl, u.request.Name)
	if err != nil {
		return err
	}
	if old != nil && plan.Placement.Impossible { // the old instance must not be deleted for an instance that is then refused
		return model.Errorf(model.CodeConflict, "%s stays as it is: %s", old.Name, plan.Placement.Message)
	}
	if _, err := u.keepVolumeSize(ctx, a, cl, u.request.Volume, plan.Changes); err != nil {
		return err
	}
	a.PrintNote("%s: %s", u.request.Name, placementText(cli.NewNameResolver(ctx, cl), &plan.Placement))
	if err := u.confirm(ctx, a, cl, old, plan.Spec.Image); err != nil {
		return err
	}
	if err := u.sendFiles(ctx, a, cl, old); err != nil {
		return err
	}
	if old != nil {
		// Somebody may have deleted the instance since the user has confirmed. Its files are still in the volume.
		if _, err := cl.DeleteInstance(ctx, old.ID); err != nil && model.CodeOf(err) != model.CodeNotFound {
			return err
		}
	}
	inst, err := u.createWithFreeName(ctx, a, cl)
	if err != nil && old != nil && u.request.Volume != "" {
		return fmt.Errorf("%w. The files of %s are kept in the volume %s: when the cause is removed, %s uses them",
			err, u.request.Name, u.request.Volume, u.upLine(u.typed.Name, "--volume", u.request.Volume))
	}
	if err != nil {
		return err
	}
	// For a new instance without an upload, saving nil erases the record of an earlier instance with the same name.
	if u.upload.sent != nil || old == nil {
		if err := u.folder.SaveUpload(uploadKey(inst), u.upload.sent); err != nil {
			a.PrintNote("%v", err)
		}
	}
	return u.start(ctx, a, cl, inst, nil)
}

// confirm asks one question for two things: whether to create the instance, and whether the image may get the local
// files, variables and secrets that berth.yaml names.
func (u *upFlags) confirm(ctx context.Context, a *cli.App, cl *client.Client, old *model.Instance, image string) error {
	question := "Create %s?"
	var others []grant
	if old != nil {
		question = "Replace the container of %s? Its files stay."
		others = grantsOfDisk(ctx, cl, old, image)
		if u.upload.dir != "" && !u.upload.isFromUpFile() {
			question = "Replace the container of %s, and its files by those of the uploaded directory? Files with other names stay."
		}
	}
	question = fmt.Sprintf(question, u.request.Name)
	isAnswered, err := u.obtainGrants(ctx, a, cl, image, question, others...)
	if err != nil || isAnswered {
		return err
	}
	return a.ConfirmOnTerminal("%s", question)
}

// createWithFreeName creates the instance. Somebody may have taken the name since pickFreeName chose it, for example when many
// students start from the same repository; createWithFreeName then takes the next free name. If berth up in another terminal
// has created the instance of the folder, createWithFreeName returns this instance.
func (u *upFlags) createWithFreeName(ctx context.Context, a *cli.App, cl *client.Client) (inst *model.Instance, err error) {
	for attempt := range maxNameAttempts {
		var own []model.Instance
		if own, err = ownInstances(ctx, cl); err != nil {
			return nil, err
		}
		if inst := u.findInstance(own); inst != nil && u.request.Volume == "" {
			a.PrintNote("Another berth up has created %s for this directory meanwhile", inst.Name)
			return inst, nil
		}
		if attempt > 0 {
			if _, err := u.pickFreeName(ctx, a, cl, own); err != nil {
				return nil, err
			}
		}
		inst, err = cl.Instances.Create(ctx, u.request)
		isNameFixed := u.request.Volume != "" || u.typed.Name != ""
		if model.CodeOf(err) != model.CodeExists || isNameFixed {
			return inst, err
		}
	}
	return inst, err
}

// maxNameAttempts limits the attempts to create an instance under a free name.
const maxNameAttempts = 20

// volumeToKeep returns the id of the volume that the replacement of an instance takes over. The result is empty if the
// instance is starting and its node hasn't created the volume: such a volume is deleted when the run ends. After a
// restore, the result is the id of the copy.
func volumeToKeep(ctx context.Context, cl *client.Client, inst *model.Instance) string {
	if inst.FromCopy != "" {
		return inst.FromCopy
	}
	if inst.Status == model.StatusPending && inst.Volume != "" {
		if v, err := cl.Volumes.Get(ctx, inst.Volume); err == nil && !v.MayHaveData() {
			return ""
		}
	}
	return inst.Volume
}

// keepVolumeSize raises the storage of the request to the size of an instance's volume, which berth instance set may have
// enlarged. changes are the differences between the instance and the request; the result has the differences that remain.
func (u *upFlags) keepVolumeSize(ctx context.Context, a *cli.App, cl *client.Client, volume string, changes []model.Change) ([]model.Change, error) {
	at := slices.IndexFunc(changes, func(c model.Change) bool { return c.Flag == "storage" })
	if at < 0 || volume == "" {
		return changes, nil
	}
	if c, err := cl.Copies.Get(ctx, volume); err == nil {
		volume = c.Volume
	}
	v, err := cl.Volumes.Get(ctx, volume)
	if err != nil {
		return nil, err
	}
	if wanted, _ := changes[at].Wants.(float64); int64(wanted) >= v.SizeMiB { // encoding/json decodes numbers as float64
		return changes, nil
	}
	a.PrintNote("The disk of %s keeps its size of %s, because a disk can't shrink", v.Name, words.Size(v.SizeMiB))
	u.request.Resources.StorageMiB = &v.SizeMiB
	return slices.Delete(changes, at, at+1), nil
}
