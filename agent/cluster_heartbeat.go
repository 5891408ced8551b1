package agent

import (
	"context"
	"maps"
	"slices"
	"time"

	"berth/internal/retry"
	"berth/model"
)

// Heartbeats tell the cluster that the node is alive, and report each run's lifetime: how long its process has been
// running. The cluster bills for that time and renews the run's lease, which is how long the run may keep going
// without contacting the cluster.

const (
	heartbeatTimeout      = 2 * model.HeartbeatInterval
	heartbeatWarnInterval = 5 * time.Minute  // how often to warn while heartbeats are failing
	saveLifetimeInterval  = 30 * time.Second // how often to save the runs' lifetimes to disk
)

// sendHeartbeats sends heartbeats until ctx is done. It also saves the runs' lifetimes to disk, in case a run exits
// while the agent is down.
func (a *Agent) sendHeartbeats(ctx context.Context) {
	// These are times on the boot clock. Each is 0 until the event has happened.
	var lastWarning, lastSaved, lastSuccess time.Duration
	for ctx.Err() == nil {
		heartbeat := a.newHeartbeat()
		now := a.cfg.Boottime()
		if lastSaved == 0 || now >= lastSaved+saveLifetimeInterval {
			lastSaved = now
			a.saveLifetimes(heartbeat.Runs)
		}

		err := a.sendHeartbeat(ctx, heartbeat)
		if err == nil {
			// Runs whose processes haven't started yet accrue startup time. Count at most one heartbeat interval, to
			// leave out any time that the node was offline.
			a.addStartupTime(min(now-lastSuccess, model.HeartbeatInterval))
			lastWarning = 0 // warn right away about the next failure
			lastSuccess = now
		} else if lastWarning == 0 || now >= lastWarning+heartbeatWarnInterval {
			lastWarning = now
			a.warn("heartbeat failed, so leases aren't being renewed; will retry", err)
		}

		offline := now-lastSuccess >= offlineAfter
		a.offline.Store(offline)
		if offline {
			// A gang is a group of runs that must stop together. The cluster normally stops the rest when one exits.
			a.stopEndedGangs()
		}

		retry.Sleep(ctx, model.HeartbeatInterval, a.heartbeatNow)
	}

	// The agent is stopping, so save the latest values.
	a.saveLifetimes(a.newHeartbeat().Runs)
}

// needsHeartbeat reports whether an update from the cluster calls for an immediate heartbeat. There are two cases:
//   - The update is a snapshot. That means that the agent has just connected, so earlier heartbeats may have failed.
//   - A lease's expiry is measured on the clock of a different boot of this node. The lease is unusable until the
//     leader converts the expiry to the current boot's clock, for which the leader needs a heartbeat's timestamp.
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
			FrozenMS:  r.process.frozenMS,
			PulledMiB: r.startup.pulledMiB,
		})
	}
	return heartbeat
}
