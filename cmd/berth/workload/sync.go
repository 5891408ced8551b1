package workload

import (
	"archive/tar"
	"cmp"
	"context"
	"errors"
	"io"
	"path"
	"path/filepath"
	"slices"

	"github.com/spf13/cobra"

	"berth/api/client"
	"berth/cmd/berth/cli"
	"berth/cmd/berth/folder"
	"berth/cmd/berth/local"
	"berth/cmd/berth/output"
	"berth/internal/words"
	"berth/model"
	"berth/model/setupcache"
	"berth/runtime/archive"
)

// berth sync updates a directory that was uploaded to an instance. It relies on two records:
//
//   - The origin is stored on this machine. It names the local directory that was last sent to the instance.
//   - The sync base is stored in the instance. It lists the file versions that the instance last received, which shows
//     whether a file has since changed locally, in the instance, or both.

const syncHelp = `Send your local changes to the directory you uploaded to an instance. The instance can be
running or stopped. It isn't restarted, so notebook kernels keep running.

Files that were changed, created or deleted in the instance are left alone. If you also
changed one locally, it's reported as a conflict and the exit code is 5. A file that's
open for writing in the instance counts as changed.

NAME defaults to the current directory's instance. DIRECTORY defaults to the one you last
uploaded or synced to that instance from this machine.`

func syncCommand(a *cli.App) *cobra.Command {
	var typed uploadFlags
	force := false
	c := &cobra.Command{
		Use:   "sync [NAME] [DIRECTORY]",
		Short: "Send local code changes to an instance",
		Long:  syncHelp,
		Example: `  berth sync
  berth sync nb --force
  berth sync nb ~/train`,
		ValidArgsFunction: func(
			c *cobra.Command, args []string, toComplete string,
		) ([]cobra.Completion, cobra.ShellCompDirective) {
			if len(args) > 0 {
				return nil, cobra.ShellCompDirectiveFilterDirs
			}
			return a.Complete(cli.InstanceNames)(c, args, toComplete)
		},
		RunE: a.WithClient(func(c *cobra.Command, cl *client.Client, args []string) error {
			inst, err := findInstanceToSync(c.Context(), a.Env, cl, args)
			if err != nil {
				return err
			}

			if len(args) > 1 {
				typed.dir = args[1]
			}

			policy := archive.KeepChanges
			if force {
				policy = archive.Force
			}

			// Even a failed sync may have changed files that the setup depends on, so warn before returning err.
			done, err := typed.sync(c.Context(), a, cl, inst.ID, policy)
			noteStaleSetup(c.Context(), a, cl, inst, slices.Concat(done.Updated, done.Deleted))
			if servesOldCode(c.Context(), cl, inst, done) {
				noteOldCode(c.Context(), a, cl, inst)
			}
			if err != nil {
				return err
			}
			if len(done.Updated) == 0 && len(done.Deleted) == 0 && len(done.Conflicts) == 0 {
				a.PrintNote("No local changes to sync to %s", inst.Name)
			}

			ref := inst.Name
			if len(args) > 0 { // repeat the name as it was typed, since it may include the owner
				ref = args[0]
			}
			if force && len(done.Conflicts) > 0 {
				return model.Errorf(model.CodeConflict, "can't sync %s: blocked by other files created in %s",
					summarizeNames(done.Conflicts), ref).
					Advise("Move or delete them in `berth shell %s`, then sync again", ref)
			}
			return conflictError(ref, done.Conflicts)
		}),
	}

	c.Flags().BoolVar(&force, "force", false, "resolve conflicts by overwriting or deleting the instance's files")
	c.Flags().BoolVar(&typed.allowAnyName, "any-name", false,
		"accept a DIRECTORY with a different name, such as another clone")
	c.Flags().StringArrayVar(&typed.followed, "follow-links", nil,
		"also follow symlinks into this directory (repeatable)")
	cli.Must(c.MarkFlagDirname("follow-links"))
	return c
}

// findInstanceToSync returns the instance named in args, or else the one that belongs to the current directory.
func findInstanceToSync(ctx context.Context, env local.Env, cl *client.Client, args []string) (*model.Instance, error) {
	if len(args) > 0 {
		return cl.Instances.Get(ctx, args[0])
	}

	here, err := folder.Find(env, ".")
	if err != nil {
		return nil, err
	}

	own, err := ownInstances(ctx, cl)
	if err != nil {
		return nil, err
	}

	own = slices.DeleteFunc(own, func(inst model.Instance) bool { return !isInstanceOfFolder(env, &inst, here) })

	switch {
	case len(own) == 0:
		return nil, cli.Usagef("this directory has no instance").Advise("To choose one: `berth sync NAME DIRECTORY`")
	case len(own) > 1:
		names := output.Map(own, func(inst model.Instance) string { return inst.Name })
		return nil, cli.Usagef("this directory has several instances: %s", summarizeNames(names)).
			Advise("To choose one: `berth sync %s`", names[0])
	}
	return &own[0], nil
}

