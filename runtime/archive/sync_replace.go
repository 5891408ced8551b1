package archive

import (
	"cmp"
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"strings"
)

// Linux has no conditional rename, so a sync takes a file out of its place, checks it again, and puts it back if it
// was touched. See DESIGN.md.

// maxReplacedBytes is the size of the largest file that's kept until the next sync.
const maxReplacedBytes = 16 << 20

// replace moves staged to name if that still has the version current. Either way, it disposes of staged.
func (s *syncer) replace(staged, name, current, version string) (done bool, err error) {
	root := s.u.root
	s.u.closeDir()
	s.u.checked = ""
	if current == "" || current == dirVersion || version == dirVersion {
		if current != "" && !s.discard(name, current) {
			return false, s.remove(staged)
		}
		if err = renameIfFree(root, staged, name); err == nil {
			return true, nil
		}
	} else if err = exchange(root, staged, name); err == nil {
		if done = s.mayDrop(staged, current); !done && (exchange(root, staged, name) != nil || !s.isUntouched(staged, version)) {
			return false, s.rescue(staged, name)
		}
		if done {
			version = current
		}
		s.retire(staged, name, version)
		return done, nil
	}

	if errors.Is(err, fs.ErrExist) || errors.Is(err, fs.ErrNotExist) { // created or deleted just now
		err = nil
	}
	return false, cmp.Or(err, s.remove(staged))
}

// discard deletes an empty directory, or a file that still has the version current.
func (s *syncer) discard(name, current string) bool {
	if current == dirVersion {
		return s.remove(name) == nil
	}

	aside := conflictName(name)
	if s.u.root.Rename(name, aside) != nil {
		return false
	}
	if !s.mayDrop(aside, current) {
		_ = renameIfFree(s.u.root, aside, name) // if the name was taken again, both files stay
		return false
	}

	s.retire(aside, name, current)
	return true
}

func (s *syncer) mayDrop(file, version string) bool {
	return s.policy == Force || s.isUntouched(file, version)
}

func (s *syncer) isUntouched(file, version string) bool {
	return !hasWriter(s.u.root, file) && s.versionOf(file) == version && !hasWriter(s.u.root, file)
}

// conflictName shortens long names so that the result is valid.
func conflictName(name string) string {
	return path.Join(path.Dir(name), fmt.Sprintf("%.40s.berth-conflict-%.8s", path.Base(name), rand.Text()))
}

func (s *syncer) rescue(file, name string) error { return s.u.root.Rename(file, conflictName(name)) }

func (s *syncer) replacedDir() string { return s.basePath + ".replaced" }

// retire keeps a file that was at name until the next sync, for the sake of writers that hasWriter can't see.
func (s *syncer) retire(file, name, version string) {
	root := s.u.root
	kept := path.Join(s.replacedDir(), fmt.Sprintf("%s %.8s %.40s", version, rand.Text(), path.Base(name)))
	info, err := root.Lstat(file)
	if err != nil || s.policy == Force || info.Size() > maxReplacedBytes || root.MkdirAll(s.replacedDir(), fs.ModePerm) != nil || root.Rename(file, kept) != nil {
		_ = s.remove(file) // a leftover is harmless
	}
}

// sweepReplaced deletes the files that the previous sync retired, and moves any that were written since into dir.
// After an error, the next sync tries again.
func (s *syncer) sweepReplaced(dir string) {
	entries, _ := fs.ReadDir(s.u.root.FS(), s.replacedDir())
	for _, e := range entries {
		file := path.Join(s.replacedDir(), e.Name())
		parts := strings.SplitN(e.Name(), " ", 3)
		if s.isUntouched(file, parts[0]) {
			_ = s.remove(file)
		} else {
			_ = s.rescue(file, path.Join(dir, parts[len(parts)-1]))
		}
	}
}

// exchangeInSteps and renameAfterCheck are for filesystems without atomic equivalents. Volumes have them.
func exchangeInSteps(root *os.Root, a, b string) error {
	aside := conflictName(b)
	if err := root.Rename(b, aside); err != nil {
		return err
	}
	if err := renameAfterCheck(root, a, b); err != nil {
		return err
	}
	return root.Rename(aside, a)
}

func renameAfterCheck(root *os.Root, from, to string) error {
	if _, err := root.Lstat(to); err == nil {
		return fs.ErrExist
	}
	return root.Rename(from, to)
}
