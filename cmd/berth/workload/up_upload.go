package workload

import (
	"context"
	"path"
	"path/filepath"
	"slices"

	"berth/api/client"
	"berth/cmd/berth/cli"
	"berth/cmd/berth/folder"
	"berth/model"
	"berth/runtime/archive"
)

// sendFiles uploads the directory for berth up. If the new instance gets the volume of the instance that it replaces
// (old), the volume may have the directory already, with changes that people have made there. An upload would overwrite
// these changes, so in this case sendFiles uploads only if --upload is on the command line.
func (u *upFlags) sendFiles(ctx context.Context, a *cli.App, cl *client.Client, old *model.Instance) error {
	if old == nil || !u.upload.isFromFile() {
		return u.upload.send(ctx, a, cl, &u.request)
	}
	dirName, err := u.upload.nameOnDisk(a.Env)
	if err != nil {
		return err
	}
	runs, err := cli.ListAll(ctx, cl.Runs, client.ListOptions{Volume: old.Volume})
	if err != nil {
		return err
	}
	for i := range slices.Backward(runs) {
		r := &runs[i]
		hasRunOnVolume := r.Volume == old.Volume && !r.Times.Running.IsZero()
		if hasRunOnVolume && path.Base(r.Spec.WorkDir) == dirName {
			u.request.WorkDir, u.request.Provenance = dirName, r.Spec.Provenance
			a.PrintNote("Keeping the existing %s in %s", r.Spec.WorkDir, old.Name)
			a.PrintNote("To overwrite it with your local files: %s", u.upLine(u.typed.Name, "--recreate", "--upload", u.upload.dir))
			return nil
		}
	}
	return u.upload.send(ctx, a, cl, &u.request)
}

// noteChangedFiles says which files have changed on this machine since their upload to an instance. berth up records the
// hashes of each upload on this machine, and never uploads again by itself.
func (u *upFlags) noteChangedFiles(a *cli.App, inst *model.Instance) {
	if u.file == nil {
		return
	}
	last := u.file.folder.LastUpload(uploadKey(inst))
	// git pull can replace a directory by a link to ~/.ssh, and the suggested command would follow this link.
	isReplaced := func(dir string) bool {
		resolved, err := resolvePath(a.Env, dir)
		return err != nil || resolved != dir
	}
	if last == nil || isReplaced(last.Dir) {
		return
	}
	last.Followed = slices.DeleteFunc(last.Followed, isReplaced)
	changed := folder.Select(a.Env, archive.Source{Path: last.Dir, Name: filepath.Base(last.Dir)}, last.Followed).ChangesSince(last.Files)
	if len(changed) == 0 {
		return
	}
	flags := []string{"--recreate", "--upload", last.Dir}
	for _, dir := range without(last.Followed, u.upload.followedByFile) {
		flags = append(flags, "--follow-links", dir)
	}
	a.PrintNote("Local files changed since the last upload to %s: %s", inst.Name, summarizeNames(changed))
	a.PrintNote("To recreate the instance and upload them again: %s", u.upLine(u.typed.Name, flags...))
}

// uploadKey names an instance among the instances of a folder. The key stays when --recreate replaces the instance.
func uploadKey(inst *model.Instance) string { return inst.Workspace + "/" + inst.Name }
