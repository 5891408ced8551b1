package torch

import (
	"debug/elf"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
)

// libraryDirs are the directories in which the dynamic linker looks for a library.
var libraryDirs = []string{"lib/x86_64-linux-gnu", "usr/lib/x86_64-linux-gnu", "usr/lib"}

// unusedDirs names the directories of tests and C headers, which the image leaves out.
var unusedDirs = []string{"test", "tests", "include"}

// tree builds the image's root filesystem by hard-linking selected files from the unpacked Debian packages.
type tree struct {
	from  string          // the root of the unpacked packages
	to    string          // the root of the image
	added map[string]bool // the names added so far, relative to both roots
}

// linkContents hard-links the files that match the patterns in contents, and everything that they depend on, from the
// directory unpacked into the directory image.
func linkContents(unpacked, image string) error {
	t := tree{from: unpacked, to: image, added: map[string]bool{}}
	for _, pattern := range contents {
		names, _ := fs.Glob(os.DirFS(unpacked), pattern) // the patterns are valid
		if len(names) == 0 {
			return fmt.Errorf("no package has %s", pattern)
		}
		if err := t.add(names...); err != nil {
			return err
		}
	}
	return nil
}

// add adds the named files to the image, and recursively everything that they need (see neededBy). The names are
// relative to the root. Names that don't exist are ignored, because neededBy lists every place a library could be.
func (t tree) add(names ...string) error {
	for _, name := range names {
		if t.added[name] || slices.Contains(unusedDirs, path.Base(name)) {
			continue
		}

		info, err := os.Lstat(filepath.Join(t.from, name))
		if errors.Is(err, fs.ErrNotExist) {
			continue
		}
		if err != nil {
			return err
		}

		t.added[name] = true
		needed, err := t.neededBy(name, info.Mode())
		err = errors.Join(err, t.link(name, info.IsDir()), t.add(needed...))
		if err != nil {
			return err
		}
	}
	return nil
}

// link hard-links a single file into the image. For a directory, it creates an empty one.
func (t tree) link(name string, isDir bool) error {
	to := filepath.Join(t.to, name)
	if isDir {
		return os.MkdirAll(to, 0o755)
	}
	return errors.Join(os.MkdirAll(filepath.Dir(to), 0o755), os.Link(filepath.Join(t.from, name), to))
}

// neededBy returns what the image must include along with name: the entries of a directory, the target of a symlink, or
// every possible path of the shared libraries that an ELF file loads.
func (t tree) neededBy(name string, mode fs.FileMode) (needed []string, err error) {
	file := filepath.Join(t.from, name)
	switch mode.Type() {
	case fs.ModeDir:
		entries, err := os.ReadDir(file)
		for _, entry := range entries {
			needed = append(needed, path.Join(name, entry.Name()))
		}
		return needed, err
	case fs.ModeSymlink:
		target, err := os.Readlink(file)
		if !path.IsAbs(target) {
			target = path.Join("/", path.Dir(name), target)
		}
		return []string{strings.TrimPrefix(target, "/")}, err
	}

	program, err := elf.Open(file)
	if err != nil {
		return nil, nil // most files are neither programs nor libraries
	}
	defer func() { _ = program.Close() }()

	libraries, err := program.ImportedLibraries()
	for _, library := range libraries {
		for _, dir := range libraryDirs {
			needed = append(needed, path.Join(dir, library))
		}
	}
	return needed, err
}
