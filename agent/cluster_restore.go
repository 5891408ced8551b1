package agent

import (
	"errors"
	"fmt"

	"berth/model"
	"berth/runtime"
)

// errRestart makes Agent.Run reset the agent and restart its loops, without exiting the process. Only the checkpoint
// survives, so the agent reports everything to the cluster again.
var errRestart = errors.New("restarting agent (containers keep running)")

// These errors wrap errRestart with the reason for the restart.
var (
	errRestored = fmt.Errorf("cluster was restored; %w", errRestart)
	errUpgraded = fmt.Errorf("cluster was upgraded; %w", errRestart)
)

// isRestored reports whether view shows that the cluster has been restored or recovered since the agent last received
// its assignments. Every restore or recovery increments the cluster's incarnation.
func (a *Agent) isRestored(view *model.AssignmentView) bool {
	a.mu.Lock()
	defer a.mu.Unlock()

	if !a.view.hasAssignments() {
		return false
	}
	knownIncarnation := max(a.view.at.Incarnation, a.view.cachedIncarnation)
	return view.Cluster != a.view.clusterID || view.At.Incarnation > knownIncarnation
}

// reset clears the agent's in-memory state, as if berthd had restarted. The agent's goroutines must have exited, but
// other packages may still be calling its exported methods.
func (a *Agent) reset() {
	a.checkpoint.ReleaseAllDevices() // existing containers get theirs back when they're listed again
	a.locks.Reset()
	a.reports.Reset()
	a.devices.Reset()
	a.images.Reset()

	a.mu.Lock()
	defer a.mu.Unlock()

	a.view = clusterView{assignments: map[string]*model.Assignment{}}
	a.containersListed = false
	select {
	case <-a.synced: // already closed, so make callers wait again
		a.synced = make(chan struct{})
	default: // still open, so callers can keep waiting on it
	}

	a.containers = map[string]runtime.State{}
	a.runners = map[string]*runner{}
	a.orphans = map[string]model.Orphan{}
}
