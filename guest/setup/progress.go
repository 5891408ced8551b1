package setup

import (
	"os"
	"path/filepath"
	"strconv"
	"time"

	"berth/model/setupcache"
)

// An incremental setup's progress is counted in steps. The root script is the first step, if there is one, and each
// top-level command of the other script is another. Between those commands, the client inserts calls to the shell
// function berth_checkpoint, which creates a file in stepsDir.

// progress records how far a setup's scripts got, and when. Comparing its times with a file's change time tells whether
// the scripts wrote the file, and whether it was the failed step that wrote it.
type progress struct {
	started   time.Time
	succeeded bool

	// finished is how many steps succeeded.
	finished int

	// failedStepStarted is only set if the scripts failed.
	failedStepStarted time.Time
}

// createStepsDir creates the directory in which each finished step leaves a file that's named after its number.
func (b *build) createStepsDir() error {
	if err := os.RemoveAll(b.stepsDir); err != nil {
		return err
	}
	if err := os.Mkdir(b.stepsDir, 0o700); err != nil {
		return err
	}
	return os.Chmod(b.stepsDir, 0o733) // #nosec G302 -- for the image's user; unlike Mkdir, Chmod ignores the umask
}

func (b *build) stepFile(step int) string { return filepath.Join(b.stepsDir, strconv.Itoa(step)) }

// finishRootStep records that the root script has succeeded, as berth_checkpoint does for the other steps.
func (b *build) finishRootStep() error {
	if b.rootScript == "" {
		return nil
	}
	defer time.Sleep(timestampTick) // so that the next step's files are newer
	return os.WriteFile(b.stepFile(1), nil, 0o600)
}

// readProgress returns the progress of scripts that have ended. The scripts could forge it, but that's harmless: it
// only decides which later setups can start from this image, and those are always from the same repository.
func (b *build) readProgress(started time.Time, succeeded bool) *progress {
	// Don't count files after a success. The last step has no checkpoint, and a step that calls exit skips the rest.
	if succeeded {
		return &progress{started: started, succeeded: true, finished: setupcache.CountSteps(b.rootScript, b.script)}
	}

	// The failed step is the first one without a file. It started when the step before it finished.
	p := &progress{started: started, failedStepStarted: started}
	for {
		info, err := os.Lstat(b.stepFile(p.finished + 1))
		if err != nil {
			return p
		}
		p.finished++
		p.failedStepStarted = changeTime(info)
	}
}
