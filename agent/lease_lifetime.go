package agent

import (
	"time"

	"berth/agent/checkpoint"
	"berth/model"
)

// The lifetime of a run is the time for which its process has run; the cluster charges for it. Two goroutines need it:
// the worker of the run has it in progress.lifecycle, which is saved to disk, and the heartbeats have it in processInfo.

// processInfo is the state of a run's process for the heartbeat. Guarded by
// Agent.mu.
type processInfo struct {
	startedMS  int64            // on the clock of this boot; 0: not started
	livedMS    int64            // time for which the process is known to have run
	unused     model.UnusedTime // parts of livedMS in which GPUs were idle or broken
	pid        int              // 0: not running
	leaseEndMS int64            // when the guard process kills the run unless its lease is renewed; 0: never
	startTicks uint64           // from /proc/PID/stat, so that a reused pid isn't mistaken for the process
}

// lifetimeAt returns how long a worker's process had lived at a time. Recent time in which the GPU driver hasn't answered
// is reported later: a GPU may turn out to be broken, and the cluster never takes a charge back. lifetimeAt checks that
// the process still exists, so that the lifetime is never too long. The caller holds Agent.mu.
func (a *Agent) lifetimeAt(w *worker, at int64) int64 {
	s := &w.process
	if s.startedMS == 0 || s.pid == 0 {
		return s.livedMS
	}
	if ticks, err := a.cfg.ProcessStart(s.pid); err == nil && ticks == s.startTicks {
		use := a.gpuUseOf(w.run)
		s.addLifetime(use.decidedMS(at-s.startedMS), use)
	}
	return s.livedMS
}

// publishProcess copies the state of the run's process to w.process, which the heartbeats read. In the other direction,
// publishProcess copies the lifetime that the heartbeats have measured to the run's lifecycle.
func (w *worker) publishProcess() {
	a := w.agent
	l := &w.progress.lifecycle
	a.mu.Lock()
	defer a.mu.Unlock()

	l.LivedMS = max(l.LivedMS, w.process.livedMS)
	next := processInfo{livedMS: l.LivedMS, unused: w.process.unused}
	if l.BootID == a.cfg.BootID && !w.progress.guard.deadlineUnknown {
		next.leaseEndMS = l.Lease.Kill
	}

	if l.BootID == a.cfg.BootID && l.StartedMS != 0 {
		next.startedMS = l.StartedMS
		next.pid = w.process.pid
		next.startTicks = w.process.startTicks
		switch {
		case w.container == nil || w.container.Pid == 0:
			next.pid = 0
			if w.progress.exitedMS != 0 { // the exact end is known
				lived := max(0, w.progress.exitedMS-l.StartedMS)
				next.addLifetime(lived, a.gpuUseOf(w.run))
				next.livedMS = lived
			}
		case w.container.Pid != w.process.pid:
			ticks, err := a.cfg.ProcessStart(w.container.Pid)
			next.pid = w.container.Pid
			next.startTicks = ticks
			if err != nil {
				next.pid = 0
			}
		}
	}

	w.process = next
	l.Unused = next.unused
}

// saveLifetimes stores the lifetimes of runs on disk. A failure is only logged: the lifetimes matter only for runs
// whose exact end is unknown.
func (a *Agent) saveLifetimes(runs []model.RunLifetime) {
	if err := a.checkpoint.SaveLifetimes(runs); err != nil {
		a.warn("failed to save run durations", err)
	}
}

// saveLifecycle updates the lifecycle in memory and on disk.
func (w *worker) saveLifecycle(l checkpoint.Lifecycle) error {
	w.progress.lifecycle = l
	w.publishProcess()
	return w.agent.checkpoint.SaveLifecycle(w.run, w.progress.lifecycle)
}

// recordStart stores when the run's process started. A zero time means now. An error means that the checkpoint can't be
// written.
func (w *worker) recordStart(at time.Time) error {
	a := w.agent
	l := w.progress.lifecycle
	if l.StartedMS != 0 {
		return nil
	}

	l.BootID = a.cfg.BootID
	start := a.cfg.Boottime()
	if !at.IsZero() {
		start = w.toBootClock(at)
	}

	l.StartedMS = (start + time.Millisecond - 1).Milliseconds() // rounded up, so that a part of a millisecond isn't charged
	l.StartedMS -= l.Restarts.EarlierMS
	w.progress.exitedMS = 0
	w.logStart()
	return w.saveLifecycle(l)
}

// toBootClock converts a time to the boot clock; a time in the future becomes now.
func (w *worker) toBootClock(at time.Time) time.Duration {
	now := w.agent.cfg.Boottime()
	return min(now, now-time.Since(at))
}

// livedMS returns how long the run's process has lived, rounded down.
func (in *input) livedMS() int64 {
	p := &in.progress
	switch l := &p.lifecycle; {
	case l.StartedMS == 0 || l.BootID != in.bootID:
		return l.LivedMS
	case p.exitedMS != 0:
		return max(0, p.exitedMS-l.StartedMS)
	case in.isRunning():
		return max(0, in.nowMS()-l.StartedMS)
	default:
		return l.LivedMS
	}
}

func milliseconds(n int64) time.Duration { return time.Duration(n) * time.Millisecond }
