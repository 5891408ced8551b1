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

// maxRewrittenFraction is the inverse of how much of its starting image an update can rewrite.
const maxRewrittenFraction = 10

// startingImage is what an update needs to know about the setup that built its image. It's zero in a clean build.
type startingImage struct {
	setupcache.Observation
	manifest
}

// readStartingImage returns the records of the earlier setup, if this is an update. In any case it deletes the image's
// report, so that the server can't mistake it for this setup's.
func (b *build) readStartingImage() (*startingImage, error) {
	var start startingImage
	if b.mode == setupcache.ModeUpdate {
		if err := readJSON(b.reportPath, &start.Observation); err != nil {
			return nil, err
		}
		if err := readJSON(b.manifestPath, &start.manifest); err != nil {
			return nil, err
		}
	}

	if err := os.Remove(b.reportPath); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	return &start, nil
}

// linkEnvironments makes the starting image's environments appear where the scripts created them. Moving one out of
// the image's layer would copy all of it.
//
// The other outputs aren't restored, because a tool such as make would take them as current.
func (b *build) linkEnvironments(start *startingImage) error {
	for _, out := range start.Outputs {
		name := string(out.Path)
		saved := b.builtDir + name

		// A bare site-packages directory is only part of an installation. Its scripts are among the other outputs, and
		// pip wouldn't create them again.
		selfContained := out.Kind == kindEnvironment && filepath.Base(name) != "site-packages"
		visible := isInside(name, b.projectDir) || isInside(name, b.dataDir())
		if !selfContained || !visible {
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

// checkRewrite returns an error if an update has rewritten so much that it can't be trusted. Most likely a large
// package such as PyTorch has changed, and installers don't recompile the extensions that were built against it.
//
// Only the steps that the starting image had finished count. Later steps do the same work as in a clean build.
func (b *build) checkRewrite(start *startingImage, steps *progress) error {
	if b.mode != setupcache.ModeUpdate {
		return nil
	}

	until := steps.endOf(start.FinishedSteps)
	var kept, rewritten int64
	b.walkInstalledFiles(func(size int64, changed time.Time) {
		switch {
		case !changed.After(steps.started):
			kept += size
		case !changed.After(until):
			rewritten += size
		}
	})

	if rewritten > kept/maxRewrittenFraction {
		return fmt.Errorf("the update rewrote %s", words.Bytes(rewritten))
	}
	return nil
}

// sharedSteps returns how many of this setup's steps a later one must have in order to start from its image. It's zero
// if the image is no starting image.
func (b *build) sharedSteps(start *startingImage, steps *progress) int {
	// If every update were a starting image, layers would pile up. This way there's at most one for each step.
	finished := steps.finished()
	if b.mode == "" || finished <= start.FinishedSteps {
		return 0
	}
	if steps.succeeded {
		return finished
	}

	// If the failed step left files behind, they're only right for a setup that still has that step.
	leftFiles := false
	failedStepStarted := steps.endOf(finished)
	b.walkInstalledFiles(func(_ int64, changed time.Time) {
		leftFiles = leftFiles || changed.After(failedStepStarted)
	})
	if leftFiles {
		return finished + 1
	}
	return finished
}
