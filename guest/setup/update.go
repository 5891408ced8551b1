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

// An update runs all commands of an incremental setup again, on the image that an earlier setup built (the starting
// image). This file prepares such a run, and decides whether its result is as good as that of a clean build, which
// runs on the base image. An environment is a directory of installed packages, such as .venv.

// These limit how far updates can get from a clean build.
const (
	// An update can replace or remove up to a tenth of the bytes that earlier setups have installed.
	maxChangeDivisor = 10

	// An update can always replace this many bytes. That's too little to be a library such as PyTorch.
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

	// Versions identifies the content (see versionOf) of each uploaded file that the setup read, by relative path.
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

// linkEnvironments puts a symlink to each of the starting image's environments at the path where the earlier setup
// created it. It doesn't move them back, because moving a directory out of an image's layer copies all of it.
//
// The earlier setup's other outputs aren't restored, because a tool such as make would consider them up to date.
func (b *build) linkEnvironments(start *startingImage) error {
	for _, out := range start.Outputs {
		name := string(out.Path)
		saved := b.builtDir + name

		// saved may not exist, because directories that hold credentials are left out of images.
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

// canLink reports whether it's safe to link the starting image's environment into place at name.
func (b *build) canLink(name string) bool {
	switch {
	case filepath.Base(name) == "site-packages":
		// This is only part of an installation. The packages' executables are elsewhere and aren't restored, and pip
		// wouldn't create them again if it found the packages installed.
		return false
	case isInside(name, b.projectDir+"/.pixi"), isInside(name, b.dataDir()+"/.local"):
		// Tools keep their own environments here, and don't mind if the parent directories already exist.
		return true
	case isInside(name, b.projectDir), isInside(name, b.dataDir()):
		// A missing parent is one that the scripts create, perhaps with git clone, which fails if it already exists.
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

	// Measure how much of the starting image the scripts left untouched.
	var kept int64
	b.walkInstalledFiles(func(size int64, changed time.Time) {
		if !changed.After(result.steps.started) {
			kept += size
		}
	})

	// If they replaced a lot, a large package such as PyTorch has probably changed. Installers don't recompile the
	// extensions that depend on it.
	replaced := start.TotalBytes - kept
	installedBySetups := start.TotalBytes - start.BaseBytes
	if replaced > max(installedBySetups/maxChangeDivisor, smallChangeBytes) {
		return fmt.Errorf("the update replaced or removed %s", words.Bytes(replaced))
	}

	// If a step that worked before now fails on the same files, it isn't safe to rerun. For example, "python -m venv"
	// refuses a symlink, and "git clone" refuses an existing directory.
	failedOldStep := result.scriptErr != nil && result.steps.finished < start.FinishedSteps
	if failedOldStep && !result.usedChangedFiles(start) {
		return errors.New("a command that worked in a clean build fails in an update")
	}
	return nil
}

// usedChangedFiles reports whether the scripts read a file that has changed since the starting image was built.
func (r *scriptResult) usedChangedFiles(start *startingImage) bool {
	for name, version := range r.versionsOfInputs() {
		if start.Versions[name] != version {
			return true
		}
	}
	return false
}

// versionsOfInputs returns the version (see versionOf) of each uploaded file that the scripts read, by relative path.
func (r *scriptResult) versionsOfInputs() map[string]string {
	versions := map[string]string{}
	for _, name := range r.inputs.Read {
		versions[name] = r.project.entries[name].version
	}
	return versions
}

// describeAsStartingImage says how far this setup got, for later setups that start from its image. It returns the zero
// value if none should.
func (b *build) describeAsStartingImage(start *startingImage, steps *progress) setupcache.StartingImage {
	// A failed setup is only worth saving if it got further than its starting image.
	worthSaving := steps.succeeded || steps.finished > start.FinishedSteps
	if !b.isIncremental() || !worthSaving {
		return setupcache.StartingImage{}
	}

	// Leftovers are files that the failed step installed before it failed.
	image := setupcache.StartingImage{FinishedSteps: steps.finished}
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
	versions := result.versionsOfInputs()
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
