// Package pressure reports resource pressure in running containers: memory, processes, disk space and /dev/shm. The
// container survives these conditions, so the user would otherwise see only a process failing. The pressure is reported
// as the run's reason and message.
package pressure

import (
	"cmp"
	"context"
	"fmt"
	"strings"
	"time"

	"berth/agent/containerspec"
	"berth/internal/retry"
	"berth/internal/words"
	"berth/model"
	"berth/runtime"
)

const (
	// Interval is the time between two measurements.
	Interval = 2 * time.Second
	// ShownFor is how long the pressure is reported after the kernel has killed or refused a process.
	ShownFor = time.Hour
	// MaxPause limits the pause after a report about a run, during which further changes aren't reported. The pause
	// doubles with each report, because each report is an entry in the Raft log, and a program can cause changes without
	// end.
	MaxPause = time.Minute
)

// Config configures Watch. All fields are required.
type Config struct {
	Runs     func() []*model.Assignment // returns the runs to measure
	Measure  func(ctx context.Context, run string) (runtime.ResourcePressure, error)
	Report   func(model.Report)
	Boottime func() time.Duration
}

// Watch measures the runs at each Interval until ctx ends, and reports changes.
func Watch(ctx context.Context, cfg Config) {
	runs := map[string]*runState{}
	for ctx.Err() == nil {
		current := map[string]*runState{}
		for _, a := range cfg.Runs() {
			s := cmp.Or(runs[a.Run], &runState{})
			current[a.Run] = s
			measured, err := cfg.Measure(ctx, a.Run)
			if err != nil {
				continue // another part of the agent reports an unavailable container runtime
			}
			if report := s.update(a, measured, cfg.Boottime()); report != nil {
				cfg.Report(model.Report{Runs: []model.RunReport{*report}})
			}
		}

		runs = current
		retry.Sleep(ctx, Interval, nil)
	}
}

// runState is what Watch remembers of a run. Times are on the boot clock.
type runState struct {
	measured           bool
	oomKills, refusals counter
	message            string        // of the latest report; empty: no pressure
	pause, nextReport  time.Duration // length and end of the pause after the latest report
}

// counter follows a counter of the kernel.
type counter struct {
	value      int64
	when       string // time of the latest increase, as text for the message
	shownUntil time.Duration
}

// set stores the present value, and reports whether the counter has increased within ShownFor.
func (c *counter) set(value int64, when string, now time.Duration) bool {
	if value > c.value {
		*c = counter{value, when, now + ShownFor}
	}
	return now < c.shownUntil
}

// update returns the report that follows from a measurement; nil: the cluster is up to date, or the report must wait.
func (s *runState) update(a *model.Assignment, measured runtime.ResourcePressure, now time.Duration) *model.RunReport {
	reason, message := s.describe(a, measured, now)
	if !s.measured && reason == a.ResourcePressure { // an earlier daemon has reported the pressure, with the right time
		s.message = message
	}

	s.measured = true
	if reason == a.ResourcePressure && message == s.message || now < s.nextReport {
		return nil
	}

	if now > s.nextReport+MaxPause {
		s.pause = 0
	}

	s.message = message
	s.pause = min(max(2*s.pause, Interval), MaxPause)
	s.nextReport = now + s.pause
	return &model.RunReport{
		Run:     a.Run,
		Epoch:   a.Epoch,
		Phase:   model.PhaseRunning,
		Reason:  cmp.Or(reason, "running"),
		Message: cmp.Or(message, model.MessageRunning),
	}
}

// describe returns the reason for a run's most urgent resource pressure, and a message that covers all of it. Both are empty
// without pressure.
func (s *runState) describe(a *model.Assignment, measured runtime.ResourcePressure, now time.Duration) (reason, message string) {
	var parts []string
	add := func(partReason, text string) { reason, parts = cmp.Or(reason, partReason), append(parts, text) }
	when := "earlier" // the counters may be older than this daemon
	if s.measured {
		when = "at " + words.ExactTime(time.Now())
	}
	if measured.Disk != runtime.DiskHasSpace {
		add(model.ReasonStorageFull, DescribeDisk(a, measured.Disk))
	}

	if measured.IsShmFull {
		add(model.ReasonShmFull, fmt.Sprintf("/dev/shm is full (%s), which causes bus errors. Delete files there or raise --shm-size",
			words.Size(a.Spec.ShmSize(a.Resources.MemoryMiB))))
	}

	if s.oomKills.set(measured.OOMKills, when, now) {
		add(model.ReasonChildOOM, fmt.Sprintf("a process ran out of memory %s (limit %s, %d killed so far). Request more with --memory",
			s.oomKills.when, words.Size(a.Resources.MemoryMiB), s.oomKills.value))
	}

	if s.refusals.set(measured.RefusedProcesses, when, now) {
		add(model.ReasonPidsLimit, fmt.Sprintf("hit the process and thread limit (%d) %s. Raise it with --pids-limit",
			a.Spec.MaxPids(a.Resources.CPUMilli), s.refusals.when))
	}
	return reason, strings.Join(parts, "; ")
}

// DescribeDisk says what the disk of a run lacks, and what to do.
func DescribeDisk(a *model.Assignment, disk runtime.DiskPressure) string {
	problem := "is full"
	if disk == runtime.DiskOutOfInodes {
		problem = "is out of inodes (too many files)"
	}
	return fmt.Sprintf("%s volume %s. Delete files or request more with --storage", words.Size(containerspec.DiskMiB(a)), problem)
}
