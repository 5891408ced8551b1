package setup

import (
	"crypto/rand"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"berth/model/setupcache"
)

// manifest lists a setup's outputs, which are the changes that its scripts made to the project directory and the data
// directory (the container's volume). Later containers bring their own project and volume, so the changed files are
// stored separately in the image, and Restore uses the manifest to apply the changes again.
type manifest struct {
	// ID is a random string that tells one run of a setup from another.
	ID string

	// Outputs is in the order in which to apply the changes. For each of the two directories, deletions come first, and
	// a new subdirectory comes before its contents.
	Outputs []output

	// RestoredAt is the modification time of the restored files. It's only set in a volume's record (see restore.go).
	RestoredAt time.Time `json:",omitzero"`

	// baseline is only set if later runs of an incremental setup can start from this image (see update.go).
	baseline
}

// output is one path that the setup scripts created, changed or deleted.
type output struct {
	// Path is the absolute path. It's a byte slice because a JSON string can't hold a name that isn't valid UTF-8.
	Path []byte

	Kind outputKind

	// Version is what versionOf returns for Path once it's restored. It's empty for directories and deletions.
	Version string `json:",omitempty"`

	// Original is what versionOf returned for Path before the scripts ran, or empty if they created it.
	Original string `json:",omitempty"`
}

// createdBySetup reports whether the scripts created the output, rather than changing or deleting an existing file.
func (o output) createdBySetup() bool { return o.Original == "" }

// outputKind says how an output is restored.
type outputKind string

const (
	kindFile        outputKind = "file"        // a file or symlink, which is copied
	kindDirectory   outputKind = "directory"   // a new directory; its contents are separate outputs
	kindEnvironment outputKind = "environment" // installed packages, restored as a symlink into the image
	kindDeleted     outputKind = "deleted"     // a file or symlink that the scripts deleted
)

// isEnvironment reports whether dir holds installed packages. Such directories are too large to copy for every job, and
// it's safe to leave them off the volume because nobody keeps their work in them.
func isEnvironment(dir string) bool {
	if isVirtualEnv(dir) || isCondaEnv(dir) {
		return true
	}
	if base := path.Base(dir); base == "site-packages" || base == "node_modules" {
		return true
	}
	return strings.HasSuffix(path.Dir(dir), "/uv/python") // a Python interpreter that uv installed
}

func isVirtualEnv(dir string) bool { return exists(dir + "/pyvenv.cfg") }

func isCondaEnv(dir string) bool { return exists(dir + "/conda-meta") }

// saveOutputs finds everything that has changed since the snapshots were taken, moves it to b.builtDir so that it
// becomes part of the image, and returns the manifest. It then deletes what's left of the uploaded project.
//
// linked lists the environments that were inherited from an earlier setup's image. They're already in b.builtDir, and
// the scripts used them through symlinks (see linkEnvironments).
func (b *build) saveOutputs(linked []string, snapshots ...*snapshot) (*manifest, error) {
	m := &manifest{ID: rand.Text()}

	// Empty b.builtDir, except for the linked environments. The base image or the scripts may have put files there.
	var kept []string
	for _, name := range linked {
		kept = append(kept, b.builtDir+name)
	}
	if err := removeAllExcept(b.builtDir, kept); err != nil {
		return nil, err
	}

	builtProject := b.builtDir + b.projectDir
	if err := os.MkdirAll(builtProject, 0o755); err != nil { // #nosec G301 -- for the image's user
		return nil, err
	}

	// The image's user must own it, so that a later setup that starts from this image can recreate an environment.
	if err := copyOwner(b.projectDir, builtProject); err != nil {
		return nil, err
	}

	for _, s := range snapshots {
		m.Outputs = append(m.Outputs, s.deletions()...)
		if err := b.saveChanges(m, s, linked); err != nil {
			return nil, err
		}
	}

	// The image will be reused for other uploads, so it must not contain this one's files. They're only a copy of what
	// the user has on their own machine.
	if err := os.RemoveAll(b.projectDir); err != nil {
		return nil, err
	}

	// This symlink keeps installed environments working in a container that has no upload. In a container that has one,
	// Restore points the symlink at the upload instead.
	if err := os.Symlink(builtProject, b.projectDir); err != nil {
		return nil, err
	}
	return m, nil
}

