package workload

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"github.com/spf13/cobra"
	"golang.org/x/sync/errgroup"

	"berth/api/client"
	"berth/cmd/berth/cli"
	"berth/cmd/berth/folder"
	"berth/cmd/berth/local"
	"berth/internal/chunked"
	"berth/internal/platform"
	"berth/internal/words"
	"berth/model"
	"berth/model/setupcache"
	"berth/runtime/archive"
)

// uploadFlags are the flags of commands that create instances from local files. The client first sends a compressed
// archive to the server, and the request for the instance then refers to that upload. The archive is split into chunks,
// so that chunks the server has from an earlier upload don't need to be sent again.
type uploadFlags struct {
	// dir is the local directory to upload, or empty if there is none.
	dir string

	// confinedTo is the directory of berth.yaml, which must contain dir. It is nil if dir was given on the command
	// line, where it can be any path.
	confinedTo *folder.Folder

	// Symlinks that point into these directories are replaced by copies of their targets.
	followed       []string // from the command line
	followedByFile []string // from berth.yaml, already validated by checkFollowed

	// name is the directory's name in the instance. If it's empty, the local name is used.
	name string

	// allowAnyName lets a sync use a local directory whose name differs from the one in the instance.
	allowAnyName bool

	// synced makes send prepare the instance for later syncs, which send only the files that have changed.
	synced bool

	// origin is set by send, and records where the upload came from.
	origin *folder.Origin

	// setup records the files that berth.yaml's setup commands built the image from. It is nil if the image didn't come
	// from a setup.
	setup *setupcache.Observation
}

func (u *uploadFlags) addFlags(c *cobra.Command) {
	c.Flags().StringVar(&u.dir, "upload", "", "upload this local directory and use it as the working directory")
	c.Flags().StringArrayVar(&u.followed, "follow-links", nil,
		"with --upload, follow symlinks into this directory, e.g. .dvc/cache (repeatable)")
	cli.Must(c.MarkFlagDirname("upload"))
	cli.Must(c.MarkFlagDirname("follow-links"))
}

// isFromFile reports whether the directory to upload comes from berth.yaml rather than the command line.
func (u *uploadFlags) isFromFile() bool { return u.dir != "" && u.confinedTo != nil }

// maxUploadAttempts limits how many times send tries an upload while files keep changing. A file such as a log may
// never stop changing.
const maxUploadAttempts = 3

// send uploads the directory, except for files that git or .berthignore ignores, and adds the upload to the request.
func (u *uploadFlags) send(ctx context.Context, a *cli.App, cl *client.Client, r *model.CreateInstanceRequest) error {
	if u.dir == "" {
		return nil
	}

	reuseChunks := true
	sent := int64(0)
	for attempt := 1; ; attempt++ {
		t := newTransfer(a)
		err := u.sendOnce(ctx, t, cl, r, reuseChunks)
		sent += t.sent
		t.progress.Clear()

		// If the chunks to reuse were deleted, or are on another server, start over and send everything.
		if reuseChunks && model.CodeOf(err) == model.CodeNotFound {
			reuseChunks = false
			continue
		}
		// Also start over if a file changed while it was being read.
		if err == nil && t.sawEdit && attempt < maxUploadAttempts {
			continue
		}

		t.printNotes()
		if err != nil {
			return err
		}
		a.PrintNote("Uploaded %s from %s (%s, %s sent)",
			words.Count(t.done.Files, "file"), u.dir, words.Bytes(t.done.Bytes), words.Bytes(sent))
		return nil
	}
}

// sendOnce makes one attempt at the upload. With reuseChunks, it skips data that the server already has. It always
// reads and hashes every file, so no timestamp or local cache can make an upload stale.
func (u *uploadFlags) sendOnce(
	ctx context.Context, t *transfer, cl *client.Client, r *model.CreateInstanceRequest, reuseChunks bool,
) error {
	source, err := u.open(t.a.Env)
	if err != nil {
		return err
	}
	defer source.Root.Close()

	// Ask the server which chunks it has while walking the directory.
	known := &model.UploadChunks{}
	var query errgroup.Group
	if reuseChunks {
		query.Go(func() (err error) {
			known, err = cl.UploadChunks(ctx, source.Name)
			return err
		})
	}

	files, followed, err := u.selectIn(t.a.Env, source)
	if err != nil {
		return err
	}

	// Record the git commit in r. The comparison with git runs in the background during the upload.
	finishProvenance := startProvenance(t.a, files, r)
	defer finishProvenance()
	defer t.progress.Clear()

	t.noteResults(files)
	t.noteWarnings(files)
	if err := query.Wait(); err != nil {
		return fmt.Errorf("--upload %s: %w", u.dir, err)
	}

	var sync *archive.Sync
	if u.synced {
		sync = &archive.Sync{Policy: archive.Initial}
	}

	pack := func(w io.Writer) error {
		compressed := chunked.NewWriter(io.MultiWriter(w, t), chunked.SeriesOf(source.Name), known.Chunks)
		packErr := t.packCode(compressed, sync, files)
		closeErr := compressed.Close()
		if packErr != nil {
			return packErr
		}
		return closeErr
	}
	upload := func(body io.Reader) (err error) {
		r.Upload, err = cl.Upload(ctx, body)
		return err
	}
	if err := pipe(pack, upload); err != nil {
		return fmt.Errorf("--upload %s: %w", u.dir, err)
	}

	// The uploaded files must match the ones that the image was built from.
	if u.setup != nil && u.setup.Inputs.Digest(files.Tree()) != u.setup.Digest {
		return model.Errorf(model.CodeConflict, "a file that the setup uses changed during the upload").
			Advise("Run the same command again")
	}

	r.WorkDir = source.Name
	u.origin = &folder.Origin{Dir: source.Path, Followed: followed}
	return nil
}

