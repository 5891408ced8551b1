package setup

import (
	"os"
	"path/filepath"
	"strconv"
	"time"

	"berth/model/setupcache"
)

// progress records how far a setup's scripts got, and when. Comparing its times with a file's change time tells which
// step wrote the file.
type progress struct {
	started   time.Time
	stepEnds  []time.Time // one for each finished step
	succeeded bool
}

func (p *progress) finished() int { return len(p.stepEnds) }

// endOf returns when the given number of steps had finished. If that never happened, it returns the current time.
func (p *progress) endOf(steps int) time.Time {
	switch {
	case steps == 0:
		return p.started
	case steps > p.finished():
		return time.Now()
	}
	return p.stepEnds[steps-1]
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
	p := &progress{started: started, succeeded: succeeded}
	for step := 1; step <= setupcache.CountSteps(b.rootScript, b.script); step++ {
		info, err := os.Lstat(b.stepFile(step))
		switch {
		case err == nil:
			p.stepEnds = append(p.stepEnds, changeTime(info))
		case succeeded: // no checkpoint follows the last step, or one that calls exit
			p.stepEnds = append(p.stepEnds, time.Now())
		default:
			return p
		}
	}
	return p
}
