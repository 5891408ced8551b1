package pid1

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	goruntime "runtime"
	"strings"

	spec "berth/model/process"
)

// berth collects a job's results from the directory $BERTH_RESULTS. If the job writes to an output directory of its own
// instead, init replaces that directory with a symlink to $BERTH_RESULTS. That way, its files are results from the
// moment they're written, even if the job is killed.

// linkResults links the job's output directory, if it has one. It prints any error and reports whether it succeeded.
func linkResults() bool {
	dir := os.Getenv(spec.ResultsDirVariable)
	if dir == "" {
		return true
	}

	done := make(chan error)
	go func() {
		goruntime.LockOSThread() // the thread loses its capabilities, so it must end with the goroutine
		if err := DropCapabilities(); err != nil {
			done <- err
			return
		}
		done <- replaceWithLink(dir, os.Getenv("BERTH_RESULTS"), os.Getenv("BERTH_START_DIR"))
	}()

	err := <-done
	if err != nil {
		fmt.Fprintf(os.Stderr, "berth: can't keep %s as the job's results: %v\nChoose another directory, or write to $BERTH_RESULTS\n", dir, err)
	}
	return err == nil
}

// replaceWithLink makes dir a symlink to results. If dir already has files, they're moved to results first, but only if
// dir is below startDir, the directory that the job starts in. Anywhere else, the files could belong to a shared mount.
func replaceWithLink(dir, results, startDir string) error {
	if results == "" {
		return errors.New("the job has no volume")
	}
	if target, _ := os.Readlink(dir); target == results {
		return nil // already linked
	}
	if err := os.MkdirAll(filepath.Dir(dir), 0o777); err != nil { // #nosec G301 -- the umask applies
		return err
	}

	// Clear the way for the link.
	switch info, err := os.Lstat(dir); {
	case err != nil:
		// Most likely dir doesn't exist. Symlink reports any other problem.
	case info.Mode().IsRegular():
		return errors.New("not a directory")
	case info.IsDir() && isBelow(dir, startDir):
		if err := moveTree(dir, results); err != nil {
			return err
		}
	default:
		// Remove an empty directory or a symlink, such as one to a scratch disk on the user's own machine. This fails
		// for a directory that has files in it.
		if err := os.Remove(dir); err != nil {
			return err
		}
	}
	return os.Symlink(results, dir)
}

// isBelow reports whether dir is inside parent, after resolving symlinks. It returns false if either can't be resolved.
func isBelow(dir, parent string) bool {
	absolute, err := filepath.Abs(dir)
	resolved, dirErr := filepath.EvalSymlinks(absolute)
	parent, parentErr := filepath.EvalSymlinks(parent)
	return errors.Join(err, dirErr, parentErr) == nil && strings.HasPrefix(resolved, parent+"/")
}

// moveTree moves files to another mount one at a time, so that it needs little free space.
func moveTree(from, to string) error {
	err := filepath.WalkDir(from, func(name string, entry fs.DirEntry, err error) error {
		target := filepath.Join(to, strings.TrimPrefix(name, from))
		switch {
		case err != nil:
			return err
		case entry.IsDir():
			return os.MkdirAll(target, 0o777) // #nosec G301 -- the umask applies
		}

		_ = os.Remove(target) // usually doesn't exist
		if link, err := os.Readlink(name); err == nil {
			return os.Symlink(link, target)
		}
		if !entry.Type().IsRegular() {
			return nil // skip special files, such as sockets
		}
		return moveFile(name, target)
	})
	if err != nil {
		return err
	}
	return os.RemoveAll(from)
}

// moveFile copies a regular file with its permissions and modification time, and then removes the original.
func moveFile(from, to string) error {
	source, err := os.Open(from) // #nosec G304 -- the user's file in the user's container
	if err != nil {
		return err
	}
	defer source.Close()

	info, err := source.Stat()
	if err != nil {
		return err
	}

	target, err := os.OpenFile(to, os.O_WRONLY|os.O_CREATE|os.O_EXCL, info.Mode().Perm()) // #nosec G304 -- as above
	if err != nil {
		return err
	}
	_, err = io.Copy(target, source)
	if err = errors.Join(err, target.Close(), os.Chtimes(to, info.ModTime(), info.ModTime())); err != nil {
		return err
	}

	return os.Remove(from)
}
