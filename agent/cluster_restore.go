package agent

import (
	"errors"
	"fmt"

	"berth/model"
	"berth/runtime"
)

// errRestart makes Agent.Run call reset and start its loops again, within the same process. The agent then has only its
// checkpoint file, and reports everything to the cluster again.
var errRestart = errors.New("restarting agent (containers keep running)")

// The reasons for a restart.
var (
	errRestored = fmt.Errorf("cluster was restored; %w", errRestart)
	errUpgraded = fmt.Errorf("cluster was upgraded; %w", errRestart)
)

// isRestored reports whether the cluster was restored or recovered since the agent received its last view (the list of
// this node's assignments). Each restore or recovery raises the number Incarnation.
func (a *Agent) isRestored(view *model.AssignmentView) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.view.hasAssignments() &&
		(view.Cluster != a.view.clusterID || view.At.Incarnation > max(a.view.at.Incarnation, a.view.cachedIncarnation))
}

// reset clears everything but the checkpoint. The agent's goroutines have ended, but other packages may call exported
// methods meanwhile.
func (a *Agent) reset() {
	a.checkpoint.ReleaseAllDevices()
	a.locks.Reset()
	a.reports.Reset()
	a.devices.Reset()
	a.images.Reset()

	a.mu.Lock()
	defer a.mu.Unlock()

	a.view = clusterView{assignments: map[string]*model.Assignment{}}
	a.containersListed = false
	select {
	case <-a.synced:
		a.synced = make(chan struct{})
	default: // callers keep waiting on the same channel
	}

	a.containers = map[string]runtime.State{}
	a.runners = map[string]*runner{}
	a.orphans = map[string]model.Orphan{}
}
