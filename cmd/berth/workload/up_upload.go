package workload

import (
	"context"
	"errors"
	"fmt"
	"path"
	"slices"

	"berth/api/client"
	"berth/cmd/berth/cli"
	"berth/cmd/berth/folder"
	"berth/internal/message"
	"berth/model"
	"berth/runtime/archive"
)

// berth up has two ways to get local files to an instance. An upload sends a whole directory along with the request
// for a new instance. A sync sends only the local changes to a directory that's already on the instance's volume, and
// leaves changes made in the instance alone. The origin records which local directory an instance's files came from.

// sendFiles gets the local directory to a new instance. old is the instance that's being replaced, or nil.
//
// It normally uploads the directory. But old's volume may already contain it, along with changes that people made
// there, which an upload would overwrite. So when replacing an instance, it matters what names the directory:
//   - --upload on this command line: upload it regardless.
//   - berth.yaml: sync it if it's already on the volume, and upload it otherwise.
//   - only the --upload that old was created with: reuse the copy on the volume.
func (u *upFlags) sendFiles(ctx context.Context, a *cli.App, cl *client.Client, old *model.Instance) error {
	u.upload.synced = true // prepare the instance for later syncs

	if old != nil {
		// With no directory to upload now, a WorkDir can only be left from an earlier --upload.
		if u.upload.dir == "" && u.request.WorkDir != "" {
			return u.keepUpload(ctx, a, cl, old)
		}
		if u.upload.isFromFile() {
			return u.syncOrUpload(ctx, a, cl, old)
		}
	}
	return u.upload.send(ctx, a, cl, &u.request)
}

// syncOrUpload syncs the directory that berth.yaml names if an earlier run has already put it on old's volume, and
// uploads it otherwise.
func (u *upFlags) syncOrUpload(ctx context.Context, a *cli.App, cl *client.Client, old *model.Instance) error {
	dirName, err := u.upload.nameOnDisk(a.Env)
	if err != nil {
		return err
	}
	run, err := findRunInDir(ctx, cl, old, dirName)
	if err != nil {
		return err
	}
	if run == nil {
		return u.upload.send(ctx, a, cl, &u.request)
	}

	// The directory is already on the volume, so sync it through the old instance.
	u.request.WorkDir = dirName
	u.request.Provenance = run.Spec.Provenance

	// The new instance gets the files that its own setup has built, so those of the old setup can be overwritten.
	err = u.syncFiles(ctx, a, cl, old, archive.BeforeSetup)
	u.needsSync = err != nil // if it failed, it's repeated for the new instance

	u.upload.origin = folder.LoadOrigin(a.Env, old.ID)
	// followedByFile is berth.yaml's follow-links: the directories that symlinks are followed into.
	if u.upload.origin != nil && len(u.upload.followedByFile) > 0 {
		// The user approved those only for the new instance, so the sync above didn't follow the links. Sync again once
		// the new instance exists.
		u.upload.origin.Followed = append(u.upload.origin.Followed, u.upload.followedByFile...)
		u.needsSync = true
	}
	return nil
}

// findRunInDir returns the latest run on an instance's volume whose working directory was the uploaded directory
// dirName, or nil if there is none.
func findRunInDir(ctx context.Context, cl *client.Client, inst *model.Instance, dirName string) (*model.Run, error) {
	runs, err := cli.ListAll(ctx, cl.Runs, client.ListOptions{Volume: inst.Volume})
	if err != nil {
		return nil, err
	}

	for i := range slices.Backward(runs) {
		r := &runs[i]
		hasRunOnVolume := r.Volume == inst.Volume && hasUnpackedUpload(r)
		if hasRunOnVolume && path.Base(r.Spec.WorkDir) == path.Base(dirName) {
			return r, nil
		}
	}
	return nil, nil
}

