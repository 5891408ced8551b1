package cluster

import (
	"context"
	"time"

	"berth/internal/retry"
	"berth/model"
	"berth/state"
)

// raiseVersion raises the cluster version (the version of the state's format) to supported, if that's newer and all
// nodes support it. It skips any versions in between.
func (c *Cluster) raiseVersion(ctx context.Context, supported uint64) error {
	view := c.View()
	if view.Cluster() == nil || supported <= view.Cluster().Version {
		return nil
	}
	if obstacles := view.VersionObstacles(supported); obstacles != "" {
		return nil
	}

	raise := &state.RaiseVersion{To: supported, Release: c.cfg.Version}
	_, err := c.Propose(ctx, raise, state.Caller{Role: model.RoleSystem})
	return err
}

// raiseVersionAlone raises the cluster version on a server without a cluster port, which runs no autopilot. It returns
// once the cluster has this binary's version, or ctx is canceled.
func (c *Cluster) raiseVersionAlone(ctx context.Context) {
	tick := time.Tick(c.cfg.Timers.AutopilotInterval)
	for c.fsm.clusterVersion() < state.Version && waitFor(ctx, nil, tick) {
		if err := c.raiseVersion(ctx, state.Version); err != nil && ctx.Err() == nil {
			retry.Warn(c.log, "failed to raise the cluster version; will retry", err)
		}
	}
}
