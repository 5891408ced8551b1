package transfer

import (
	"context"
	"time"

	"berth/internal/retry"
	"berth/model"
	"berth/state"
	"berth/state/memdb"
)

// Bounds on the time between two scans of all volumes and backups.
const (
	minScanPause = 2 * time.Second
	maxScanPause = 30 * time.Second
)

// pausePerScanTime makes the scans of a large state take about 1 % of a core.
const pausePerScanTime = 100

// rarePausePerScanTime makes scans take 0.1 % of a core.
const rarePausePerScanTime = 1000

// urgentPausePerScanTime limits the scans that changes of the nodes cause, for example a node that comes and goes.
const urgentPausePerScanTime = 10

// proposeDueMoves begins the moves of drains.
func (d *Driver) proposeDueMoves(ctx context.Context) {
	d.proposeDue(ctx, needsEarlyScan, func(view state.View, now time.Time) ([]state.Command, bool) { return view.DueMoves(now), false })
}

// proposeDueBackups starts and deletes backups as they come due. It runs until ctx is done.
func (d *Driver) proposeDueBackups(ctx context.Context) {
	hasChanged := func(scanned, _ state.View) bool {
		return scanned.Changed(state.TopicRuns, state.TopicVolumes, state.TopicBackups, state.TopicNodes, state.TopicInstances, state.TopicImageNames)
	}

	var scan state.BackupScan
	var wholeAt time.Time
	var wholeTook time.Duration
	d.proposeDue(ctx, hasChanged, func(view state.View, now time.Time) ([]state.Command, bool) {
		// Unless a full scan is almost free, a busy cluster doesn't run one more often than an idle cluster does.
		pause := max(pausePerScanTime*wholeTook, min(rarePausePerScanTime*wholeTook, maxScanPause))
		if scan.HaveTargetsChanged(view, now) {
			pause = urgentPausePerScanTime * wholeTook
		}
		if time.Since(wholeAt) < pause {
			return scan.Changed(view, now), false
		}

		wholeAt = time.Now()
		due := scan.All(view, now)
		wholeTook = time.Since(wholeAt)
		return due, true
	})
}

// proposeDue calls scan periodically while this server is the leader, and proposes the commands it returns. It scans
// every maxScanPause, or sooner if scanEarly returns true. A slow scan delays the next one, unless it reports that it's
// throttled separately.
func (d *Driver) proposeDue(ctx context.Context, isEarly func(scanned, present state.View) bool,
	scan func(state.View, time.Time) (due []state.Command, isRare bool)) {
	for scanned, at, pause := d.Cluster.View(), time.Now(), minScanPause; retry.Sleep(ctx, pause, nil); {
		if time.Since(at) < maxScanPause && !isEarly(scanned, d.Cluster.View()) {
			continue
		}
		if scanned, at = d.Cluster.View(), time.Now(); !d.IsLeader() {
			continue
		}

		err := d.OnPanic.Guard("move and backup scheduling", func() error {
			due, isRare := scan(scanned, d.Now())
			if pause = minScanPause; !isRare {
				pause = min(max(pause, pausePerScanTime*time.Since(at)), maxScanPause)
			}
			return d.proposeAll(ctx, due)
		})
		if err != nil {
			d.Log.Debug("deferring moves and backups to the next scan", "error", err)
		}
	}
}

// needsEarlyScan reports whether a draining node's next move may have become possible since the last scan.
func needsEarlyScan(scanned, present state.View) bool {
	return scanned.Changed(state.TopicVolumes, state.TopicNodes) && memdb.Count(present.Nodes(), func(n *model.Node) bool { return n.DrainsVolumes }) > 0
}

// proposeAll proposes the commands in order, and stops if the cluster is unavailable. It ignores rejected commands,
// because the state may have changed since the scan.
func (d *Driver) proposeAll(ctx context.Context, due []state.Command) error {
	for _, cmd := range due {
		if err := d.propose(ctx, cmd); model.CodeOf(err) == model.CodeUnavailable {
			return err
		}
	}
	return nil
}
