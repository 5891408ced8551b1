package guard

import (
	"errors"
	"fmt"
	"time"

	"berth/internal/retry"
)

// ThawDelay is longer than any pause of a container for a copy of its disk. The guard ends a pause in which berthd has died.
const ThawDelay = 10 * time.Second

// thawLater stores nothing: a guard that quits thaws at once.
func (s *Server) thawLater(run string, cgroups []string) {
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