// deletions returns an output for each file or symlink in the snapshot that is now gone, or replaced by a directory.
func (s *snapshot) deletions() []output {
	var deleted []output
	for relative, before := range s.entries {
		if before.isDir() {
			continue
		}

		name := path.Join(s.dir, relative)
		info, err := os.Lstat(name)
		if err != nil || info.IsDir() {
			deleted = append(deleted, output{Path: []byte(name), Kind: kindDeleted, Original: before.version})
		}
	}
	return deleted
}

// saveChanges saves everything in the snapshot's tree that is new or changed to b.builtDir, and adds it to m.
func (b *build) saveChanges(m *manifest, s *snapshot, linked []string) error {
	return filepath.Walk(s.dir, func(name string, info fs.FileInfo, err error) error {
		if err != nil {
			return err
		}
		if name == s.dir {
			return nil
		}
		if slices.Contains(linked, name) {
			m.Outputs = append(m.Outputs, b.environmentOutput(name))
			return nil
		}

		relative := name[len(s.dir)+1:]
		before, existed := s.entries[relative]
		if info.IsDir() {
			dirExisted := existed && before.isDir()
			return b.saveDir(m, name, info, dirExisted)
		}
		return b.saveFile(m, name, info, before)
	})
}

// saveDir saves the directory name and adds it to m, unless it existed before the scripts ran. It returns
// filepath.SkipDir if the walk shouldn't descend into the directory.
func (b *build) saveDir(m *manifest, name string, info fs.FileInfo, existed bool) error {
	// Python regenerates its bytecode caches, and the files on another filesystem, such as a share, must stay there.
	if info.Name() == "__pycache__" || isMountPoint(name) {
		return filepath.SkipDir
	}
	if existed {
		return nil
	}

	saved := b.builtDir + name

	// An environment is a single output, and is moved as a whole.
	if isEnvironment(name) {
		m.Outputs = append(m.Outputs, b.environmentOutput(name))
		if err := copyParents(name, saved); err != nil {
			return err
		}
		if err := move(name, saved); err != nil {
			return err
		}
		return filepath.SkipDir
	}

	// Any other directory is saved empty. The walk goes on to save its contents one by one.
	m.Outputs = append(m.Outputs, output{Path: []byte(name), Kind: kindDirectory})
	if exists(saved) { // it was kept because it contains a linked environment
		return nil
	}
	if err := copyParents(name, saved); err != nil {
		return err
	}
	return copyEntry(name, saved, info.ModTime())
}

// environmentOutput returns the output for the environment at name.
func (b *build) environmentOutput(name string) output {
	return output{Path: []byte(name), Kind: kindEnvironment, Version: setupcache.LinkVersion(b.builtDir + name)}
}

// saveFile saves the file or symlink name and adds it to m, if it's new or its content has changed. before is the
// file's entry in the snapshot, or the zero value if it has none.
func (b *build) saveFile(m *manifest, name string, info fs.FileInfo, before entry) error {
	if !isFileOrLink(info) {
		return nil
	}

	// Every write updates the change time, so most files can be ruled out without hashing them again.
	after := statOf(info)
	if after.Ino == before.Ino && after.Ctim == before.Ctim {
		return nil
	}

	version, err := versionOf(name)
	if err != nil {
		return err
	}
	if version == before.version {
		return nil
	}

	m.Outputs = append(m.Outputs, output{
		Path:     []byte(name),
		Kind:     kindFile,
		Version:  version,
		Original: before.version,
	})
	saved := b.builtDir + name
	if err := copyParents(name, saved); err != nil {
		return err
	}
	return move(name, saved)
}
