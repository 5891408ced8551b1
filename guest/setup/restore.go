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
	"berth/runtime/archive"
)

// A setup's outputs are the files that its scripts created, changed or deleted. They're stored in the setup's image,
// along with a manifest that lists them, and this file applies them to the volume each time a container starts.
//
// A volume can outlive its image, and it also holds the user's work. To tell the two kinds of files apart, the volume
// keeps a record: a copy of the manifest that was last restored to it. A file is only replaced or deleted if its
// version (a hash of its content) matches the record, or matches the file that the setup started from. Any other file
// belongs to the user.

// recordName is the name of the record in the data directory, which is where the volume is mounted. The node
// reads the record too (see runtime/outputs/restored.go).
const recordName = ".berth-setup.json"

// Restore puts the files that the image's setup built into workDir and the data directory. It never replaces a file
// that somebody else changed. If the volume has been restored before, errors are printed instead of returned, because
// an instance with a full disk must still be able to start.
func Restore(workDir string) error { return newLayout("", workDir).restore() }

// restore implements Restore.
func (l layout) restore() error {
	previous := l.readRecord()
	err := l.applyManifest(previous)
	if err == nil {
		return nil
	}

	err = fmt.Errorf("can't restore the files that the setup built: %w", err)
	restoredBefore := previous.ID != ""
	if restoredBefore {
		printNote("%v", err)
		return nil
	}
	return err
}

func (l layout) recordPath() string { return filepath.Join(l.dataDir(), recordName) }

// readRecord returns the manifest that was last restored to the volume, or an empty one if there is none. Errors are
// ignored because that's the safe choice: without a record, existing files count as the user's and are kept.
func (l layout) readRecord() *manifest {
	var record manifest
	info, err := os.Lstat(l.recordPath())
	if err == nil && info.Mode().IsRegular() {
		_ = readJSON(l.recordPath(), &record)
	}
	return &record
}

// applyManifest restores the outputs in the image's manifest, and updates the record. previous is the current record.
func (l layout) applyManifest(previous *manifest) error {
	var built manifest
	readErr := readJSON(l.manifestPath, &built)

	// The outputs refer to the project by the fixed path where the setup ran, so point that path at the upload. Do so
	// even if the manifest can't be read, because the instance may start despite the error.
	linkErr := ensureSymlink(l.workDir, l.projectDir)
	if readErr != nil {
		return readErr
	}
	if linkErr != nil {
		return linkErr
	}

	r := &restorer{
		layout:           l,
		recordedVersions: map[string]string{},
		firstRestore:     previous.ID != built.ID,
		now:              time.Now(),
	}
	for _, out := range slices.Backward(previous.Outputs) {
		r.recordedVersions[string(out.Path)] = out.Version
	}

	if r.firstRestore {
		l.removeObsolete(previous, &built)
	}
	for _, out := range built.Outputs {
		if err := r.restoreOutput(out); err != nil {
			return err
		}
	}
	if !r.firstRestore {
		return nil // the record is already up to date
	}

	// The record says that the files are restored, so write it only once they're safely on disk.
	if err := durablefile.SyncFilesystem(l.workDir); err != nil {
		return err
	}
	built.RestoredAt = r.now
	return writeJSON(l.recordPath(), built)
}

// removeObsolete deletes the files and symlinks that the previous setup created and the current one doesn't.
func (l layout) removeObsolete(previous, current *manifest) {
	synced := archive.Manifest{}
	if root, err := os.OpenRoot(l.dataDir()); err == nil {
		synced = archive.LoadManifest(root, archive.BasePath(filepath.Base(l.workDir)))
		_ = root.Close() // only a handle: no data is lost
	}

	currentKinds := map[string]outputKind{}
	for _, out := range current.Outputs {
		currentKinds[string(out.Path)] = out.Kind
	}

	for _, out := range slices.Backward(previous.Outputs) {
		name := string(out.Path)
		if currentKinds[name] == out.Kind {
			continue // still an output, so restoreOutput will update it
		}
		if !out.createdBySetup() {
			continue // the setup only changed this file, so it's part of the user's project
		}
		relPath, inProject := strings.CutPrefix(name, l.projectDir+"/")
		if inProject && synced[filepath.Join(filepath.Base(l.workDir), relPath)] != "" {
			continue // the user has since added it to the project, as with a lock file
		}

		// Delete the file only if the user hasn't edited it. A directory's version never matches, so directories stay,
		// along with anything that the user put in them.
		version, err := versionOf(name)
		if err == nil && version == out.Version {
			_ = os.Remove(name) // a leftover file is no reason to fail the start
		}
	}
}