// isInstanceOfFolder reports whether inst was created from the directory here, or was uploaded from a directory that
// contains it.
func isInstanceOfFolder(env local.Env, inst *model.Instance, here *folder.Folder) bool {
	if inst.LocalFolder.ID == here.ID {
		return true
	}
	origin := folder.LoadOrigin(env, inst.ID)
	if origin == nil {
		return false
	}
	uploaded := &folder.Folder{Path: origin.Dir}
	return uploaded.Contains(here.Path)
}

// syncSource returns the settings for the directory to sync from. That's the directory given on the command line, or
// else the origin of the instance with the given ID. A directory that berth.yaml names is ignored. startDir is the
// path of the uploaded directory in the instance.
func (u *uploadFlags) syncSource(env local.Env, id, startDir string) uploadFlags {
	from := uploadFlags{followed: u.followed, name: path.Base(startDir), allowAnyName: u.allowAnyName}
	if !u.isFromFile() {
		from.dir = u.dir
	}

	origin := folder.LoadOrigin(env, id)
	if origin == nil {
		return from
	}
	from.dir = cmp.Or(from.dir, origin.Dir)
	from.followedByFile = origin.Followed

	// The origin is known to be the right directory, so it can have a different name than the one in the instance.
	if dir, _ := resolvePath(env, from.dir); dir == origin.Dir { // checkSync reports a path that doesn't resolve
		from.allowAnyName = true
	}
	return from
}

// sync sends local changes to an instance and prints them, except for conflicts. Unlike an upload that berth.yaml asks
// for, a sync doesn't need the user's approval: it only reads directories that were already uploaded to the instance or
// are named on the command line.
func (u *uploadFlags) sync(
	ctx context.Context, a *cli.App, cl *client.Client, id string, policy archive.Policy,
) (done archive.Outcome, err error) {
	inst, err := cl.Instances.Get(ctx, id) // an instance from a list lacks StartDir
	if err != nil {
		return done, err
	}

	from := u.syncSource(a.Env, id, inst.StartDir)
	if err := from.checkSync(ctx, a.Env, cl, inst); err != nil {
		return done, err
	}

	files, followed, err := from.selectFiles(a.Env)
	if err != nil {
		return done, err
	}
	defer files.Sources[0].Root.Close()

	slices.Sort(followed)
	saveOrigin(a, inst, &folder.Origin{Dir: files.Sources[0].Path, Followed: slices.Compact(followed)})

	t := newTransfer(a)
	done, err = t.sync(ctx, cl, inst, files, policy)
	t.printNotes()

	report := func(format string, names []string) {
		if len(names) > 0 {
			a.PrintNote(format, words.Count(len(names), "file"), inst.Name, summarizeNames(names))
		}
	}
	report("Synced %s to %s: %s", done.Updated)
	report("Deleted %s from %s: %s", done.Deleted)
	report("Kept %s created in %s: %s", done.Kept)

	if err == nil && t.fileIncomplete {
		err = errors.New("sync is incomplete: some local files are unreadable or changing")
	}
	return done, err
}

// checkSync returns an error if u.dir can't be synced to inst.
func (u *uploadFlags) checkSync(ctx context.Context, env local.Env, cl *client.Client, inst *model.Instance) error {
	var run *model.Run
	if inst.Run != "" {
		run, _ = cl.Runs.Get(ctx, inst.Run) // an old run may have been deleted
	}

	switch {
	case inst.Kind == model.KindJob:
		return cli.Usagef("can't sync to %s: a job keeps the code it was submitted with", inst.Name).
			Advise("Submit a new job instead")
	case run != nil && run.Spec.WorkDir == "":
		return cli.Usagef("%s has no uploaded directory", inst.Name).
			Advise("To copy files to it: `berth cp DIRECTORY %s:`", inst.Name)
	case run != nil && run.Spec.Upload != nil && !hasUnpackedUpload(run):
		return model.Errorf(model.CodeConflict, "%s hasn't started yet", inst.Name).
			Advise("Once it's running: `berth sync %s`", inst.Name)
	case u.dir == "":
		return cli.Usagef("can't tell which local directory was uploaded to %s", inst.Name).
			Advise("To specify it: `berth sync %s DIRECTORY`", inst.Name)
	}

	dir, err := resolvePath(env, u.dir)
	if err != nil {
		return err
	}

	// Syncing the wrong directory would delete the project's files.
	if !u.allowAnyName && filepath.Base(dir) != u.name {
		return cli.Usagef("can't sync %s: %s was created from a directory named %s", dir, inst.Name, u.name).
			Advise("If it's the same project: `berth sync %s %s --any-name`", inst.Name, cli.LocalQuote(dir))
	}
	return nil
}

