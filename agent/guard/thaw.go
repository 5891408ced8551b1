package guard

import (
	"errors"
	"fmt"
	"time"

	"berth/internal/retry"
)

// ThawDelay is how long the guard waits before thawing a container that berthd has paused to copy its disk. It's longer
// than any such pause, so it matters only if berthd dies before thawing the container itself.
const ThawDelay = 10 * time.Second

// thawLater thaws a run's cgroups after ThawDelay, unless another call for the same run supersedes this one. The
// request isn't saved to disk, because a guard that's quitting thaws the cgroups right away.
func (s *Server) thawLater(run string, cgroups []string) {
	// Store a pointer, which is unique to this call, so that the goroutine can tell whether it has been superseded.
	s.thaws.Store(run, &cgroups)

	s.deadlines.goroutines.Go(func() {
		retry.Sleep(s.deadlines.ctx, ThawDelay, nil) // returns early if the guard is quitting
		if latest := s.thaws.CompareAndDelete(run, &cgroups); !latest {
			return // a later call has replaced this one
		}

		for _, dir := range cgroups {
			if err := s.processes.thawCgroup(dir); err != nil {
				_ = s.deadlines.recordFailure(fmt.Errorf("thaw run %s: %w", run, err))
			}
		}
	})
}

// thawCgroup implements processKiller. A cgroup that no longer exists isn't an error.
func (hostProcesses) thawCgroup(dir string) error {
	if err := checkCgroupDir(dir); err != nil {
		return ignoreGone(err)
	}

	// Try the control files for both cgroup versions. A cgroup has at most one of them.
	v1Err := writeCgroupFile(dir, freezerState, "THAWED")
	v2Err := writeCgroupFile(dir, "cgroup.freeze", "0")
	return errors.Join(ignoreGone(v1Err), ignoreGone(v2Err))
}