// restorer restores the outputs of one setup to a volume.
type restorer struct {
	layout

	// recordedVersions holds the versions in the volume's record, keyed by path.
	recordedVersions map[string]string

	// firstRestore is true if this setup hasn't been restored to the volume yet: the record is missing, or from another
	// setup.
	firstRestore bool

	// now becomes the modification time of every restored file, so that make doesn't consider any of them older than
	// the uploaded sources or each other. The node also uses it to keep these files out of a job's results.
	now time.Time
}

// restoreOutput applies one output to the volume, unless that would destroy a file of the user's.
func (r *restorer) restoreOutput(out output) error {
	name := string(out.Path)
	source := r.builtDir + name

	// Credential files are left out when an image is saved, so the image may lack a file that the manifest lists.
	if out.Kind != kindDeleted && !exists(source) {
		return nil
	}

	// An upload can contain the empty directories of an ignored tree, such as .venv. They would block the output, and
	// deleting them loses no files.
	if out.Kind != kindDirectory {
		removeEmptyDirs(name)
	}

	if exists(name) {
		// Whatever is in the place of a directory stays, since it may hold the user's files.
		if out.Kind == kindDirectory {
			return nil
		}
		// On a restart, a file that the setup created is either still as restored or has been edited by the user. It
		// stays in both cases, so there's no need to hash it.
		if !r.firstRestore && out.createdBySetup() {
			return nil
		}
	}

	// current is empty if the file is missing. An unreadable file might be the user's, so it must not be overwritten.
	// That's an error, except for a deletion, which the next check treats as already done.
	current, err := versionOf(name)
	unreadable := err != nil && !errors.Is(err, fs.ErrNotExist)
	if unreadable && out.Kind != kindDeleted {
		return err
	}

	// Directories have no version to compare, and one that gets this far is missing.
	upToDate := out.Kind != kindDirectory && current == out.Version
	if upToDate {
		return nil
	}

	if r.belongsToUser(out, current) {
		if r.firstRestore { // tell the user once, not on every restart
			printNote("keeping your version of %s. To get the setup's version, delete it and restart",
				strings.TrimPrefix(name, r.projectDir+"/"))
		}
		return nil
	}

	// Nothing of the user's is at this path, so it's safe to delete or overwrite.
	if out.Kind == kindDeleted {
		return os.Remove(name)
	}
	if err := copyParents(source, name); err != nil {
		return err
	}
	if out.Kind == kindEnvironment {
		return ensureSymlink(source, name) // installed packages are too large to copy
	}
	return replaceAtomically(name, func(temp string) error {
		return copyEntry(source, temp, r.now)
	})
}

// belongsToUser reports whether the file at an output's path, which now has the given version, must be kept because
// the user created or edited it.
func (r *restorer) belongsToUser(out output, version string) bool {
	switch version {
	case "":
		// There is no file.
		return false
	case out.Original:
		// The setup changed or deleted this very content, and would do the same if it ran here.
		return false
	case r.recordedVersions[string(out.Path)]:
		// An earlier restore wrote the file, and nobody has changed it since.
		return false
	default:
		return true
	}
}

// removeEmptyDirs removes dir if it's a directory tree without any files. If it contains anything but directories, or
// can't be read completely, all of it stays.
func removeEmptyDirs(dir string) {
	onlyDirs := true

	// WalkDir can't fail, because the callback never returns a real error.
	_ = filepath.WalkDir(dir, func(_ string, entry fs.DirEntry, err error) error {
		if err != nil || !entry.IsDir() {
			onlyDirs = false
			return filepath.SkipAll
		}
		return nil
	})

	if onlyDirs {
		_ = os.RemoveAll(dir) // if this fails, the directory is treated as the user's
	}
}
