package workload

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"berth/api/client"
	"berth/cmd/berth/cli"
	"berth/internal/message"
	"berth/internal/words"
	"berth/model"
)

// With --recreate, berth up deletes the old instance and gives its volume to the new one. The checks, the confirmation,
// the setup (berth.yaml's install commands) and the upload all happen before the deletion, so the old instance is
// untouched if any of them fails.
//
// In this file:
//   - old is the instance to replace, or nil if there is none.
//   - u.file is berth.yaml, or nil if there is none.
//   - u.typed holds only what the command line set, and u.request is the complete request.
//   - "Kept" settings are those that carry over from old's earlier flags.
//   - A plan is the result of a dry run. With checkRegistry, the dry run also looks up the image.

// create creates the instance and waits until it's running. If old isn't nil, the new instance replaces it and takes
// over its volume.
func (u *upFlags) create(ctx context.Context, a *cli.App, cl *client.Client, old *model.Instance) error {
	if err := u.takeOver(ctx, cl, old); err != nil {
		return err
	}
	if err := u.checkKeptVariables(old); err != nil {
		return err
	}
	if err := u.chooseKeptUpload(a, old); err != nil {
		return err
	}

	if u.dryRun {
		planned, err := u.plan(ctx, a.Env, cl, old, true /* checkRegistry */)
		if err != nil {
			return err
		}
		return u.printPlan(ctx, a, cl, planned)
	}

	// Only a new instance with no berth.yaml and no upload can be created without any preparation.
	needsPreparation := u.file != nil || old != nil || u.upload.dir != ""
	if needsPreparation {
		planned, err := u.plan(ctx, a.Env, cl, old, false /* checkRegistry */)
		if err != nil {
			return err
		}
		if err := u.prepare(ctx, a, cl, old, planned); err != nil {
			return err
		}
	}

	if old != nil {
		if err := u.deleteOld(ctx, cl, old); err != nil {
			return err
		}
	}

	inst, err := u.createWithFreeName(ctx, a, cl)
	if old != nil && model.CodeOf(err) == model.CodeConcurrency {
		// The old instance's run counts against the limits until it has stopped.
		_, err = waitForAction(ctx, a, cl, old.ID, "deleted", cmp.Or(u.timeout, client.NoTimeout))
		if err == nil {
			inst, err = u.createWithFreeName(ctx, a, cl)
		}
	}
	if err != nil && old != nil && u.request.Volume != "" {
		// The old instance is gone, so tell the user how to get their files back.
		failure := message.Errorf("%w", err).Advise("Your files are safe in volume %s. Fix the problem, then run `%s`",
			u.request.Volume, u.upLine(u.typed.Name, "--volume", u.request.Volume))
		if kept := u.keptText(); kept != "" {
			return failure.Advise("Also repeat your earlier settings: %s", kept)
		}
		return failure
	}
	if err != nil {
		return err
	}

	saveOrigin(a, inst, u.upload.origin) // tells later syncs which local directory to use
	if !u.detach && !u.noStart {
		if err := u.awaitSetup(ctx, a, cl, inst); err != nil {
			return err
		}
	}
	return u.await(ctx, a, cl, inst)
}

// deleteOld deletes the instance to replace, provided that the request still takes over its volume. That needs
// checking because prepare can take minutes, during which an instance without a volume may have started and gotten
// one.
func (u *upFlags) deleteOld(ctx context.Context, cl *client.Client, old *model.Instance) error {
	// It's fine if someone has deleted the instance since the user confirmed. Its files are still on the volume.
	current, err := cl.Instances.Get(ctx, old.ID)
	if model.CodeOf(err) == model.CodeNotFound || (err == nil && current.Desired == model.DesiredDeleted) {
		return nil
	}
	if err != nil {
		return err
	}

	if volumeToKeep(ctx, cl, current) != u.request.Volume {
		return model.Errorf(model.CodeConflict, "can't recreate %s: its volume has changed in the meantime", old.Name).
			Advise("Run the same command again")
	}

	_, err = cl.DeleteInstance(ctx, old.ID)
	if model.CodeOf(err) == model.CodeNotFound {
		return nil
	}
	return err
}

