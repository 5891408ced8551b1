package agent

import (
	"context"
	"errors"
	"fmt"

	"golang.org/x/sync/errgroup"

	"berth/model"
	"berth/runtime"
)

// errRestart makes Run start again from the checkpoint.
var errRestart = errors.New("the agent restarts, and containers keep running")

// The reasons for a restart.
var (
	errRestored = fmt.Errorf("the cluster was restored; %w", errRestart)
	errUpgraded = fmt.Errorf("the cluster version has risen; %w", errRestart)
)

// Run runs the agent until ctx ends and then returns nil; containers keep running.
// Run returns an error only when the checkpoint can't be written, because the agent
// could then give a device to two runs, or when this berthd is too old for the cluster.
//
// After the cluster was restored or recovered, the agent starts again as after a
// restart of the daemon: the cluster may have lost reports, and the new assignments
// decide which containers are adopted or quarantined.
func (a *Agent) Run(ctx context.Context) error {
	for {
		err := a.run(ctx)
		if !errors.Is(err, errRestart) {
			return err
		}
		a.cfg.Log.Warn(err.Error())
		a.reset()
	}
}

func (a *Agent) run(ctx context.Context) error {
	group, ctx := errgroup.WithContext(ctx)
	a.group = group
	a.shares.Announce()
	group.Go(func() error { return a.watchAssignments(ctx) })
	for _, loop := range []func(context.Context){
		a.monitorHost, a.sendHeartbeats, a.sendReports, a.measure, a.collector.Run, a.files.Run, a.devices.Run, a.shares.Run, a.disk.Run,
	} {
		group.Go(func() error {
			loop(ctx)
			return nil
		})
	}
	return group.Wait()
}

// isRestored reports whether the cluster was restored or recovered since the last
// view.
func (a *Agent) isRestored(view *model.AssignmentView) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.view.isReceived && (view.Cluster != a.view.clusterID || view.At.Incarnation > a.view.at.Incarnation)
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
	a.view, a.containersListed = clusterView{assignments: map[string]*model.Assignment{}}, false
	select {
	case <-a.synced:
		a.synced = make(chan struct{})
	default: // callers keep waiting on the same channel
	}
	a.containers, a.workers, a.orphans = map[string]runtime.State{}, map[string]*worker{}, map[string]model.Orphan{}
}
