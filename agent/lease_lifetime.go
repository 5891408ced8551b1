package agent

import (
	"time"

	"berth/agent/checkpoint"
	"berth/model"
)

// The lifetime of a run is the time for which its process has run; the cluster charges for it. Two goroutines need it:
// the runner of the run has it in progress.lifecycle, which is saved to disk, and the heartbeats have it in processInfo.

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

// lifetimeAt returns how long a runner's process had lived at a time. Recent time in which the GPU driver hasn't answered
// is reported later: a GPU may turn out to be broken, and the cluster never takes a charge back. lifetimeAt checks that
// the process still exists, so that the lifetime is never too long. The caller holds Agent.mu.
func (a *Agent) lifetimeAt(r *runner, at int64) int64 {
	s := &r.process
	if s.startedMS == 0 || s.pid == 0 {
		return s.livedMS
	}
	if ticks, err := a.cfg.ProcessStart(s.pid); err == nil && ticks == s.startTicks {
		use := a.gpuUseOf(r.run)
		s.addLifetime(use.decidedMS(at-s.startedMS), use)
	}
	return s.livedMS
}

// publishProcess copies the state of the run's process to w.process, which the heartbeats read. In the other direction,
// publishProcess copies the lifetime that the heartbeats have measured to the run's lifecycle.
func (r *runner) publishProcess() {
	a := r.agent
	l := &r.progress.lifecycle
	a.mu.Lock()
	defer a.mu.Unlock()

	l.LivedMS = max(l.LivedMS, r.process.livedMS)
	next := processInfo{livedMS: l.LivedMS, unused: r.process.unused}
	if l.BootID == a.cfg.BootID && !r.progress.guard.deadlineUnknown {
		next.leaseEndMS = l.Lease.Kill
	}

	if l.BootID == a.cfg.BootID && l.StartedMS != 0 {
		next.startedMS = l.StartedMS
		next.pid = r.process.pid
		next.startTicks = r.process.startTicks
		switch {
		case r.container == nil || r.container.Pid == 0:
			next.pid = 0
			if r.progress.exitedMS != 0 { // the exact end is known
				lived := max(0, r.progress.exitedMS-l.StartedMS)
				next.addLifetime(lived, a.gpuUseOf(r.run))
				next.livedMS = lived
			}
		case r.container.Pid != r.process.pid:
			ticks, err := a.cfg.ProcessStart(r.container.Pid)
			next.pid = r.container.Pid
			next.startTicks = ticks
			if err != nil {
				next.pid = 0
			}
		}
	}

	r.process = next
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
func (r *runner) saveLifecycle(l checkpoint.Lifecycle) error {
	r.progress.lifecycle = l
	r.publishProcess()
	return r.agent.checkpoint.SaveLifecycle(r.run, r.progress.lifecycle)
}

// recordStart stores when the run's process started. A zero time means now. An error means that the checkpoint can't be
// written.
func (r *runner) recordStart(at time.Time) error {
	a := r.agent
	l := r.progress.lifecycle
	if l.StartedMS != 0 {
		return nil
	}

	l.BootID = a.cfg.BootID
	start := a.cfg.Boottime()
	if !at.IsZero() {
		start = r.toBootClock(at)
	}

	l.StartedMS = (start + time.Millisecond - 1).Milliseconds() // rounded up, so that a part of a millisecond isn't charged
	l.StartedMS -= l.Restarts.EarlierMS
	r.progress.exitedMS = 0
	r.logStart()
	return r.saveLifecycle(l)
}

// toBootClock converts a time to the boot clock; a time in the future becomes now.
func (r *runner) toBootClock(at time.Time) time.Duration {
	now := r.agent.cfg.Boottime()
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
