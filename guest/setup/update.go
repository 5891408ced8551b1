package setup

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"berth/internal/words"
	"berth/model/setupcache"
)

// An update runs all commands of an incremental setup again, on the image that an earlier setup built. This file
// prepares such a run, and decides whether its result is as good as a clean build.

// These limit how far updates can get from a clean build.
const (
	// An update can replace a tenth of what setups have installed.
	maxChangeDivisor = 10

	// It can always replace this much, because the libraries that extensions are compiled against are larger.
	smallChangeBytes = 10 << 20

	// Each update adds a layer, and the files that it replaces still take up space in the older ones.
	maxUpdates = 30
)

// baseline is the part of an incremental setup's manifest that later updates are compared with.
type baseline struct {
	// FinishedSteps is how many of the setup's steps succeeded.
	FinishedSteps int

	// TotalBytes is the size of the files in the image, and BaseBytes is the part that came from the base image.
	TotalBytes, BaseBytes int64

	// Versions holds the versions of the uploaded files that the setup read, by relative path.
	Versions map[string]string

	// Updates is how many updates have led from a clean build to this image.
	Updates int

	Origins  origins
	Packages packages
}

// startingImage is what an update needs to know about the setup that built its image. It's zero in a clean build.
type startingImage struct {
	setupcache.Observation
	manifest
}

// takeStartingImage returns the records of the earlier setup, if this is an update. In any case it deletes the image's
// report, so that the server can't mistake it for this setup's.
func (b *build) takeStartingImage() (*startingImage, error) {
	var start startingImage
	var readErr error
	if b.mode == setupcache.ModeUpdate {
		readErr = errors.Join(readJSON(b.reportPath, &start.Observation), readJSON(b.manifestPath, &start.manifest))
	}

	if err := os.Remove(b.reportPath); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	return &start, readErr
}

// linkEnvironments makes the starting image's environments appear where the scripts created them. Moving one out of
// the image's layer would copy all of it.
//
// The other outputs aren't restored, because a tool such as make would take them as current.
func (b *build) linkEnvironments(start *startingImage) error {
	for _, out := range start.Outputs {
		name := string(out.Path)
		saved := b.builtDir + name

		// An environment in a directory of credentials isn't saved with the image.
		if out.Kind != kindEnvironment || !exists(saved) || !b.canLink(name) {
			continue
		}

		removeEmptyDirs(name) // an upload can contain the empty directories of an ignored tree
		if exists(name) {
			continue
		}
		if err := copyParents(saved, name); err != nil {
			return err
		}
		if err := os.Symlink(saved, name); err != nil {
			return err
		}
		if err := copyOwner(saved, name); err != nil {
			return err
		}
	}
	return nil
}

// canLink reports whether an update should find the starting image's environment at name.
func (b *build) canLink(name string) bool {
	switch {
	case filepath.Base(name) == "site-packages":
		// This is only part of an installation. Its scripts are among the other outputs, and pip wouldn't create them
		// again.
		return false
	case isInside(name, b.projectDir+"/.pixi"), isInside(name, b.dataDir()+"/.local"):
		return true
	case isInside(name, b.projectDir), isInside(name, b.dataDir()):
		// If the scripts created the parent, perhaps with git clone, they must not find it there already.
		return exists(filepath.Dir(name))
	}
	return false // it's in another template's data directory
}

// linkedEnvironments returns the paths of the environments that are still as linkEnvironments left them: the scripts
// haven't replaced or deleted either the symlink or its target.
func (b *build) linkedEnvironments(start *startingImage) []string {
	var linked []string
	for _, out := range start.Outputs {
		name := string(out.Path)
		saved := b.builtDir + name
		target, err := os.Readlink(name)
		if err == nil && target == saved && exists(saved) {
			linked = append(linked, name)
		}
	}
	return linked
}

// checkStartingImage returns an error if it's clear before the scripts run that an update would have to be discarded.
func checkStartingImage(start *startingImage, project *snapshot) error {
	if start.Updates >= maxUpdates {
		return fmt.Errorf("the environment has been updated %d times", start.Updates)
	}
	return checkArchives(start, project)
}

// checkUpdate returns an error if an update must be discarded, because a clean build might end differently.
func (b *build) checkUpdate(start *startingImage, result *scriptResult) error {
	if b.mode != setupcache.ModeUpdate {
		return nil
	}

	if err := result.origins.checkSame(start.Origins); err != nil {
		return err
	}

	// If the scripts failed, they may not have got to a package, or to the file that requests it.
	if result.scriptErr == nil {
		if err := result.packages.checkAgainst(start.Packages); err != nil {
			return err
		}
	}

	var kept int64
	b.walkInstalledFiles(func(size int64, changed time.Time) {
		if !changed.After(result.steps.started) {
			kept += size
		}
	})

	// A large package such as PyTorch has changed, and installers don't recompile the extensions that depend on it.
	replaced := start.TotalBytes - kept
	if replaced > max((start.TotalBytes-start.BaseBytes)/maxChangeDivisor, smallChangeBytes) {
		return fmt.Errorf("the update replaced or removed %s", words.Bytes(replaced))
	}

	// For example, "python -m venv" refuses a symlink, and "git clone" refuses an existing directory.
	failedOldStep := result.scriptErr != nil && result.steps.finished < start.FinishedSteps
	if failedOldStep && !result.readChangedFiles(start) {
		return errors.New("a command that worked in a clean build fails in an update")
	}
	return nil
}

// readChangedFiles reports whether the scripts read a file that's different from what the starting image was built from.
func (r *scriptResult) readChangedFiles(start *startingImage) bool {
	for name, version := range r.readVersions() {
		if start.Versions[name] != version {
			return true
		}
	}
	return false
}

// readVersions returns the versions of the uploaded files that the scripts read, by relative path.
func (r *scriptResult) readVersions() map[string]string {
	versions := map[string]string{}
	for _, name := range r.inputs.Read {
		versions[name] = r.project.entries[name].version
	}
	return versions
}

// describeAsStartingImage returns what the report says about the use of this setup's image as a starting image.
func (b *build) describeAsStartingImage(start *startingImage, steps *progress) setupcache.StartingImage {
	// A failed setup is only worth saving if it got further than its starting image.
	finished := steps.finished
	if b.mode == "" || (!steps.succeeded && finished <= start.FinishedSteps) {
		return setupcache.StartingImage{}
	}

	image := setupcache.StartingImage{FinishedSteps: finished}
	if !steps.succeeded {
		b.walkInstalledFiles(func(_ int64, changed time.Time) {
			image.HasLeftovers = image.HasLeftovers || changed.After(steps.failedStepStarted)
		})
	}
	return image
}

// measureBaseline returns the baseline for a new starting image. Call it after the outputs are saved.
func (b *build) measureBaseline(start *startingImage, result *scriptResult) baseline {
	// The starting image's files count too, because a tool needn't read a package that it has already installed.
	versions := result.readVersions()
	for name := range start.Versions {
		versions[name] = result.project.entries[name].version
	}

	measured := baseline{
		FinishedSteps: result.steps.finished,
		Versions:      versions,
		Origins:       result.origins,
		Packages:      result.packages,
	}
	b.walkInstalledFiles(func(size int64, changed time.Time) {
		measured.TotalBytes += size
		if !changed.After(result.steps.started) {
			measured.BaseBytes += size
		}
	})

	if b.mode == setupcache.ModeUpdate {
		measured.Updates = start.Updates + 1
		measured.BaseBytes = start.BaseBytes // the unchanged files include what the starting image installed
	}
	return measured
}