// takeOver ties the request to berth.yaml's directory, if any. If old isn't nil, it also copies old's name and volume
// into the request.
func (u *upFlags) takeOver(ctx context.Context, cl *client.Client, old *model.Instance) error {
	if u.file != nil {
		f := &u.request.LocalFolder
		f.ID = u.file.folder.ID
		f.Name = u.name
		f.Path = u.file.folder.Name
	}

	if old == nil {
		return nil
	}

	// If the directory is the same, keep the name that it originally asked for, which findInstance looks up.
	if old.LocalFolder.ID == u.request.LocalFolder.ID {
		u.request.LocalFolder.Name = old.LocalFolder.Name
	}
	u.request.Name = old.Name
	u.request.Volume = volumeToKeep(ctx, cl, old)

	// With this policy, deleting the old instance would also delete its volume.
	if old.StoragePolicy == "delete" && !hasNeverHadFiles(old, u.request.Volume) {
		return cli.Usagef(`can't recreate %s: its storage policy is "delete", so its files would be lost`, old.Name).
			Advise("Save the files, then run `berth rm %s` and `%s`", old.Name, u.upLine(u.typed.Name))
	}
	return nil
}

// hasNeverHadFiles reports whether an instance can't have any files, because it has no volume and has never been able
// to start. volume is the result of volumeToKeep.
func hasNeverHadFiles(inst *model.Instance, volume string) bool {
	awaitsSetupImage := inst.SetupJob != ""
	return awaitsSetupImage && volume == ""
}

// prepare checks the plan, asks the user for confirmation, runs the setup and uploads the files.
func (u *upFlags) prepare(ctx context.Context, a *cli.App, cl *client.Client, old, planned *model.Instance) error {
	plan := planned.Plan

	// Refuse a request that no node could ever run, unless it's for a new instance that won't be started now.
	if err := refuseImpossible(planned); err != nil {
		if old != nil {
			return fmt.Errorf("%s left unchanged: %w", old.Name, err)
		}
		if !u.noStart {
			return u.explainRefusal(ctx, cl, u.request, err)
		}
	}

	// Nor give up an instance for one that can't get at its files.
	if old != nil && !u.noStart && plan.Placement.Reason == "waiting_for_volume" {
		return model.Errorf(model.CodeConflict, "%s left unchanged: %s", old.Name, plan.Placement.Message)
	}

	if _, err := u.keepVolumeSize(ctx, a, cl, u.request.Volume, plan.Changes); err != nil {
		return err
	}
	if err := u.checkKeptPorts(plan); err != nil {
		return err
	}

	u.noteKept(a)
	if u.file != nil || old != nil {
		a.PrintNote("%s: %s", u.request.Name, placementText(cli.NewNameResolver(ctx, cl), &plan.Placement))
		if err := u.confirm(ctx, a, cl, old, plan.Spec.Image); err != nil {
			return err
		}
	}

	if err := u.checkImageExists(ctx, a, cl, old); err != nil {
		return err
	}

	// If there are no files at stake, the setup can finish in the background.
	hasNothingToLose := old == nil || hasNeverHadFiles(old, u.request.Volume)
	if hasNothingToLose && u.hasSetup() {
		u.upload.synced = true // prepare the instance for later syncs
		return u.uploadWithSetup(ctx, a, cl, &plan.Spec)
	}

	// Otherwise wait for it, because the old instance must stay as it is unless the setup succeeds.
	if err := u.completeSetup(ctx, a, cl, &plan.Spec); err != nil {
		return err
	}
	return u.sendFiles(ctx, a, cl, old)
}

// checkImageExists looks up the image, so that a missing one is noticed before old is deleted or anything is uploaded.
// It skips the check for a new instance that has no berth.yaml.
func (u *upFlags) checkImageExists(ctx context.Context, a *cli.App, cl *client.Client, old *model.Instance) error {
	if old == nil && u.file == nil {
		return nil
	}

	_, err := u.plan(ctx, a.Env, cl, old, true /* checkRegistry */)
	if old == nil && model.CodeOf(err) == model.CodeExists {
		return nil // the new instance's name is taken, which createWithFreeName handles
	}
	return err
}

