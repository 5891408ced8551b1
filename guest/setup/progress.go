package setup

import (
	"os"
	"path/filepath"
	"strconv"
	"time"

	"berth/model/setupcache"
)

// If an incremental setup fails, the next try can start from the image of the steps that succeeded. This file finds out
// how many did.
//
// A setup has up to two scripts. The root script, which runs first and as root, is one step. Each top-level command of
// the user's script is another. A finished step leaves a marker: an empty file in build.stepsDir that's named after the
// step's number, starting at 1. The user's script writes its markers with the shell function berth_checkpoint, which
// the client inserts between the commands.

// progress records how far a setup's scripts got, and when.
type progress struct {
	// started is when the scripts started. A file that changed later was written by them.
	started time.Time

	// succeeded is true if the scripts exited with status 0.
	succeeded bool

	// finished is how many steps succeeded.
	finished int

	// failedStepStarted is when the step that failed started, or zero if none failed. A file that changed later is a
	// leftover of that step.
	failedStepStarted time.Time
}

// createStepsDir creates an empty directory for the markers.
func (b *build) createStepsDir() error {
	if err := os.RemoveAll(b.stepsDir); err != nil {
		return err
	}
	if err := os.Mkdir(b.stepsDir, 0o700); err != nil {
		return err
	}

	// The user's script may not run as root. Unlike Mkdir, Chmod ignores the umask.
	return os.Chmod(b.stepsDir, 0o733) // #nosec G302 -- see above
}

// stepFile returns the path of a step's marker.
func (b *build) stepFile(step int) string { return filepath.Join(b.stepsDir, strconv.Itoa(step)) }

// finishRootStep records that the root script has succeeded, as berth_checkpoint does for the other steps.
func (b *build) finishRootStep() error {
	if b.rootScript == "" {
		return nil
	}
	if err := os.WriteFile(b.stepFile(1), nil, 0o600); err != nil {
		return err
	}

	// File timestamps are coarse. Wait, so that the next step's files are newer than the marker.
	time.Sleep(timestampTick)
	return nil
}

// readProgress returns the progress of scripts that have ended. The scripts could forge it, but that's harmless: it
// only decides which later setups can start from this image, and those are always from the same repository.
func (b *build) readProgress(started time.Time, succeeded bool) *progress {
	// After a success, the markers are incomplete: the last step writes none, and a step can exit early with status 0.
	if succeeded {
		return &progress{started: started, succeeded: true, finished: setupcache.CountSteps(b.rootScript, b.script)}
	}

	// The failed step is the first one without a marker. It started when the step before it finished.
	p := &progress{started: started, failedStepStarted: started}
	for {
		marker, err := os.Lstat(b.stepFile(p.finished + 1))
		if err != nil {
			return p
		}
		p.finished++
		p.failedStepStarted = changeTime(marker)
	}
}
