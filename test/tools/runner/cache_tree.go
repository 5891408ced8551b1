package main

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
)

// tree is a snapshot of the files under a directory, usually the module's root, without those that are built or
// downloaded. The runner's cache uses it to tell whether a package's inputs have changed.
type tree struct {
	root  string
	files []treeFile
}

type treeFile struct {
	name     string // relative to the tree's root
	info     fs.FileInfo
	checksum string
}

func readTree(root string) (*tree, error) {
	t := &tree{root: root}
	err := t.add(".", nil)
	return t, err
}

// add adds a file or directory to the snapshot. parents are the directories that contain it. add follows symlinks,
// except those that lead back to one of the parents.
func (t *tree) add(name string, parents []fs.FileInfo) error {
	file := filepath.Join(t.root, name)
	info, err := os.Stat(file)
	if err != nil {
		return nil // a dangling symlink, for example
	}

	isLoop := slices.ContainsFunc(parents, func(p fs.FileInfo) bool { return os.SameFile(p, info) })
	if isGenerated(name) || isLoop {
		return nil
	}

	if info.Mode().IsRegular() {
		content, _ := os.ReadFile(file) // if we can't read it, neither can a test
		checksum := fmt.Sprintf("%x", sha256.Sum256(content))
		t.files = append(t.files, treeFile{name: name, info: info, checksum: checksum})
	}
	if !info.IsDir() {
		return nil
	}

	entries, err := os.ReadDir(file)
	for _, entry := range entries {
		child := path.Join(name, entry.Name())
		err = errors.Join(err, t.add(child, append(parents, info)))
	}
	return err
}

func isGenerated(name string) bool {
	return name == ".git" || name == "bin" || name == "build" || path.Base(name) == "node_modules"
}

// checksum returns a hash of the names, modes and contents of the files at or below paths.
func (t *tree) checksum(paths []string) string {
	sum := sha256.New()
	for _, f := range t.filesAt(paths) {
		fmt.Fprintln(sum, f.name, f.info.Mode(), f.checksum)
	}
	return fmt.Sprintf("%x", sum.Sum(nil))
}

// filesAt returns the files at or below paths, always in the same order.
func (t *tree) filesAt(paths []string) (found []treeFile) {
	wanted := map[string]bool{}
	for _, p := range paths {
		wanted[p] = true
	}

	for _, f := range t.files {
		// Walk up from the file until we reach a wanted path or the root.
		name := f.name
		for !wanted[name] && name != "." {
			name = path.Dir(name)
		}
		if wanted[name] {
			found = append(found, f)
		}
	}
	return found
}

// wasEdited reports whether a file at or below paths has been written or removed since the snapshot.
func (t *tree) wasEdited(paths []string) bool {
	return slices.ContainsFunc(t.filesAt(paths), func(f treeFile) bool {
		current, err := os.Stat(filepath.Join(t.root, f.name))
		return err != nil || !current.ModTime().Equal(f.info.ModTime())
	})
}
