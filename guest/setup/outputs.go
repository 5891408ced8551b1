package setup

import (
	"crypto/rand"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"strings"

	"berth/model/setupcache"
)

// manifest lists a setup's changes to the project and data directories. Deletions come first, and parents precede
// their entries.
type manifest struct {
	ID      string
	Outputs []output
}

type output struct {
	Path     []byte // absolute; JSON strings can't hold every file name
	Kind     outputKind
	Version  string `json:",omitempty"` // once restored
	Original string `json:",omitempty"` // version before the setup; empty if the file is new
}

type outputKind string

const (
	kindFile        outputKind = "file"
	kindDirectory   outputKind = "directory"
	kindEnvironment outputKind = "environment" // restored as a link into the image
	kindDeleted     outputKind = "deleted"
)

// isEnvironment reports whether a directory holds installed packages. These are too large to copy for every job, and
// nobody keeps work in them.
func isEnvironment(dir string) bool {
	return exists(dir+"/pyvenv.cfg") || exists(dir+"/conda-meta") || path.Base(dir) == "site-packages" || path.Base(dir) == "node_modules" ||
		strings.HasSuffix(path.Dir(dir), "/uv/python")
}

// keepOutputs moves what the setup built into the image, and removes the rest of the upload.
func (b *build) keepOutputs(snapshots ...*snapshot) (*manifest, error) {
	m := &manifest{ID: rand.Text()}
	if err := os.RemoveAll(b.built); err != nil {
		return nil, err
	}
	if err := os.MkdirAll(b.built+b.project, 0o755); err != nil { // #nosec G301 -- for the image's user
		return nil, err
	}
	for _, s := range snapshots {
		for name, was := range s.entries {
			if info, err := os.Lstat(path.Join(s.dir, name)); was.version != "" && (err != nil || info.IsDir()) {
				m.Outputs = append(m.Outputs, output{Path: []byte(path.Join(s.dir, name)), Kind: kindDeleted, Original: was.version})
			}
		}
		err := filepath.Walk(s.dir, func(name string, info fs.FileInfo, err error) error {
			if err != nil || name == s.dir {
				return err
			}
			was, existed := s.entries[name[len(s.dir)+1:]]
			if info.IsDir() {
				return b.keepDir(m, name, info, existed && was.version == "")
			}
			return b.keepFile(m, name, info, was)
		})
		if err != nil {
			return nil, err
		}
	}
	if err := os.RemoveAll(b.project); err != nil {
		return nil, err
	}
	// With this link, the environment also works in a container without an upload.
	return m, os.Symlink(b.built+b.project, b.project)
}

func (b *build) keepDir(m *manifest, name string, info fs.FileInfo, existed bool) error {
	switch {
	case info.Name() == "__pycache__" || isMountPoint(name):
		return filepath.SkipDir
	case existed:
		return nil
	case isEnvironment(name):
		m.Outputs = append(m.Outputs, output{Path: []byte(name), Kind: kindEnvironment, Version: setupcache.LinkVersion(b.built + name)})
		if err := copyParents(name, b.built+name); err != nil {
			return err
		}
		if err := move(name, b.built+name); err != nil {
			return err
		}
		return filepath.SkipDir
	}
	m.Outputs = append(m.Outputs, output{Path: []byte(name), Kind: kindDirectory})
	if err := copyParents(name, b.built+name); err != nil {
		return err
	}
	return copyEntry(name, b.built+name, info.ModTime())
}

func (b *build) keepFile(m *manifest, name string, info fs.FileInfo, was entry) error {
	if now := statOf(info); !isFileOrLink(info) || now.Ino == was.Ino && now.Ctim == was.Ctim {
		return nil
	}
	version, err := versionOf(name)
	if err != nil || version == was.version {
		return err
	}
	m.Outputs = append(m.Outputs, output{Path: []byte(name), Kind: kindFile, Version: version, Original: was.version})
	if err := copyParents(name, b.built+name); err != nil {
		return err
	}
	return move(name, b.built+name)
}