// selectFiles returns the files to upload and the resolved --follow-links directories. The caller must close
// files.Sources[0].Root.
func (u *uploadFlags) selectFiles(env local.Env) (files *folder.Selection, followed []string, err error) {
	source, err := u.open(env)
	if err != nil {
		return nil, nil, err
	}

	files, followed, err = u.selectIn(env, source)
	if err != nil {
		source.Root.Close()
		return nil, nil, err
	}
	return files, followed, nil
}

// selectIn is like selectFiles, for a directory that's already open.
func (u *uploadFlags) selectIn(
	env local.Env, source *archive.Source,
) (files *folder.Selection, followed []string, err error) {
	followed = slices.Clone(u.followedByFile)
	for _, dir := range u.followed {
		if dir, err = resolvePath(env, dir); err != nil {
			return nil, nil, cli.Usagef("--follow-links: %v", err)
		}
		followed = append(followed, dir)
	}

	files = folder.Select(env, *source, followed)
	if files.Err != nil {
		return nil, nil, fmt.Errorf("upload aborted: %w", files.Err)
	}
	return files, followed, nil
}

// checkFollowed resolves berth.yaml's follow-links directories, which must be inside root. It drops those that don't
// exist, because a fresh clone has no cache directory yet.
func checkFollowed(env local.Env, root *folder.Folder, dirs []string) (resolved []string, err error) {
	for _, dir := range dirs {
		dir, err = resolvePath(env, dir)
		if errors.Is(err, fs.ErrNotExist) {
			continue
		}
		if err != nil {
			return nil, err
		}

		if !root.Contains(dir) {
			return nil, cli.Usagef("%s can't follow links into %s, which is outside %s", berthFileName, dir, root.Path).
				Advise("To upload those files anyway, pass --follow-links DIRECTORY")
		}
		resolved = append(resolved, dir)
	}
	return resolved, nil
}

// resolvePath makes path absolute and resolves any symlinks in it.
func resolvePath(env local.Env, path string) (string, error) {
	path, err := env.Abs(path)
	if err != nil {
		return "", err
	}
	return platform.ResolveLinks(path)
}

// open opens the directory to upload, resolving any symlinks in its path. The caller must close the result's Root.
func (u *uploadFlags) open(env local.Env) (*archive.Source, error) {
	dir, err := resolvePath(env, u.dir)
	if err != nil {
		return nil, fmt.Errorf("--upload: %w", err)
	}
	if info, err := os.Stat(env.Path(dir)); err != nil || !info.IsDir() {
		return nil, cli.Usagef("can't upload %s: not a directory", u.dir)
	}
	if dir == filepath.Dir(dir) {
		return nil, cli.Usagef("can't upload the entire filesystem (%s)", u.dir)
	}

	var root *os.Root
	if u.confinedTo != nil {
		root, err = u.confinedTo.OpenDir(u.dir)
	} else {
		root, err = os.OpenRoot(env.Path(dir))
	}
	if errors.Is(err, folder.ErrOutside) {
		return nil, cli.Usagef("%s can only upload from its own directory: %v", berthFileName, err).
			Advise("To upload another directory, pass --upload DIRECTORY")
	}
	if err != nil {
		return nil, fmt.Errorf("--upload: %w", err)
	}
	return &archive.Source{Path: dir, Name: cmp.Or(u.name, filepath.Base(dir)), Root: root}, nil
}

// nameOnDisk returns the name that the directory will have on the instance's volume.
func (u *uploadFlags) nameOnDisk(env local.Env) (string, error) {
	source, err := u.open(env)
	if err != nil {
		return "", err
	}
	return source.Name, source.Root.Close()
}
