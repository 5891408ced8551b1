package archive

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path"
	"regexp"
	"slices"
)

// A result list (see ResultList) records the job results that were downloaded into a directory. It also names their
// source, such as the job's volume. A download from a different source first moves the earlier results to a
// subdirectory, so that the two sets don't mix.

const (
	// sourceKey is the result list entry that says where the results came from. It's an absolute path, so it can't
	// collide with a file's entry.
	sourceKey = "/source"
	// nestedVersion is what the list stores for a subdirectory that has its own list, such as the directory of one task
	// in a job array.
	nestedVersion = "results"
)

// backupSuffix matches the names that backUpFile chooses.
var backupSuffix = regexp.MustCompile(`\.~\d+~$`)

// Claim prepares the directory for the results of source, which is an ID without spaces. If the directory holds results
// from another source, Claim moves them to a new subdirectory and returns its name. The user's files stay in place.
func (l *ResultList) Claim(source string) (movedTo string, err error) {
	if earlier := l.files[sourceKey]; earlier != "" && earlier != source {
		movedTo, err = l.setAside()
		if err != nil {
			return "", fmt.Errorf("move the earlier results: %w", err)
		}
	}

	l.files[sourceKey] = source
	return movedTo, nil
}

// AddNested records that a subdirectory will hold results from the same source, with its own list.
func (l *ResultList) AddNested(name string) {
	l.files[name] = nestedVersion
	l.changed = true
}

// setAside moves the listed results to a new subdirectory and returns its name, or "" if there was nothing to move.
func (l *ResultList) setAside() (string, error) {
	for n := 1; ; n++ {
		dir := fmt.Sprintf("previous.~%d~", n)
		err := l.root.Mkdir(dir, fs.ModePerm)
		if errors.Is(err, fs.ErrExist) {
			continue
		}
		if err != nil {
			return "", err
		}

		if err := moveResults(l.root, ".", dir); err != nil {
			return "", err
		}
		l.files = LoadManifest(l.root, ResultListName)

		// Remove only succeeds if the directory is empty, which means that nothing was moved.
		if err := l.root.Remove(dir); err == nil {
			return "", nil
		}
		return dir, nil
	}
}

// moveResults moves the listed, unchanged results from one directory to another, and writes a list for them there. If
// it's interrupted, the remaining results are still listed, so the next download moves them.
func moveResults(root *os.Root, from, to string) error {
	listed := LoadManifest(root, path.Join(from, ResultListName))
	moving := Manifest{}
	staying := Manifest{}
	for name, version := range listed {
		info, err := root.Lstat(path.Join(from, name))
		switch {
		case err != nil || name == "." || !fs.ValidPath(name):
			// The file is gone, or the entry isn't a file.
		case backupSuffix.MatchString(name):
			// A backup holds the user's content. It stays listed, so that uploads keep skipping it.
			staying[name] = version
		case version == ResultVersion(info):
			// The result is unchanged since it was downloaded.
			moving[name] = version
		case version == nestedVersion && info.IsDir():
			// The subdirectory's own list decides which of its files move.
			moving[name] = version
		default:
			// The user edited the result, or it replaced one of the user's files. Their project may need it, so leave
			// it in place. Dropping it from the list makes the next download back it up before replacing it.
		}
	}

	if len(moving) > 0 {
		if err := root.MkdirAll(to, fs.ModePerm); err != nil {
			return err
		}
		if err := writeResultList(root, to, moving); err != nil {
			return err
		}
	}

	// Go in reverse order, so that a directory's contents are moved before the directory itself.
	names := slices.Sorted(maps.Keys(moving))
	for _, name := range slices.Backward(names) {
		if err := moveResult(root, path.Join(from, name), path.Join(to, name), moving[name]); err != nil {
			return err
		}
	}

	// Shrink the old list to the entries that stay, or delete it if there are none.
	if len(staying) > 0 {
		return writeResultList(root, from, staying)
	}
	if err := root.Remove(path.Join(from, ResultListName)); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

// moveResult moves one entry of a result list.
func moveResult(root *os.Root, from, to, version string) error {
	switch version {
	case nestedVersion:
		if err := moveResults(root, from, to); err != nil {
			return err
		}
	case dirVersion:
		if err := root.MkdirAll(to, fs.ModePerm); err != nil {
			return err
		}
	default:
		if err := root.MkdirAll(path.Dir(to), fs.ModePerm); err != nil {
			return err
		}
		return root.Rename(from, to)
	}

	// Remove the old directory. This fails if the user still has files in it, in which case it should stay.
	_ = root.Remove(from)
	return nil
}