// chooseKeptUpload decides which directory to use if old was created with --upload and berth.yaml names a different
// one. The earlier flag wins, as it did when it was typed, so berth.yaml's directory isn't uploaded.
func (u *upFlags) chooseKeptUpload(a *cli.App, old *model.Instance) error {
	if old == nil || u.request.WorkDir == "" || !u.upload.isFromFile() {
		return nil
	}
	if name, err := u.upload.nameOnDisk(a.Env); err == nil && name == u.request.WorkDir {
		return nil
	}

	if u.hasSetup() { // berth.yaml's setup commands need a local copy of the files
		return u.missingUploadError(old)
	}
	u.upload.dir = "" // makes sendFiles reuse the earlier upload
	return nil
}

// keepUpload makes old's replacement reuse the directory from an earlier --upload, which is normally on the volume.
func (u *upFlags) keepUpload(ctx context.Context, a *cli.App, cl *client.Client, old *model.Instance) error {
	run, err := findRunInDir(ctx, cl, old, u.request.WorkDir)
	if err != nil {
		return err
	}
	if run == nil {
		return u.missingUploadError(old)
	}

	u.request.Provenance = run.Spec.Provenance
	u.upload.origin = folder.LoadOrigin(a.Env, old.ID)
	return nil
}

func (u *upFlags) missingUploadError(old *model.Instance) error {
	return cli.Usagef("can't recreate %s without its uploaded directory %s", old.Name, u.request.WorkDir).
		Advise("Add --upload DIRECTORY to upload it again")
}

// syncBeforeStart syncs early, so that the instance's command starts with the new code. If the volume can't be reached
// yet, it leaves the sync to syncAfterStart. It returns an error only if starting the instance wouldn't help.
func (u *upFlags) syncBeforeStart(ctx context.Context, a *cli.App, cl *client.Client, inst *model.Instance) error {
	if !u.needsSync {
		return nil
	}

	err := u.syncFiles(ctx, a, cl, inst, archive.KeepChanges)
	u.needsSync = err != nil
	if _, isUsage := errors.AsType[*cli.UsageError](err); isUsage {
		return err
	}
	return nil
}

// syncAfterStart syncs if that's still needed.
func (u *upFlags) syncAfterStart(ctx context.Context, a *cli.App, cl *client.Client, inst *model.Instance) error {
	if !u.needsSync {
		return nil
	}

	err := u.syncFiles(ctx, a, cl, inst, archive.KeepChanges)
	if err == nil {
		return nil
	}
	err = fmt.Errorf("can't sync local files: %w", err)

	// The user chose not to wait, and the instance has yet to unpack the files that it was created with.
	if inst.Status != model.StatusRunning && model.CodeOf(err) == model.CodeConflict {
		warnWithAdvice(a, err)
		return nil
	}
	return err
}

// syncFiles sends local changes to the instance. Conflicts are only a warning, because the instance is still usable.
func (u *upFlags) syncFiles(
	ctx context.Context, a *cli.App, cl *client.Client, inst *model.Instance, policy archive.Policy,
) error {
	// --recreate can hand an instance over to another project. That project's berth.yaml must not cause the previous
	// project's directory to be synced.
	origin := folder.LoadOrigin(a.Env, inst.ID)
	if origin != nil && u.upload.isFromFile() {
		if dir, _ := resolvePath(a.Env, u.upload.dir); dir != origin.Dir {
			return cli.Usagef("%s has the files from %s", inst.Name, origin.Dir).
				Advise("To sync another directory: `berth sync %s DIRECTORY`", inst.Name)
		}
	}

	done, err := u.upload.sync(ctx, a, cl, inst.ID, policy)
	if conflicts := conflictError(inst.Name, done.Conflicts); conflicts != nil {
		warnWithAdvice(a, conflicts)
	}
	if servesOldCode(ctx, cl, inst, done) {
		u.staleService = inst.ID
	}
	return err
}

func warnWithAdvice(a *cli.App, err error) {
	text := message.Of(err)
	a.PrintNote("warning: %s", text.Brief())
	for _, line := range text.AdviceLines() {
		a.PrintNote("%s", line)
	}
}