// hasUnpackedUpload reports whether a run got far enough to put the uploaded files on its volume. That happens before
// its container is created, so it includes a service that crashed without ever becoming ready.
func hasUnpackedUpload(run *model.Run) bool {
	return !run.Times.Starting.IsZero() || !run.Times.Running.IsZero() || run.ExitCode != nil
}

// sync compares the local files with the versions that inst last received, and sends the differences.
func (t *transfer) sync(
	ctx context.Context, cl *client.Client, inst *model.Instance, files *folder.Selection, policy archive.Policy,
) (done archive.Outcome, err error) {
	// A missing or invalid base isn't an error. Everything is sent, and each file that differs is a conflict.
	baseBefore, err := readSyncBase(ctx, cl, inst)
	noBase := model.CodeOf(err) == model.CodeNotFound || model.CodeOf(err) == model.CodeInvalid
	if err != nil && !noBase {
		return done, err
	}

	// Hash the local files.
	var current archive.Manifest
	packAll := func(w io.Writer) error { return t.packCode(w, nil, files) }
	hash := func(r io.Reader) (err error) {
		current, err = archive.HashEntries(r)
		return err
	}
	if err := pipe(packAll, hash); err != nil {
		return done, err
	}

	// Excluded and unreadable files look as if they were deleted locally, but the instance must keep its copies.
	changes := archive.Diff(baseBefore, current, policy)
	changes.Deleted = slices.DeleteFunc(changes.Deleted, files.IsExcluded)
	if t.fileIncomplete { // some files were unreadable or changing, so delete nothing
		changes.Deleted = nil
	}

	t.noteResults(files)
	if len(changes.Changed) == 0 && len(changes.Deleted) == 0 {
		return done, nil
	}
	t.noteWarnings(files)

	// Send the changes. Writing to t updates the progress line.
	packChanges := func(w io.Writer) error { return t.packCode(io.MultiWriter(w, t), changes, files) }
	send := func(r io.Reader) error { return cl.CopyTo(ctx, inst.ID, path.Dir(inst.StartDir), r) }
	sendErr := pipe(packChanges, send)

	// The new base shows which changes the instance accepted. A sync that fails normally changes nothing, but the user
	// has to learn of it if it did.
	baseAfter, err := readSyncBase(ctx, cl, inst)
	if err != nil {
		return done, cmp.Or(sendErr, err)
	}
	done = changes.Outcome(baseBefore, baseAfter)
	if sendErr != nil {
		done.Conflicts = nil // these can't be told from the changes that the error prevented
	}
	return done, sendErr
}

// readSyncBase returns an instance's sync base: the manifest of the file versions that it last received.
func readSyncBase(ctx context.Context, cl *client.Client, inst *model.Instance) (base archive.Manifest, err error) {
	download := func(w io.Writer) error {
		return cl.CopyFrom(ctx, inst.ID, archive.BasePath(inst.StartDir), w)
	}
	decode := func(r io.Reader) error {
		// The manifest arrives as the only file in a tar archive.
		tr := tar.NewReader(r)
		_, err := tr.Next()
		if err != nil {
			return err
		}
		if base, err = archive.DecodeManifest(tr); err != nil {
			return err
		}
		_, err = io.Copy(io.Discard, r) // let the download finish
		return err
	}

	err = pipe(download, decode)
	return base, err
}

// conflictError reports the files that a sync skipped because of conflicts. It returns nil if there are none.
func conflictError(instance string, names []string) error {
	if len(names) == 0 {
		return nil
	}
	return model.Errorf(model.CodeConflict, "skipped %s changed both locally and in %s: %s",
		words.Count(len(names), "file"), instance, summarizeNames(names)).
		Advise("To keep the instance's version, download it with `berth cp %s:FILE FILE`. To discard it: `berth sync %s --force`",
			instance, instance)
}

// saveOrigin remembers which local directory to sync to inst from now on. origin may be nil.
func saveOrigin(a *cli.App, inst *model.Instance, origin *folder.Origin) {
	if origin == nil {
		return
	}
	if err := origin.Save(a.Env, inst.ID); err != nil {
		a.PrintNote("warning: can't remember which directory to sync to %s: %v", inst.Name, err)
	}
}

// noteStaleSetup warns if a sync changed files that the instance's setup (the install commands in berth.yaml) may
// depend on. It guesses from the file names, because an exact answer would need berth.yaml, which a sync doesn't read.
func noteStaleSetup(ctx context.Context, a *cli.App, cl *client.Client, inst *model.Instance, changed []string) {
	setupFiles := append(setupcache.ProjectFiles(), berthFileName)
	if !slices.ContainsFunc(setupFiles, func(name string) bool { return slices.Contains(changed, name) }) {
		return
	}

	if run, err := cl.Runs.Get(ctx, inst.Run); err == nil && setupcache.IsImage(run.Spec.Image) {
		a.PrintNote("The setup may be out of date. To update it and keep your files: berth up %s --recreate", inst.Name)
	}
}
