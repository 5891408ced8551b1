package workload

import (
	"archive/tar"
	"context"
	"errors"
	"io"
	"os"
	"path/filepath"
	"slices"

	"github.com/spf13/cobra"

	"berth/api/client"
	"berth/cmd/berth/cli"
	"berth/cmd/berth/folder"
	"berth/runtime/archive"
)

// downloadOptions control how files downloaded from a container are stored on this machine.
type downloadOptions struct {
	// allFiles includes protected files, which are normally skipped because the user's tools act on them. An example is
	// .git. See folder.ProtectedPart.
	allFiles bool
	// isResult records the files as job results, so that later uploads skip them.
	isResult bool
	// source is the ID of the volume or job whose complete results are being downloaded. It's used to keep results from
	// different sources apart. It's empty when only some of the results are copied.
	source string
}

func addAllFilesFlag(c *cobra.Command, allFiles *bool) {
	c.Flags().BoolVar(allFiles, "all-files", false, "include .git, berth.yaml and other files that your tools act on")
}

// unpackHere calls download to get a tar archive, and unpacks it to dir/name on this machine.
func unpackHere(a *cli.App, dir, name string, o downloadOptions, download func(io.Writer) error) error {
	t := newTransfer(a)
	destination := filepath.Join(dir, name)

	options := archive.Options{Name: name, Skip: t.skip}
	if !o.allFiles {
		options.Exclude = t.excludeProtected
	}

	// When downloading results, back up any of the user's own files they replace, and move other results aside.
	if o.isResult {
		options.OnBackup = t.noteBackup
		options.Source = o.source
		options.OnSetAside = func(movedTo string) {
			t.progress.Clear()
			noteSetAside(a, filepath.Join(destination, movedTo))
		}
	}

	err := pipe(download, func(r io.Reader) (err error) {
		t.done, err = archive.Unpack(io.TeeReader(r, t), a.Env.Path(dir), options) // writing to t counts progress
		return err
	})
	return t.finish(err, destination)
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

	list := archive.OpenResultList(root, func(name, backup string) { a.PrintNote("%s", backupText(name, backup)) })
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

// maxProtectedNames caps how many skipped names are kept in memory, since the container controls how many there are.
const maxProtectedNames = 1000

// excludeProtected reports whether to skip an archive entry because it has a protected name, such as .git, or links to
// one. It records the skipped names for the summary that's printed after the copy.
func (t *transfer) excludeProtected(name string, entry *tar.Header) bool {
	skipped := folder.ProtectedPart(name, entry.Typeflag == tar.TypeDir)

	// A link could point at the user's own .git, and a program that writes through the link would then modify it.
	if skipped == "" && entry.Typeflag == tar.TypeSymlink {
		if folder.ProtectedPart(entry.Linkname, true /* isDir */) != "" {
			skipped = name
		}
	}
	if skipped == "" {
		return false
	}

	if len(t.protected) < maxProtectedNames && !slices.Contains(t.protected, skipped) {
		t.protected = append(t.protected, skipped)
	}
	return true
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
