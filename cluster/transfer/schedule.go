package transfer

import (
	"context"
	"time"

	"berth/internal/retry"
	"berth/model"
	"berth/state"
	"berth/state/memdb"
)

// The leader periodically scans the state for volume moves and backups that are due, and proposes the Raft commands
// that start them. The transfers themselves happen later, once the commands have been applied.

// Bounds on the time between two scans of all volumes and backups.
const (
	minScanPause = 2 * time.Second
	maxScanPause = 30 * time.Second
)

// Scans are throttled by pausing for a multiple of the time that the last one took.
const (
	// pausePerScanTime keeps scans of a large state to about 1% of a core.
	pausePerScanTime = 100
	// rarePausePerScanTime keeps full backup scans to 0.1% of a core, unless that would exceed maxScanPause.
	rarePausePerScanTime = 1000
	// urgentPausePerScanTime throttles the scans triggered by node changes, such as a node that keeps reconnecting.
	urgentPausePerScanTime = 10
)

// proposeDueMoves starts the volume moves needed to drain nodes. It runs until ctx is done.
func (d *Driver) proposeDueMoves(ctx context.Context) {
	d.proposeDue(ctx, needsEarlyScan, func(view state.View, now time.Time) (due []state.Command, selfThrottled bool) {
		return view.DueMoves(now), false
	})
}

// proposeDueBackups starts and deletes backups as they come due. It runs until ctx is done.
//
// Most scans are incremental: they look only at what has changed. Full scans are slower, so they have a pause of their
// own, which is separate from the one in proposeDue.
func (d *Driver) proposeDueBackups(ctx context.Context) {
	hasChanged := func(scanned, _ state.View) bool {
		return scanned.Changed(state.TopicRuns, state.TopicVolumes, state.TopicBackups, state.TopicNodes,
			state.TopicInstances, state.TopicImageNames)
	}

	var scan state.BackupScan
	var fullScanAt time.Time
	var fullScanTook time.Duration
	d.proposeDue(ctx, hasChanged, func(view state.View, now time.Time) (_ []state.Command, selfThrottled bool) {
		pause := pauseBetweenFullScans(fullScanTook, scan.HaveTargetsChanged(view, now))
		if time.Since(fullScanAt) < pause {
			return scan.Changed(view, now), false
		}

		fullScanAt = time.Now()
		due := scan.All(view, now)
		fullScanTook = time.Since(fullScanAt)
		return due, true
	})
}

// pauseBetweenFullScans returns how long to wait after a full backup scan that took the given time. targetsChanged says
// whether the nodes or the bucket that store backups have changed since that scan.
func pauseBetweenFullScans(took time.Duration, targetsChanged bool) time.Duration {
	if targetsChanged {
		// An incremental scan could miss something now, so the next full scan is urgent.
		return urgentPausePerScanTime * took
	}

	// Aim for 0.1% of a core, but scan at least every maxScanPause, as long as that takes no more than 1% of a core.
	preferred := min(rarePausePerScanTime*took, maxScanPause)
	shortestAllowed := pausePerScanTime * took
	return max(preferred, shortestAllowed)
}

// proposeDue calls scan periodically while this server is the leader, and proposes the commands it returns. It scans
// every maxScanPause, or sooner if scanEarly returns true for the last scanned state and the current one. A slow scan
// delays the next one, unless scan returns selfThrottled to say that it already limits its own CPU use.
func (d *Driver) proposeDue(
	ctx context.Context,
	scanEarly func(scanned, current state.View) bool,
	scan func(state.View, time.Time) (due []state.Command, selfThrottled bool),
) {
	scanned := d.Cluster.View()
	scannedAt := time.Now()
	pause := minScanPause
	for retry.Sleep(ctx, pause, nil) {
		if time.Since(scannedAt) < maxScanPause && !scanEarly(scanned, d.Cluster.View()) {
			continue
		}

		scanned = d.Cluster.View()
		scannedAt = time.Now()
		if !d.IsLeader() {
			continue
		}

		err := d.OnPanic.Guard("move and backup scheduling", func() error {
			due, selfThrottled := scan(scanned, d.Now())
			pause = minScanPause
			if !selfThrottled {
				took := time.Since(scannedAt)
				pause = min(max(pausePerScanTime*took, minScanPause), maxScanPause)
			}
			return d.proposeAll(ctx, due)
		})
		if err != nil {
			d.Log.Debug("deferring moves and backups to the next scan", "error", err)
		}
	}
}

// needsEarlyScan reports whether a draining node's next move may have become possible since the last scan.
func needsEarlyScan(scanned, current state.View) bool {
	if !scanned.Changed(state.TopicVolumes, state.TopicNodes) {
		return false
	}
	draining := memdb.Count(current.Nodes(), func(n *model.Node) bool { return n.DrainsVolumes })
	return draining > 0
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
