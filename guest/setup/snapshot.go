package setup

import (
	"io/fs"
	"path"
	"path/filepath"
	"syscall"

	"golang.org/x/sys/unix"

	"berth/model/setupcache"
)

// snapshot records the state of a directory tree before the setup scripts run. Comparing the tree with it afterward
// shows which files the scripts read and which they changed. As in git, directories without any files are left out.
type snapshot struct {
	dir     string
	entries map[string]entry // keyed by path relative to dir; "." is dir itself
}

// entry is a file, symlink or directory in a snapshot.
type entry struct {
	syscall.Stat_t

	// version identifies the content of a file or symlink, as returned by versionOf. It's empty for a directory.
	version string
}

func (e entry) isDir() bool { return e.version == "" }

// takeSnapshot hashes the files under dir and records their metadata. It also resets all access times, so that any
// later read shows up as a new access time.
func takeSnapshot(dir string) (*snapshot, error) {
	versions, err := hashTree(dir)
	if err != nil {
		return nil, err
	}

	// Hashing reads the files and lists the directories, so the access times can only be reset afterward.
	s := &snapshot{dir: dir, entries: map[string]entry{}}
	for name, version := range versions {
		stat, err := resetAccessTime(path.Join(dir, name))
		if err != nil {
			return nil, &fs.PathError{Op: "reset access time of", Path: name, Err: err}
		}
		s.entries[name] = entry{Stat_t: stat, version: version}
	}
	return s, nil
}

// hashTree returns the version of every file and symlink under dir, keyed by relative path. The directories that
// contain them are included with an empty version. Other filesystems that are mounted under dir are skipped.
func hashTree(dir string) (map[string]string, error) {
	versions := map[string]string{".": ""}
	err := filepath.Walk(dir, func(name string, info fs.FileInfo, err error) error {
		if err != nil {
			return err
		}
		if info.IsDir() && name != dir && isMountPoint(name) {
			return filepath.SkipDir
		}
		if !isFileOrLink(info) {
			return nil
		}

		relative := name[len(dir)+1:]
		for parent := path.Dir(relative); parent != "."; parent = path.Dir(parent) {
			versions[parent] = ""
		}

		version, err := versionOf(name)
		if err != nil {
			return err
		}
		versions[relative] = version
		return nil
	})
	return versions, err
}

// resetAccessTime sets a file's access time far in the past, and returns its metadata after that change. With the usual
// relatime mount option, the kernel only records a read if the previous access time is old.
func resetAccessTime(name string) (syscall.Stat_t, error) {
	times := []unix.Timespec{
		{Sec: 1},                // set the access time to one second after the epoch
		{Nsec: unix.UTIME_OMIT}, // leave the modification time alone
	}
	if err := unix.UtimesNanoAt(unix.AT_FDCWD, name, times, unix.AT_SYMLINK_NOFOLLOW); err != nil {
		return syscall.Stat_t{}, err
	}

	var stat syscall.Stat_t
	err := syscall.Lstat(name, &stat)
	return stat, err
}

// has reports whether the snapshot contains the relative path name.
func (s *snapshot) has(name string) bool {
	_, ok := s.entries[name]
	return ok
}

// tree returns the snapshot's files and symlinks in the form that setupcache.Inputs.Digest takes.
func (s *snapshot) tree() setupcache.Tree {
	tree := setupcache.Tree{}
	for name, e := range s.entries {
		if e.isDir() {
			continue
		}

		stat := e.version
		if e.Mode&unix.S_IFMT == unix.S_IFREG {
			stat = setupcache.FileStat(e.Size, e.Mode&0o100 != 0)
		}
		tree[name] = setupcache.File{Version: func() string { return e.version }, Stat: func() string { return stat }}
	}
	return tree
}
