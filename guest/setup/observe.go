package setup

import (
	"errors"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"berth/model/setupcache"
)

// timestampTick is longer than a tick of the kernel's coarse clock (at most 10 ms), which stamps files.
const timestampTick = 20 * time.Millisecond

// snapshot describes a directory before the setup. Like a setupcache.Tree, it omits directories without files.
type snapshot struct {
	dir     string
	entries map[string]entry // by path relative to dir
}

type entry struct {
	syscall.Stat_t
	version string // empty for a directory
}

// takeSnapshot hashes a directory's files and resets all access times, so that the next read updates them.
func takeSnapshot(dir string) (*snapshot, error) {
	versions := map[string]string{".": ""}
	err := filepath.Walk(dir, func(name string, info fs.FileInfo, err error) error {
		if err == nil && info.IsDir() && name != dir && isMountPoint(name) {
			return filepath.SkipDir
		} else if err != nil || !isFileOrLink(info) {
			return err
		}
		below := name[len(dir)+1:]
		for parent := path.Dir(below); parent != "."; parent = path.Dir(parent) {
			versions[parent] = ""
		}
		versions[below], err = versionOf(name)
		return err
	})
	if err != nil {
		return nil, err
	}
	s := &snapshot{dir, map[string]entry{}}
	for name, version := range versions {
		e := entry{version: version}
		if e.Stat_t, err = resetAccessTime(path.Join(dir, name)); err != nil {
			return nil, &fs.PathError{Op: "reset access time of", Path: name, Err: err}
		}
		s.entries[name] = e
	}
	return s, nil
}

// isMountPoint reports whether a directory is on another filesystem than its parent, as a share is.
func isMountPoint(dir string) bool {
	var own, parent syscall.Stat_t
	return syscall.Lstat(dir, &own) == nil && syscall.Lstat(path.Dir(dir), &parent) == nil && own.Dev != parent.Dev
}

func resetAccessTime(name string) (stat syscall.Stat_t, err error) {
	if err = unix.UtimesNanoAt(unix.AT_FDCWD, name, []unix.Timespec{{Sec: 1}, {Nsec: unix.UTIME_OMIT}}, unix.AT_SYMLINK_NOFOLLOW); err == nil {
		err = syscall.Lstat(name, &stat)
	}
	return stat, err
}

// checkRecording checks that opening a file, following a symlink and listing a directory are all visible under dir.
// Mount options such as noatime hide some of them.
func checkRecording(dir string) error {
	dir, err := os.MkdirTemp(dir, "")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)                                                               //nolint:errcheck // harmless if it stays
	_, _ = os.WriteFile(dir+"/file", []byte("x"), 0o600), os.Symlink("file", dir+"/link") // after any error, a read is missing below
	s, err := takeSnapshot(dir)
	if err != nil {
		return err
	}
	stop := s.watchOpens()
	if file, err := os.Open(dir + "/link"); err == nil { // #nosec G304 -- created above
		file.Close()
	}
	_, _ = os.ReadDir(dir)
	opened, err := stop()
	if used := s.usedInputs(opened); err == nil && len(used.Read)+len(used.Listed) != 3 {
		return errors.New("the filesystem doesn't record reads")
	}
	return err
}

// usedInputs returns what was opened, read or listed since the snapshot. Call it before reading anything else.
func (s *snapshot) usedInputs(opened map[string]bool) (used setupcache.Inputs) {
	for name, was := range s.entries {
		switch {
		case was.version == "" && s.wasUsed(name):
			used.Listed = append(used.Listed, name)
		case was.version == "":
		case opened[name], s.wasUsed(name), was.Size == 0 && s.wasUsed(path.Dir(name)): // tar doesn't open empty files
			used.Read = append(used.Read, name)
		}
	}
	return used
}

// wasUsed also checks a file's change time, which programs can't set. That catches hard links, renames and restored
// access times.
func (s *snapshot) wasUsed(name string) bool {
	var now syscall.Stat_t
	was, err := s.entries[name], syscall.Lstat(path.Join(s.dir, name), &now)
	return err != nil || now.Atim != was.Atim || now.Ino != was.Ino || was.version != "" && now.Ctim != was.Ctim
}

func (s *snapshot) tree() setupcache.Tree {
	tree := setupcache.Tree{}
	for name, e := range s.entries {
		if e.version != "" {
			tree[name] = func() string { return e.version }
		}
	}
	return tree
}

// newPaths returns the topmost paths that the setup created. An upload that has them needs another setup.
func (s *snapshot) newPaths(built *manifest) (names []string) {
	for _, out := range built.Outputs {
		name, inside := strings.CutPrefix(string(out.Path), s.dir+"/")
		if inside && !s.has(name) && s.has(path.Dir(name)) {
			names = append(names, name)
		}
	}
	return names
}

func (s *snapshot) has(name string) bool {
	_, ok := s.entries[name]
	return ok
}

// fileTest matches a shell test such as [ -f extras.txt ].
var fileTest = regexp.MustCompile(`(?:^|\s)-[defrsx]\s+["']?([^\s"'\];&|]+)`)

// filePattern matches a shell pattern with an extension, such as bin/*.sh.
var filePattern = regexp.MustCompile(`[\w./*-]*\*[\w./*-]*\.\w+`)

// mentionedPaths returns the paths and patterns whose existence a script may test without reading them.
func mentionedPaths(script string) (names []string) {
	for _, match := range fileTest.FindAllStringSubmatch(script, -1) {
		names = append(names, path.Clean(match[1]))
	}
	for _, pattern := range filePattern.FindAllString(script, -1) {
		// The script may have changed directories, so the pattern counts in all of them.
		names = append(names, "**/"+path.Base(pattern))
	}
	return slices.DeleteFunc(names, func(name string) bool { return !filepath.IsLocal(name) })
}
