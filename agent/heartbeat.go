package agent

import (
	"context"
	"maps"
	"slices"
	"time"

	"berth/internal/retry"
	"berth/model"
)

const (
	heartbeatTimeout      = 2 * model.HeartbeatInterval
	heartbeatWarnInterval = 5 * time.Minute  // while heartbeats fail
	saveLifetimeInterval  = 30 * time.Second // between writes of the lifetimes to disk
)

// processInfo is the state of a run's process for the heartbeat. Guarded by
// Agent.mu.
type processInfo struct {
	startedMS  int64            // on the clock of this boot; 0: not started
	livedMS    int64            // time for which the process is known to have run
	unused     model.UnusedTime // parts of livedMS in which GPUs were idle or broken
	pid        int              // 0: not running
	leaseEndMS int64            // as stored with the guard; 0: none
	startTicks uint64           // from /proc/PID/stat, so that a reused pid isn't mistaken for the process
}

// sendHeartbeats sends a heartbeat with the lifetimes of all runs at every interval until ctx ends. sendHeartbeats also
// stores the lifetimes on disk, for runs that end while the agent isn't running.
func (a *Agent) sendHeartbeats(ctx context.Context) {
	var lastWarning, lastSaved, lastAnswered time.Duration
	for ctx.Err() == nil {
		b, now := a.newHeartbeat(), a.cfg.Boottime()
		if lastSaved == 0 || now >= lastSaved+saveLifetimeInterval {
			lastSaved = now
			a.saveLifetimes(b.Runs)
		}
		if err := a.sendHeartbeat(ctx, b); err == nil {
			a.addStartupTime(min(now-lastAnswered, model.HeartbeatInterval))
			lastWarning, lastAnswered = 0, now
		} else if lastWarning == 0 || now >= lastWarning+heartbeatWarnInterval {
			lastWarning = now
			a.warn("the heartbeats of this node fail, so leases aren't renewed; it will be tried again", err)
		}
		retry.Sleep(ctx, model.HeartbeatInterval, a.heartbeatNow)
	}
	a.saveLifetimes(a.newHeartbeat().Runs)
}

func (a *Agent) sendHeartbeat(ctx context.Context, b model.Heartbeat) error {
	ctx, cancel := context.WithTimeout(ctx, heartbeatTimeout)
	defer cancel()
	return a.cfg.Cluster.Heartbeat(ctx, b)
}

// newHeartbeat returns the live runs with their current lifetimes.
func (a *Agent) newHeartbeat() model.Heartbeat {
	a.mu.Lock()
	defer a.mu.Unlock()
	b := model.Heartbeat{Node: a.cfg.Node, Stamp: a.stamp()}
	for _, run := range slices.Sorted(maps.Keys(a.workers)) {
		if assignment := a.view.assignments[run]; assignment == nil || assignment.Phase.IsTerminal() {
			continue
		}
		w := a.workers[run]
		lived := a.lifetimeAt(w, b.Stamp.BoottimeMS)
		b.Runs = append(b.Runs, model.RunLifetime{Run: run, LivedMS: lived, EndMS: w.process.leaseEndMS, Unused: w.process.unused,
			PulledMiB: w.startup.pulledMiB})
	}
	return b
}

// lifetimeAt returns how long a worker's process had lived at a time, without the time that gpuUse.decidedMS holds back.
// lifetimeAt checks that the process still exists, so that the lifetime is never too long. The caller holds Agent.mu.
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
	a, l := w.agent, &w.progress.lifecycle
	a.mu.Lock()
	defer a.mu.Unlock()
	l.LivedMS = max(l.LivedMS, w.process.livedMS)
	next := processInfo{livedMS: l.LivedMS, unused: w.process.unused}
	if l.BootID == a.cfg.BootID && !w.progress.guard.deadlineUnknown {
		next.leaseEndMS = l.Lease.Kill
	}
	if l.BootID == a.cfg.BootID && l.StartedMS != 0 {
		next.startedMS = l.StartedMS
		next.pid, next.startTicks = w.process.pid, w.process.startTicks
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
			if next.pid, next.startTicks = w.container.Pid, ticks; err != nil {
				next.pid = 0
			}
		}
	}
	w.process, l.Unused = next, next.unused
}

// saveLifetimes stores the lifetimes of runs on disk. A failure is only logged: the lifetimes matter only for runs
// whose exact end is unknown.
func (a *Agent) saveLifetimes(runs []model.RunLifetime) {
	if err := a.checkpoint.SaveLifetimes(runs); err != nil {
		a.warn("the lifetimes of runs can't be stored", err)
	}
}
