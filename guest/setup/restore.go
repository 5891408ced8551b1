package setup

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"berth/internal/durablefile"
)

// Restore puts the files that the image's setup built into workDir and the data directory. It never replaces a file
// that somebody else changed. On a volume that was restored before, errors are only printed, because an instance with a
// full disk must still start.
func Restore(workDir string) error { return newLayout("", workDir).restore() }

// restorer restores one manifest.
type restorer struct {
	layout
	earlier map[string]string // versions that were last restored to this volume, by path
	isNew   bool              // those came from another setup, or there are none
	// now is the modification time of all files, so that make finds them no older than the upload or each other.
	now time.Time
}

func (l layout) restore() error {
	var built, last manifest
	record := filepath.Join(l.dataDir(), ".berth-setup.json")
	if info, err := os.Lstat(record); err == nil && info.Mode().IsRegular() {
		_ = readJSON(record, &last) // without it, existing files count as the user's
	}
	// Create the link even if the manifest can't be read, because the instance may start despite the error.
	err := readJSON(l.manifest, &built)
	linkErr := link(l.workDir, l.project)
	if err == nil {
		err = linkErr
	}
	if err == nil {
		r := &restorer{layout: l, earlier: map[string]string{}, isNew: last.ID != built.ID, now: time.Now()}
		err = r.restoreAll(&last, &built)
	}
	if err == nil && last.ID != built.ID {
		// The record says that the files are restored, so write it only once they're safely on disk.
		err = durablefile.SyncFilesystem(l.workDir)
		if err == nil {
			err = writeJSON(record, built)
		}
	}
	if err != nil {
		err = fmt.Errorf("can't restore the files that the setup built: %w", err)
	}
	if err != nil && last.ID != "" {
		note("%v", err)
		return nil
	}
	return err
}

func (r *restorer) restoreAll(last, built *manifest) error {
	isBuilt := map[string]outputKind{}
	for _, out := range built.Outputs {
		isBuilt[string(out.Path)] = out.Kind
	}
	for _, out := range slices.Backward(last.Outputs) {
		name := string(out.Path)
		if r.earlier[name] = out.Version; isBuilt[name] != out.Kind && out.Original == "" {
			if version, _ := versionOf(name); version == out.Version {
				_ = os.Remove(name) // the new setup doesn't need it
			}
		}
	}
	for _, out := range built.Outputs {
		if err := r.restoreOutput(out); err != nil {
			return err
		}
	}
	return nil
}

func (r *restorer) restoreOutput(out output) error {
	name, source := string(out.Path), r.built+string(out.Path)
	if out.Kind != kindDeleted && !exists(source) { // credentials aren't saved in images
		return nil
	}
	if out.Kind != kindDirectory {
		removeEmptyDirs(name) // what the upload has of an ignored .venv
	}
	if exists(name) && (out.Kind == kindDirectory || !r.isNew && out.Original == "") {
		return nil
	}
	switch version, err := versionOf(name); {
	case err != nil && !errors.Is(err, fs.ErrNotExist) && out.Kind != kindDeleted:
		return err
	case version == out.Version && out.Kind != kindDirectory:
		return nil
	case version != "" && version != out.Original && version != r.earlier[name]:
		if r.isNew {
			note("keeping your version of %s. To get the setup's version, delete it and restart", strings.TrimPrefix(name, r.project+"/"))
		}
		return nil
	case out.Kind == kindDeleted:
		return os.Remove(name)
	}

	if err := copyParents(source, name); err != nil {
		return err
	}
	if out.Kind == kindEnvironment {
		return link(source, name)
	}
	return replace(name, func(temp string) error { return copyEntry(source, temp, r.now) })
}

// removeEmptyDirs removes a directory that contains only directories. It stops at the first file.
func removeEmptyDirs(dir string) {
	empty := true
	_ = filepath.WalkDir(dir, func(_ string, entry fs.DirEntry, err error) error { // the function returns no error
		if empty = err == nil && entry.IsDir(); !empty {
			return filepath.SkipAll
		}
		return nil
	})
	if empty {
		_ = os.RemoveAll(dir) // if it stays, it counts as the user's
	}
}

func link(target, name string) error {
	if now, _ := os.Readlink(name); now == target {
		return nil
	}
	return replace(name, func(temp string) error { return os.Symlink(target, temp) })
}
