package transfer

import (
	"context"
	"time"

	"berth/internal/retry"
	"berth/model"
	"berth/state"
	"berth/state/memdb"
)

// Bounds of the time between two scans of all volumes and copies.
const (
	minScanPause = 2 * time.Second
	maxScanPause = 30 * time.Second
)

// proposeDueTransfers begins automatic moves, copies and deletions while this server is the leader.
func (d *Driver) proposeDueTransfers(ctx context.Context) {
	for scanned, at := d.Cluster.View(), time.Now(); retry.Sleep(ctx, minScanPause, nil); {
		if time.Since(at) < maxScanPause && !needsEarlyScan(scanned, d.Cluster.View()) {
			continue
		}
		if scanned, at = d.Cluster.View(), time.Now(); !d.IsLeader() {
			continue
		}
		if err := d.OnPanic.Guard("the schedule of moves and copies", func() error { return d.proposeAll(ctx, scanned.DueTransfers(d.Now())) }); err != nil {
			d.Log.Debug("due moves and copies wait for the next scan", "error", err)
		}
	}
}

// needsEarlyScan reports whether the next copy, or the next move of a drain, may have become possible.
func needsEarlyScan(scanned, present state.View) bool {
	return scanned.Changed(state.TopicCopies) ||
		scanned.Changed(state.TopicVolumes, state.TopicNodes) && memdb.Count(present.Nodes(), func(n *model.Node) bool { return n.DrainsVolumes }) > 0
}

// proposeAll ignores refusals: the state may have changed since the scan.
func (d *Driver) proposeAll(ctx context.Context, due []state.Command) error {
	for _, cmd := range due {
		if err := d.propose(ctx, cmd); model.CodeOf(err) == model.CodeUnavailable {
			return err
		}
	}
	return nil
}
