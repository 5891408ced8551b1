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

// A job's own output directory is a symlink to $BERTH_RESULTS, so its files are results from the moment they're written,
// even if the job is killed.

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

// replaceWithLink makes dir a symlink to results. Files in dir move there first, but only if dir is below own. Anywhere
// else, they could belong to a share.
func replaceWithLink(dir, results, own string) error {
	if results == "" {
		return errors.New("the job has no volume")
	}
	if target, _ := os.Readlink(dir); target == results {
		return nil
	}
	if err := os.MkdirAll(filepath.Dir(dir), 0o777); err != nil { // #nosec G301 -- the umask applies
		return err
	}
	switch info, err := os.Lstat(dir); {
	case err != nil:
	case info.Mode().IsRegular():
		return errors.New("not a directory")
	case info.IsDir() && isBelow(dir, own):
		if err := moveTree(dir, results); err != nil {
			return err
		}
	default: // an empty directory, or a link such as one to the scratch disk of the user's machine
		if err := os.Remove(dir); err != nil {
			return err
		}
	}
	return os.Symlink(results, dir)
}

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
		} else if !entry.Type().IsRegular() {
			return nil
		}
		return moveFile(name, target)
	})
	if err != nil {
		return err
	}
	return os.RemoveAll(from)
}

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
