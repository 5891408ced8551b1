package setup

import (
	"os"
	"path/filepath"
	"strconv"
	"time"

	"berth/model/setupcache"
)

// progress records how far a setup's scripts got, and when. Comparing its times with a file's change time tells whether
// the scripts wrote the file, and whether a step did that before it failed.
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
	defer time.Sleep(timestampTick)
	return os.WriteFile(b.stepFile(1), nil, 0o600)
}

// readProgress returns the progress of scripts that have ended. The scripts can forge it, but it only affects starting
// images, which other repositories never use.
func (b *build) readProgress(started time.Time, succeeded bool) *progress {
	if succeeded { // no checkpoint follows the last step, or one that calls exit
		return &progress{started: started, succeeded: true, finished: setupcache.CountSteps(b.rootScript, b.script)}
	}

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
