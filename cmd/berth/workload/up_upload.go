package workload

import (
	"context"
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

// sendFiles uploads the directory for berth up. If the new instance gets the volume of the instance that it replaces
// (old), the volume may have the directory already, with changes that people have made there. An upload would overwrite
// these changes, so in this case sendFiles uploads only if --upload is on the command line, and otherwise syncs.
func (u *upFlags) sendFiles(ctx context.Context, a *cli.App, cl *client.Client, old *model.Instance) error {
	u.upload.synced = true
	if old != nil && u.upload.dir == "" && u.request.WorkDir != "" {
		return u.keepUpload(ctx, a, cl, old)
	}
	if old == nil || !u.upload.isFromFile() {
		return u.upload.send(ctx, a, cl, &u.request)
	}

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

	u.request.WorkDir = dirName
	u.request.Provenance = run.Spec.Provenance
	u.needsSync = true
	u.syncBeforeStart(ctx, a, cl, old)

	u.upload.origin = folder.LoadOrigin(a.Env, old.ID)
	if u.upload.origin != nil && len(u.upload.followedByFile) > 0 {
		// These were approved only for the new instance.
		u.upload.origin.Followed = append(u.upload.origin.Followed, u.upload.followedByFile...)
		u.needsSync = true
	}
	return nil
}

// findRunInDir returns the latest run that worked in an uploaded directory on an instance's volume, or nil.
func findRunInDir(ctx context.Context, cl *client.Client, inst *model.Instance, dirName string) (*model.Run, error) {
	runs, err := cli.ListAll(ctx, cl.Runs, client.ListOptions{Volume: inst.Volume})
	if err != nil {
		return nil, err
	}

	for i := range slices.Backward(runs) {
		r := &runs[i]
		hasRunOnVolume := r.Volume == inst.Volume && !r.Times.Running.IsZero()
		if hasRunOnVolume && path.Base(r.Spec.WorkDir) == path.Base(dirName) {
			return r, nil
		}
	}
	return nil, nil
}

// chooseKeptUpload lets an earlier --upload override berth.yaml, as it did when it was typed.
func (u *upFlags) chooseKeptUpload(a *cli.App, old *model.Instance) error {
	if old == nil || u.request.WorkDir == "" || !u.upload.isFromFile() {
		return nil
	}
	if name, err := u.upload.nameOnDisk(a.Env); err == nil && name == u.request.WorkDir {
		return nil
	}

	if u.hasSetup() { // it needs the files on this machine
		return u.missingUploadError(old)
	}
	u.upload.dir = ""
	return nil
}

// keepUpload gives the replacement of old the directory of an earlier --upload, which is normally on the volume.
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

// syncBeforeStart lets the instance's command start with the new code. If the volume is out of reach for now, the sync
// is left to syncAfterStart.
func (u *upFlags) syncBeforeStart(ctx context.Context, a *cli.App, cl *client.Client, inst *model.Instance) {
	u.needsSync = u.needsSync && u.syncFiles(ctx, a, cl, inst) != nil
}

func (u *upFlags) syncAfterStart(ctx context.Context, a *cli.App, cl *client.Client, inst *model.Instance) {
	if !u.needsSync {
		return
	}
	if err := u.syncFiles(ctx, a, cl, inst); err != nil {
		warnWithAdvice(a, fmt.Errorf("can't sync local files: %w", err))
	}
}

// syncFiles only warns about conflicts, because the instance is usable.
func (u *upFlags) syncFiles(ctx context.Context, a *cli.App, cl *client.Client, inst *model.Instance) error {
	// With --recreate, an instance can pass to another project, which must not sync the previous one's directory.
	if origin := folder.LoadOrigin(a.Env, inst.ID); origin != nil && u.upload.isFromFile() {
		if dir, _ := resolvePath(a.Env, u.upload.dir); dir != origin.Dir {
			return cli.Usagef("%s has the files from %s", inst.Name, origin.Dir).Advise("To sync another directory: `berth sync %s DIRECTORY`", inst.Name)
		}
	}
	done, err := u.upload.sync(ctx, a, cl, inst.ID, archive.KeepChanges)
	if conflicts := conflictError(inst.Name, done.Conflicts); conflicts != nil {
		warnWithAdvice(a, conflicts)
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
