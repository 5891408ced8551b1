// Package pressure reports resource pressure in running containers: memory, processes, disk space and /dev/shm. The
// container survives these conditions, so the user would otherwise see only a process failing. The pressure is reported
// as the run's reason and message.
//
// Two other problems are reported the same way: a service that has stopped answering, and a program that can't use the
// GPU.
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
	// Interval is the time between measurements.
	Interval = 2 * time.Second
	// ShownFor is how long pressure is still reported after the kernel has killed a process or refused to create one.
	ShownFor = time.Hour
	// MaxPause is the longest wait between a report about a run and the next one. The wait doubles with each report,
	// because every report becomes a Raft log entry, and a process could otherwise cause an endless stream of them.
	MaxPause = time.Minute
)

// Config configures Watch. All fields are required.
type Config struct {
	Runs     func() []*model.Assignment // returns the runs to measure
	Measure  func(ctx context.Context, run string) (runtime.ResourcePressure, error)
	Report   func(model.Report)
	Boottime func() time.Duration
	// UnresponsiveSince returns when a service stopped answering, or the zero time if the run has no such problem.
	UnresponsiveSince func(run string) time.Time
	// CheckCUDA says why a program for a major CUDA version can't use a run's GPUs, or returns "" if it can.
	CheckCUDA func(a *model.Assignment, major int) string
}

// Watch measures the runs every Interval and reports changes, until ctx is done.
func Watch(ctx context.Context, cfg Config) {
	runs := map[string]*runState{}
	for ctx.Err() == nil {
		current := map[string]*runState{} // replaces runs, which drops the ones that are gone
		for _, a := range cfg.Runs() {
			s := runs[a.Run]
			if s == nil {
				s = &runState{}
			}
			current[a.Run] = s

			measured, err := cfg.Measure(ctx, a.Run)
			if err != nil {
				continue // another part of the agent reports an unavailable container runtime
			}

			s.unresponsiveSince = cfg.UnresponsiveSince(a.Run)
			s.cudaProblem = cfg.CheckCUDA(a, measured.CUDAMajor)
			if report := s.update(a, measured, cfg.Boottime()); report != nil {
				cfg.Report(model.Report{Runs: []model.RunReport{*report}})
			}
		}

		runs = current
		retry.Sleep(ctx, Interval, nil)
	}
}

// runState is what Watch remembers about a run.
type runState struct {
	measured bool    // whether the run has been measured before
	oomKills counter // processes killed for lack of memory
	refusals counter // processes that couldn't be created because of the PID limit
	// unresponsiveSince is the latest result of Config.UnresponsiveSince.
	unresponsiveSince time.Time
	// cudaProblem is the latest result of Config.CheckCUDA.
	cudaProblem string
	// message is the latest report's message, or empty if there was no pressure.
	message string
	// pause is the minimum wait after the latest report, and nextReport is when it ends, on the boot clock.
	pause, nextReport time.Duration
}

// counter tracks one of the kernel's event counters.
type counter struct {
	value      int64
	when       string        // when the counter last increased, worded for the message
	shownUntil time.Duration // on the boot clock
}

// set records the counter's current value, and reports whether it has increased within the last ShownFor.
func (c *counter) set(value int64, when string, now time.Duration) bool {
	if value > c.value {
		*c = counter{value: value, when: when, shownUntil: now + ShownFor}
	}
	return now < c.shownUntil
}

// update records a measurement and returns the report to send. It returns nil if the cluster is already up to date, or
// if it's too soon for another report.
func (s *runState) update(a *model.Assignment, measured runtime.ResourcePressure, now time.Duration) *model.RunReport {
	reason, message := s.describe(a, measured, now)
	// a.ResourcePressure is the reason that the cluster has on record for the run.
	if !s.measured && reason == a.ResourcePressure {
		// The previous berthd process already reported this pressure. Treat the message as sent, because only the
		// original message says when the event happened.
		s.message = message
	}
	s.measured = true

	upToDate := reason == a.ResourcePressure && message == s.message
	if upToDate || now < s.nextReport {
		return nil
	}

	// Double the pause, or start over if the run has been quiet for a while.
	if now > s.nextReport+MaxPause {
		s.pause = 0
	}
	s.pause = min(max(2*s.pause, Interval), MaxPause)
	s.nextReport = now + s.pause

	s.message = message
	report := &model.RunReport{
		Run:     a.Run,
		Epoch:   a.Epoch,
		Phase:   model.PhaseRunning,
		Reason:  cmp.Or(reason, "running"),
		Message: cmp.Or(message, model.MessageRunning),
	}
	if s.cudaProblem != "" {
		report.NeedsCUDA = measured.CUDAMajor
	}
	return report
}

// describe returns the reason for a run's most urgent resource pressure, and a message that covers all of it. Both are
// empty if there's no pressure. It also records the measured numbers of OOM kills and refused processes, since those
// only count as pressure for a while after they increase.
func (s *runState) describe(
	a *model.Assignment, measured runtime.ResourcePressure, now time.Duration,
) (reason, message string) {
	// The checks below are in order of urgency, so the first reason wins.
	var parts []string
	add := func(partReason, text string) {
		reason = cmp.Or(reason, partReason)
		parts = append(parts, text)
	}

	// On the first measurement, the events may have happened before berthd started, so their time is unknown.
	when := "earlier"
	if s.measured {
		when = "at " + words.ExactTime(time.Now())
	}

	if !s.unresponsiveSince.IsZero() {
		add(model.ReasonUnresponsive, fmt.Sprintf(
			"the server hasn't answered a health check or a request since %s. If it's hung: berth restart %s",
			words.ExactTime(s.unresponsiveSince), a.Name))
	}

	if measured.Disk != runtime.DiskHasSpace {
		add(model.ReasonStorageFull, DescribeDisk(a, measured.Disk))
	}

	if measured.IsShmFull {
		add(model.ReasonShmFull, fmt.Sprintf(
			"/dev/shm is full (%s), which causes bus errors. Delete files there or raise --shm-size",
			words.Size(a.Spec.ShmSize(a.Resources.MemoryMiB))))
	}

	if recent := s.oomKills.set(measured.OOMKills, when, now); recent {
		add(model.ReasonChildOOM, fmt.Sprintf(
			"a process ran out of memory %s (limit %s, %d killed so far). Request more with --memory",
			s.oomKills.when, words.Size(a.Resources.MemoryMiB), s.oomKills.value))
	}

	if recent := s.refusals.set(measured.RefusedProcesses, when, now); recent {
		add(model.ReasonPidsLimit, fmt.Sprintf(
			"hit the process and thread limit (%d) %s. Raise it with --pids-limit",
			a.Spec.MaxPids(a.Resources.CPUMilli), s.refusals.when))
	}

	// Keep this part last, because the cluster appends to it the names of the nodes that could run the program.
	if s.cudaProblem != "" {
		add(model.ReasonCUDATooNew, s.cudaProblem)
	}
	return reason, strings.Join(parts, "; ")
}

// DescribeDisk returns a message that says whether a run's disk is out of space or inodes, and what to do about it.
func DescribeDisk(a *model.Assignment, disk runtime.DiskPressure) string {
	problem := "is full"
	if disk == runtime.DiskOutOfInodes {
		problem = "is out of inodes (too many files)"
	}
	size := words.Size(containerspec.DiskMiB(a))
	return fmt.Sprintf("%s volume %s. Delete files or request more with --storage", size, problem)
}
