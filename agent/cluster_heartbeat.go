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
	heartbeatWarnInterval = 5 * time.Minute  // how often to warn while heartbeats are failing
	saveLifetimeInterval  = 30 * time.Second // how often to save the runs' lifetimes to disk
)

// sendHeartbeats sends heartbeats until ctx is done. Each one carries the lifetime of every run, which is how long its
// process has been running. The lifetimes are also saved to disk, in case a run exits while the agent is down.
func (a *Agent) sendHeartbeats(ctx context.Context) {
	var lastWarning, lastSaved, lastAnswered time.Duration
	for ctx.Err() == nil {
		heartbeat := a.newHeartbeat()
		now := a.cfg.Boottime()
		if lastSaved == 0 || now >= lastSaved+saveLifetimeInterval {
			lastSaved = now
			a.saveLifetimes(heartbeat.Runs)
		}

		err := a.sendHeartbeat(ctx, heartbeat)
		if err == nil {
			a.addStartupTime(min(now-lastAnswered, model.HeartbeatInterval))
			lastWarning = 0
			lastAnswered = now
		} else if lastWarning == 0 || now >= lastWarning+heartbeatWarnInterval {
			lastWarning = now
			a.warn("heartbeat failed, so leases aren't being renewed; will retry", err)
		}

		offline := now-lastAnswered >= offlineAfter
		a.offline.Store(offline)
		if offline {
			a.stopEndedGangs()
		}

		retry.Sleep(ctx, model.HeartbeatInterval, a.heartbeatNow)
	}
	a.saveLifetimes(a.newHeartbeat().Runs)
}

// needsHeartbeat reports whether a view calls for an immediate heartbeat. A snapshot marks first contact, so earlier
// heartbeats may have failed. And the leader needs a heartbeat to convert a lease's end to this boot's clock.
func (a *Agent) needsHeartbeat(view *model.AssignmentView) bool {
	if view.Snapshot {
		return true
	}
	return slices.ContainsFunc(view.Upsert, func(assignment model.Assignment) bool {
		return assignment.Lease != nil && assignment.Lease.End.BootID != a.cfg.BootID
	})
}

func (a *Agent) sendHeartbeat(ctx context.Context, heartbeat model.Heartbeat) error {
	ctx, cancel := context.WithTimeout(ctx, heartbeatTimeout)
	defer cancel()
	return a.cfg.Cluster.Heartbeat(ctx, heartbeat)
}

// newHeartbeat returns a heartbeat that lists the active runs and their current lifetimes.
func (a *Agent) newHeartbeat() model.Heartbeat {
	a.mu.Lock()
	defer a.mu.Unlock()

	heartbeat := model.Heartbeat{Node: a.cfg.Node, Stamp: a.bootTimestamp()}
	for _, run := range slices.Sorted(maps.Keys(a.runners)) {
		assignment := a.view.assignments[run]
		if assignment == nil || assignment.Phase.IsTerminal() {
			continue
		}

		r := a.runners[run]
		lived := a.lifetimeAt(r, heartbeat.Stamp.BoottimeMS)
		heartbeat.Runs = append(heartbeat.Runs, model.RunLifetime{
			Run:       run,
			LivedMS:   lived,
			EndMS:     r.process.leaseEndMS,
			Unused:    r.process.unused,
			PulledMiB: r.startup.pulledMiB,
		})
	}
	return heartbeat
}
