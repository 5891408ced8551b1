package agent

import (
	"time"

	"berth/agent/checkpoint"
	"berth/internal/retry"
	"berth/model"
)

// A run's lifetime is a duration: how long its process has been running. That's what the cluster charges for. It's kept
// in two places, because two goroutines need it. The runner, which manages the run, uses progress.lifecycle, the run's
// record in the checkpoint file. The heartbeat loop uses processInfo. publishProcess keeps the two in sync.
//
// A local restart is when an offline node replaces a run's exited process by itself. The lifetime then covers all of
// the run's processes.

// processInfo is what the heartbeat loop knows about a run's process. It's guarded by Agent.mu.
type processInfo struct {
	// startedMS is when the process started on this boot's clock, or 0 if it hasn't.
	startedMS int64
	// livedMS is how long the process is known to have run.
	livedMS int64
	// unused is how much of livedMS the GPUs spent idle or broken.
	unused model.UnusedTime
	// frozenMS is the part of unused.BrokenMS in which the container was frozen because the node's disk was full.
	frozenMS int64
	// pid is 0 unless the process is running.
	pid int
	// leaseEndMS is when the guard, the process that enforces deadlines, will kill the run unless the cluster renews
	// its lease. It's 0 if no such kill is known to be scheduled.
	leaseEndMS int64
	// startTicks is the start time from /proc/PID/stat. It keeps a reused PID from being mistaken for the process.
	startTicks uint64
}

// lifetimeAt advances the lifetime of r's process to the boot clock time atMS, and returns it. To avoid overcharging,
// it first checks that the process still exists. It also withholds recent time during which the GPU driver was
// unresponsive, because a GPU may turn out to be broken and the cluster never refunds a charge.
//
// The caller must hold a.mu.
func (a *Agent) lifetimeAt(r *runner, atMS int64) int64 {
	process := &r.process
	running := process.startedMS != 0 && process.pid != 0
	if !running {
		return process.livedMS
	}

	ticks, err := a.cfg.ProcessStart(process.pid)
	if err != nil || ticks != process.startTicks {
		return process.livedMS // the process has exited
	}

	use := a.gpuUseOf(r.run)
	frozenMS := process.frozenMS
	process.addLifetime(use.reportableMS(atMS-process.startedMS), use)
	if process.frozenMS != frozenMS {
		retry.Notify(r.wake) // the run's max duration now ends later
	}
	return process.livedMS
}

// publishProcess copies the state of the run's process to r.process, for the heartbeat loop to read. It also copies
// the lifetime that the heartbeat loop has measured back to the run's lifecycle.
func (r *runner) publishProcess() {
	a := r.agent
	lifecycle := &r.progress.lifecycle
	a.mu.Lock()
	defer a.mu.Unlock()

	// Start from the longer of the two lifetimes, and fill in the rest of next below.
	lifecycle.LivedMS = max(lifecycle.LivedMS, r.process.livedMS)
	lifecycle.FrozenMS = max(lifecycle.FrozenMS, r.process.frozenMS)
	next := processInfo{livedMS: lifecycle.LivedMS, unused: r.process.unused, frozenMS: lifecycle.FrozenMS}

	// Times that were saved before a reboot mean nothing on this boot's clock.
	sameBoot := lifecycle.BootID == a.cfg.BootID
	if sameBoot && !r.progress.guard.deadlineUnknown {
		next.leaseEndMS = lifecycle.Lease.Kill
	}

	if sameBoot && lifecycle.StartedMS != 0 {
		next.startedMS = lifecycle.StartedMS
		r.observeProcess(&next)
	}

	r.process = next
	lifecycle.Unused = next.unused
}

// observeProcess fills in next with the current state of the run's process, which started at next.startedMS. r.process
// still holds the previous state. The caller must hold Agent.mu.
func (r *runner) observeProcess(next *processInfo) {
	a := r.agent
	next.pid = r.process.pid
	next.startTicks = r.process.startTicks

	if exited := r.container == nil || r.container.Pid == 0; exited {
		next.pid = 0
		if r.progress.exitedMS != 0 {
			// The exit time gives the exact lifetime, which replaces the last measurement even if that was higher.
			lived := max(0, r.progress.exitedMS-next.startedMS)
			next.addLifetime(lived, a.gpuUseOf(r.run)) // updates the idle and broken time
			next.livedMS = lived
		}
		return
	}

	if r.container.Pid != r.process.pid {
		// This is a new process, so note its start time to recognize it later.
		ticks, err := a.cfg.ProcessStart(r.container.Pid)
		next.pid = r.container.Pid
		next.startTicks = ticks
		if err != nil {
			next.pid = 0 // it has already exited
		}
	}
}

// saveLifetimes saves the runs' lifetimes to disk. A failure is only logged, because the saved values only matter for
// runs whose exit time is unknown.
func (a *Agent) saveLifetimes(runs []model.RunLifetime) {
	if err := a.checkpoint.SaveLifetimes(runs); err != nil {
		a.warn("failed to save run durations", err)
	}
}

// saveLifecycle updates the run's lifecycle in memory and on disk.
func (r *runner) saveLifecycle(l checkpoint.Lifecycle) error {
	r.progress.lifecycle = l
	r.publishProcess()
	return r.agent.checkpoint.SaveLifecycle(r.run, r.progress.lifecycle)
}

// recordStart records at as the start time of the run's process, unless one is already recorded. If at is zero, it uses
// the current time. It returns an error only if the checkpoint can't be written.
func (r *runner) recordStart(at time.Time) error {
	a := r.agent
	lifecycle := r.progress.lifecycle
	if lifecycle.StartedMS != 0 {
		return nil
	}

	lifecycle.BootID = a.cfg.BootID
	start := a.cfg.Boottime()
	if !at.IsZero() {
		start = r.toBootClock(at)
	}

	// Round up, so that a fraction of a millisecond isn't charged. After a local restart, backdate the start so that
	// the lifetime includes the earlier processes.
	startMS := (start + time.Millisecond - 1).Milliseconds()
	lifecycle.StartedMS = startMS - lifecycle.Restarts.EarlierMS
	lifecycle.StartingMS = 0
	lifecycle.Origin = time.Now().UTC().Add(milliseconds(lifecycle.StartedMS) - a.cfg.Boottime())

	r.progress.exitedMS = 0
	r.logStart()
	return r.saveLifecycle(lifecycle)
}

// toBootClock converts a wall clock time to the boot clock. A time in the future becomes now.
func (r *runner) toBootClock(at time.Time) time.Duration {
	now := r.agent.cfg.Boottime()
	return min(now, now-time.Since(at))
}

// livedMS returns the run's lifetime as of in, rounded down.
func (in *input) livedMS() int64 {
	p := &in.progress
	lifecycle := &p.lifecycle
	switch {
	case lifecycle.StartedMS == 0 || lifecycle.BootID != in.bootID:
		// No process has started during this boot, so only the saved value is available.
		return lifecycle.LivedMS
	case p.exitedMS != 0:
		return max(0, p.exitedMS-lifecycle.StartedMS)
	case in.isRunning():
		return max(0, in.nowMS()-lifecycle.StartedMS)
	default:
		// The process exited at an unknown time, so use the last measurement.
		return lifecycle.LivedMS
	}
}

func milliseconds(n int64) time.Duration { return time.Duration(n) * time.Millisecond }
