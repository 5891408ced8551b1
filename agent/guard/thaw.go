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

// thawLater thaws a run's cgroups after ThawDelay. The request isn't saved to disk, because a guard that quits thaws
// them right away.
func (s *Server) thawLater(run string, cgroups []string) {
	// The address of cgroups identifies this call.
	s.thaws.Store(run, &cgroups)

	s.deadlines.goroutines.Go(func() {
		retry.Sleep(s.deadlines.ctx, ThawDelay, nil)
		if !s.thaws.CompareAndDelete(run, &cgroups) {
			return
		}

		for _, dir := range cgroups {
			if err := s.processes.thawCgroup(dir); err != nil {
				_ = s.deadlines.recordFailure(fmt.Errorf("thaw run %s: %w", run, err))
			}
		}
	})
}

func (hostProcesses) thawCgroup(dir string) error {
	if err := checkCgroupDir(dir); err != nil {
		return ignoreGone(err)
	}
	return errors.Join(ignoreGone(writeCgroupFile(dir, freezerState, "THAWED")), ignoreGone(writeCgroupFile(dir, "cgroup.freeze", "0")))
}
