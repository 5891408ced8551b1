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
	// originKeyPrefix and a file's name are an entry that marks a result that was downloaded by itself, and so may not be
	// from the list's source.
	originKeyPrefix = "/origin/"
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
		movedTo, err = l.setAside(nil)
		if err != nil {
			return "", fmt.Errorf("move the earlier results: %w", err)
		}
	}

	l.files[sourceKey] = source
	l.isClaimed = true
	return movedTo, nil
}

// SetAsideFormer moves the results that were downloaded from the list's source, but that the source no longer has, to
// a new subdirectory. current holds the paths in a complete download. It returns the subdirectory's name, if any, and
// the former results that stay in place because the user edited them or had a file of that name.
func (l *ResultList) SetAsideFormer(current map[string]bool) (movedTo string, kept []string, err error) {
	former := map[string]bool{}
	for name, version := range l.files {
		fromSource := fs.ValidPath(name) && l.files[originKeyPrefix+name] == "" && !backupSuffix.MatchString(name)
		if !fromSource || current[name] || name == "." || version == nestedVersion {
			continue
		}

		info, err := l.root.Lstat(name)
		switch {
		case err != nil: // the user has deleted it
		case version == ResultVersion(info):
			former[name] = true
		default:
			kept = append(kept, name)
		}
	}
	slices.Sort(kept)

	if len(former) == 0 {
		return "", kept, nil
	}
	movedTo, err = l.setAside(former)
	return movedTo, kept, err
}

// SetAsideFormerNested is like SetAsideFormer for the subdirectories from AddNested, such as that of a deleted task.
func (l *ResultList) SetAsideFormerNested(current map[string]bool) (movedTo string, err error) {
	former := map[string]bool{}
	for name, version := range l.files {
		if version != nestedVersion || current[name] {
			continue
		}

		// Without a source, the subdirectory never had results, or they've been moved already.
		nested := LoadManifest(l.root, path.Join(name, ResultListName))
		if nested[sourceKey] != "" {
			former[name] = true
		}
	}
	if len(former) == 0 {
		return "", nil
	}
	return l.setAside(former)
}

// AddNested records that a subdirectory will hold results from the same source, with its own list.
func (l *ResultList) AddNested(name string) {
	l.files[name] = nestedVersion
	l.changed = true
}

// setAside moves the listed results to a new subdirectory and returns its name, or "" if there was nothing to move.
// If only isn't nil, it selects the entries to move.
func (l *ResultList) setAside(only map[string]bool) (string, error) {
	for n := 1; ; n++ {
		dir := fmt.Sprintf("previous.~%d~", n)
		err := l.root.Mkdir(dir, fs.ModePerm)
		if errors.Is(err, fs.ErrExist) {
			continue
		}
		if err != nil {
			return "", err
		}

		if err := moveResults(l.root, ".", dir, only); err != nil {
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
// it's interrupted, the remaining results are still listed, so the next download moves them. If only isn't nil,
// the entries that aren't in it are left as they are.
func moveResults(root *os.Root, from, to string, only map[string]bool) error {
	listed := LoadManifest(root, path.Join(from, ResultListName))
	moving := Manifest{}
	staying := Manifest{}
	for name, version := range listed {
		if only != nil && !only[name] {
			staying[name] = version
			continue
		}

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
		if err := moveResults(root, from, to, nil); err != nil {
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
