package workload

import (
	"archive/tar"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"

	"berth/api/client"
	"berth/cmd/berth/cli"
	"berth/cmd/berth/folder"
	"berth/runtime/archive"
)

// downloadOptions control how files downloaded from a container are stored on this machine.
type downloadOptions struct {
	// allFiles keeps protected names, which are normally changed because the user's tools act on them. An example is
	// .git. See folder.SafePath.
	allFiles bool
	// isResult records the files as job results, so that later uploads skip them.
	isResult bool
	// source is the ID of the volume or job whose complete results are being downloaded. It's used to keep results from
	// different sources apart. It's empty when only some of the results are copied.
	source string
}

func addAllFilesFlag(c *cobra.Command, allFiles *bool) {
	c.Flags().BoolVar(allFiles, "all-files", false, "keep the names of .git, berth.yaml and other files that your tools act on")
}

// incompleteError is the error of a download that ran to its end, but lacks some files. Trying again won't help.
type incompleteError struct{ error }

func (e incompleteError) Unwrap() error { return e.error }

// unpackHere calls download to get a tar archive, and unpacks it to dir/name on this machine. It backs up the files
// that it replaces.
func unpackHere(a *cli.App, dir, name string, o downloadOptions, download func(io.Writer) error) error {
	t := newTransfer(a)
	destination := filepath.Join(dir, name)

	options := archive.Options{
		Name:     name,
		Skip:     t.skip,
		OnBackup: t.noteBackup,
		IsResult: o.isResult,
		Source:   o.source,
		OnSetAside: func(movedTo string) {
			t.progress.Clear()
			noteSetAside(a, filepath.Join(destination, movedTo))
		},
	}

	// Somebody who asks for all of a job's results has to learn if any are missing, even if it's just a link to a model.
	wantsAll := o.source != ""
	if wantsAll {
		options.Skip = func(entry *tar.Header, reason string) {
			t.skip(entry, reason)
			t.fileIncomplete = t.fileIncomplete || !isLinkToTool(entry)
		}
	}

	current := map[string]bool{} // the paths of all results, including those that are skipped
	options.Rename = func(name string, entry *tar.Header) string {
		if !o.allFiles {
			name = t.renameProtected(name, entry)
		}
		if wantsAll {
			current[name] = true
		}
		return name
	}

	unpacked := false
	err := pipe(download, func(r io.Reader) (err error) {
		t.done, err = archive.Unpack(io.TeeReader(r, t), a.Env.Path(dir), options) // writing to t counts progress
		unpacked = err == nil
		return err
	})
	if !unpacked {
		return t.finish(err, destination)
	}

	// The server reports missing files after it has sent the others.
	skipErr := t.finish(nil, destination)
	if err != nil {
		return incompleteError{err}
	}
	if wantsAll {
		if err := setAsideFormerResults(a, destination, o.source, current); err != nil {
			return err
		}
	}
	return skipErr
}

// setAsideFormerResults moves the files that an earlier download put in dir, and that are no longer results of source,
// so that nobody takes them for the new ones. current holds the paths of all of its results.
func setAsideFormerResults(a *cli.App, dir, source string, current map[string]bool) error {
	if _, err := os.Stat(a.Env.Path(filepath.Join(dir, archive.ResultListName))); err != nil {
		return nil //nolint:nilerr // without a list, there are no earlier results
	}

	return claimResultsDir(a, dir, source, func(list *archive.ResultList) error {
		movedTo, kept, err := list.SetAsideFormer(current)
		if err != nil {
			return fmt.Errorf("move the files that are no longer results: %w", err)
		}
		if movedTo != "" {
			noteFormerResults(a, filepath.Join(dir, movedTo))
		}
		if len(kept) > 0 {
			a.PrintNote("No longer results, but left in %s because you edited them or had files with those names: %s",
				dir, summarizeNames(kept))
		}
		return nil
	})
}

func noteFormerResults(a *cli.App, dir string) {
	a.PrintNote("Moved files that are no longer results to %s", dir)
}

// isLinkToTool reports whether an entry is a symlink to something that's never a result: a file in a cache, such as
// W&B's debug log, or the interpreter of a virtual environment.
func isLinkToTool(entry *tar.Header) bool {
	isInterpreter := strings.HasPrefix(path.Base(entry.Name), "python") && path.Base(path.Dir(entry.Name)) == "bin"
	return entry.Typeflag == tar.TypeSymlink && (isInterpreter || strings.Contains(entry.Linkname, "/.cache/"))
}

// claimResultsDir creates dir if needed, and marks it as holding the results of source, a volume or job ID. Results
// from another source are moved aside, so that the two sets don't mix. add is called with the directory's list of
// downloaded files, so that the caller can record what it puts there.
func claimResultsDir(a *cli.App, dir, source string, add func(*archive.ResultList) error) error {
	// #nosec G301 -- the umask applies
	if err := os.MkdirAll(a.Env.Path(dir), 0o777); err != nil {
		return err
	}
	root, err := os.OpenRoot(a.Env.Path(dir))
	if err != nil {
		return err
	}
	defer root.Close()

	list := archive.OpenResultList(root, a.NoteBackup)
	movedTo, err := list.Claim(source)
	if err != nil {
		return err
	}
	if movedTo != "" {
		noteSetAside(a, filepath.Join(dir, movedTo))
	}

	return errors.Join(add(list), list.Save())
}

func noteSetAside(a *cli.App, dir string) {
	a.PrintNote("Moved the previously downloaded results to %s", dir)
}

// maxProtectedNames caps how many changed names are kept in memory, since the container controls how many there are.
const maxProtectedNames = 1000

// renameProtected returns a path for an archive entry that has no protected name, such as .git, in it. It records the
// names that it changes, for the summary that's printed after the copy.
func (t *transfer) renameProtected(name string, entry *tar.Header) string {
	// A link could point at the user's own .git, and a program that writes through the link would then modify it.
	if entry.Typeflag == tar.TypeSymlink {
		entry.Linkname = folder.SafePath(entry.Linkname, path.Base(entry.Linkname) != "HEAD")
	}

	safe := folder.SafePath(name, entry.Typeflag == tar.TypeDir)
	inRenamedDir := !strings.HasPrefix(safe, strings.TrimSuffix(name, path.Base(name)))
	if safe != name && !inRenamedDir && len(t.protected) < maxProtectedNames {
		t.protected = append(t.protected, name)
	}
	return safe
}

// isOwnedByCaller reports whether the caller owns ref, which is an instance or a volume ID. It reports false if a
// lookup fails.
func isOwnedByCaller(ctx context.Context, cl *client.Client, ref string) bool {
	me, err := cl.Identity(ctx)
	if err != nil {
		return false
	}
	if volume := volumeWithID(ctx, cl, ref); volume != nil {
		return volume.Owner == me.User
	}

	inst, err := cl.Instances.Get(ctx, ref)
	return err == nil && inst.Owner == me.User
}
