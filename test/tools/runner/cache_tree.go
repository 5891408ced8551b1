package main

import (
	"crypto/sha256"
	"fmt"
	"io/fs"
	"os"
	"path"
	"slices"
)

// tree is a snapshot of the module's files, without those that are built or downloaded.
type tree struct {
	module fs.FS
	files  []treeFile
}

type treeFile struct {
	name     string // relative to the module
	info     fs.FileInfo
	checksum string
}

func readTree(root string) (*tree, error) {
	t := &tree{module: os.DirFS(root)}
	return t, fs.WalkDir(t.module, ".", func(name string, entry fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case entry.IsDir() && (name == ".git" || name == "bin" || name == "build" || entry.Name() == "node_modules"):
			return fs.SkipDir
		}
		if info, err := fs.Stat(t.module, name); err == nil && info.Mode().IsRegular() {
			content, _ := fs.ReadFile(t.module, name) // a test can't read it either
			t.files = append(t.files, treeFile{name, info, fmt.Sprintf("%x", sha256.Sum256(content))})
		}
		return nil
	})
}

// filesAt returns the files at or below paths, always in the same order.
func (t *tree) filesAt(paths []string) (found []treeFile) {
	isWanted := map[string]bool{}
	for _, p := range paths {
		isWanted[p] = true
	}
	for _, f := range t.files {
		name := f.name
		for !isWanted[name] && name != "." {
			name = path.Dir(name)
		}
		if isWanted[name] {
			found = append(found, f)
		}
	}
	return found
}

// wasEdited reports whether a file at or below paths has been written or removed since the snapshot.
func (t *tree) wasEdited(paths []string) bool {
	return slices.ContainsFunc(t.filesAt(paths), func(f treeFile) bool {
		now, err := fs.Stat(t.module, f.name)
		return err != nil || !now.ModTime().Equal(f.info.ModTime())
	})
}