// confirm asks a single question that covers both creating the instance and giving the image access to the local files,
// variables and secrets that berth.yaml names.
func (u *upFlags) confirm(ctx context.Context, a *cli.App, cl *client.Client, old *model.Instance, image string) error {
	question := "Create %s?"
	var volumePermissions []permission // access to old's files that needs the user's approval
	if old != nil {
		question = "Recreate %s? Its files will be kept."
		volumePermissions = u.volumePermissions(ctx, cl, old, image)
		if u.upload.dir != "" && !u.upload.isFromFile() {
			question = "Recreate %s? Uploaded files will overwrite those with the same name."
		}
	}

	// obtainApproval only asks the question if there's new access to approve. Otherwise, ask it here.
	question = fmt.Sprintf(question, u.request.Name)
	answered, err := u.obtainApproval(ctx, a, cl, image, question, volumePermissions...)
	if err != nil || answered {
		return err
	}
	return a.ConfirmOnTerminal("%s", question)
}

// createWithFreeName creates the instance. If the name that pickFreeName chose has been taken since, it tries the next
// free name. If berth up in another terminal has just created this directory's instance, it returns that instance.
func (u *upFlags) createWithFreeName(ctx context.Context, a *cli.App, cl *client.Client) (*model.Instance, error) {
	if u.file == nil || u.request.Volume != "" {
		return cl.Instances.Create(ctx, u.request)
	}

	for attempt := 0; ; attempt++ {
		inst, err := u.findInstance(ctx, cl)
		if err != nil {
			return nil, err
		}
		if inst != nil {
			a.PrintNote("%s was just created for this directory by another command", inst.Name)
			return inst, nil
		}

		if attempt > 0 {
			if _, err := u.pickFreeName(ctx, a, cl); err != nil {
				return nil, err
			}
		}

		inst, err = cl.Instances.Create(ctx, u.request)
		nameTaken := model.CodeOf(err) == model.CodeExists
		canRename := u.typed.Name == "" && attempt < maxNameAttempts
		if !nameTaken || !canRename {
			return inst, err
		}
	}
}

// maxNameAttempts limits how many times createWithFreeName retries with another name.
const maxNameAttempts = 20

// volumeToKeep returns the ID of the volume that an instance's replacement takes over, with two exceptions:
//   - If the instance's volume has yet to be restored from a backup, it returns the ID of that backup.
//   - If the instance is starting and its node hasn't created the volume yet, it returns "", because such a volume is
//     deleted when the run ends.
func volumeToKeep(ctx context.Context, cl *client.Client, inst *model.Instance) string {
	if inst.FromBackup != "" {
		return inst.FromBackup
	}
	if inst.Status == model.StatusPending && inst.Volume != "" {
		if v, err := cl.Volumes.Get(ctx, inst.Volume); err == nil && !v.MayHaveData() {
			return ""
		}
	}
	return inst.Volume
}

// keepVolumeSize raises the requested storage to the current size of the instance's volume, which berth set may have
// enlarged. changes are the differences between the instance and the request. It returns the ones that remain.
func (u *upFlags) keepVolumeSize(
	ctx context.Context, a *cli.App, cl *client.Client, volume string, changes []model.Change,
) ([]model.Change, error) {
	storageIndex := slices.IndexFunc(changes, func(c model.Change) bool { return c.Flag == "storage" })
	if storageIndex < 0 || volume == "" {
		return changes, nil
	}

	// volume may hold the ID of a backup (see volumeToKeep). In that case, use the volume that was backed up.
	if backup, err := cl.Backups.Get(ctx, volume); err == nil {
		volume = backup.Subject.ID
	}

	v, err := cl.Volumes.Get(ctx, volume)
	if err != nil {
		return nil, err
	}

	wantedMiB, _ := changes[storageIndex].Wants.(float64) // encoding/json decodes numbers as float64
	if int64(wantedMiB) >= v.SizeMiB {
		return changes, nil
	}

	a.PrintNote("Keeping volume %s at %s because volumes can't shrink", v.Name, words.Size(v.SizeMiB))
	u.request.Resources.StorageMiB = &v.SizeMiB
	return slices.Delete(changes, storageIndex, storageIndex+1), nil
}
