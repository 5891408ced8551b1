package recovery

import (
	"context"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"berth/backupstore"
	"berth/model"
	"berth/state"
	"berth/state/snapshots"
)

// The pause after a snapshot depends on what has changed since. Where possible, it's a multiple of how long the
// snapshot took, so that a large state doesn't keep the leader busy.
const (
	// After an urgent change, such as one that reduces someone's access (see state.View.UrgentIndex). This pause is
	// capped at minRoutinePause.
	urgentPauseFactor = 4

	// After any other change that matters.
	routinePauseFactor = 100
	minRoutinePause    = 30 * time.Second
	maxRoutinePause    = 10 * time.Minute

	// If nothing that matters has changed.
	maxPause = 24 * time.Hour

	// After a failed attempt.
	minRetryPause = 5 * time.Second
	maxRetryPause = 2 * time.Minute
)

// snapshotTimeout limits one attempt to write a snapshot to all backup stores.
const snapshotTimeout = 30 * time.Minute

// Writer keeps a recent snapshot of the cluster's state next to the backups, so that the cluster can be restored after
// losing all its servers.
type Writer struct {
	Now func() time.Time // the wall clock
	Log *slog.Logger

	failure atomic.Pointer[model.Error] // the last attempt's error, if it failed
}

// attempt is the outcome of the last attempt to write a snapshot. The zero value means that there hasn't been one.
type attempt struct {
	endedAt     time.Time
	took        time.Duration
	urgentIndex uint64        // the state's UrgentIndex at the time of the attempt
	retryPause  time.Duration // zero if the attempt succeeded

	// outdated is set once a user has issued a command, or instances or backups have changed, since the snapshot.
	outdated bool
}

// nextAt returns when the next snapshot is due.
func (a *attempt) nextAt(view state.View) time.Time {
	var pause time.Duration
	switch {
	case view.UrgentIndex() != a.urgentIndex:
		pause = min(urgentPauseFactor*a.took, minRoutinePause)
	case a.retryPause > 0:
		pause = a.retryPause
	case a.outdated:
		pause = min(max(routinePauseFactor*a.took, minRoutinePause), maxRoutinePause)
	default:
		pause = maxPause
	}
	return a.endedAt.Add(pause)
}

// Run writes snapshots as they come due, until ctx is done. Only the leader calls it.
func (w *Writer) Run(ctx context.Context, cluster Cluster, term uint64) {
	const minWait = 10 * time.Millisecond
	defer w.failure.Store(nil)

	var last attempt
	view := cluster.View()
	for ctx.Err() == nil {
		if view.Cluster() != nil && !time.Now().Before(last.nextAt(view)) {
			last = w.tryWrite(ctx, cluster, view, term, last.retryPause)
		}

		// Wait until the next snapshot is due, or until a change that may make it due sooner.
		untilDue := time.Until(last.nextAt(view))
		waitCtx, cancel := context.WithTimeout(ctx, max(untilDue, minWait))
		_ = view.Wait(waitCtx, state.TopicAll) // timing out is expected
		cancel()

		previous := view
		view = cluster.View()
		if !last.outdated {
			last.outdated = previous.Changed(
				state.TopicAudits, state.TopicInstances, state.TopicVolumes, state.TopicBackups, state.TopicImageNames)
		}
	}
}

// tryWrite makes one attempt to write a snapshot. If it fails, the pause before the retry is twice lastRetryPause,
// within the limits.
func (w *Writer) tryWrite(
	ctx context.Context, cluster Cluster, view state.View, term uint64, lastRetryPause time.Duration,
) attempt {
	start := time.Now()
	complete, err := w.writeAll(ctx, cluster, view, term)
	w.failure.Store(model.ErrorOf(err))

	a := attempt{endedAt: time.Now(), urgentIndex: view.UrgentIndex()}
	if complete {
		a.took = time.Since(start)
	} else {
		a.retryPause = min(max(2*lastRetryPause, minRetryPause), maxRetryPause)
	}

	if err != nil && ctx.Err() == nil {
		// This doesn't use retry.Warn, because Warning already reports the failure.
		w.Log.Warn("failed to store snapshot; will retry", "after", a.retryPause, "error", err)
	}
	return a
}

// writeAll writes a snapshot to every target (backup store) in parallel, and reports whether all of them succeeded. A
// disconnected worker makes the result incomplete but isn't an error, because `berth status` already warns about it.
func (w *Writer) writeAll(
	ctx context.Context, cluster Cluster, view state.View, term uint64,
) (complete bool, err error) {
	ctx, cancel := context.WithTimeout(ctx, snapshotTimeout)
	defer cancel()

	encode := sync.OnceValues(func() (*snapshots.File, error) { return snapshots.New(view, term, w.Now()) })
	targets := view.SnapshotTargets() // node IDs, or bucketTarget
	dirs := make([]string, len(targets))
	errs := make([]error, len(targets))
	var writes sync.WaitGroup
	for i, target := range targets {
		writes.Go(func() { dirs[i], errs[i] = w.write(ctx, cluster, view, target, encode) })
	}
	writes.Wait()

	// One stored copy is enough to record the snapshot in the state. An empty directory means that nothing was stored,
	// because another cluster has taken over the bucket.
	firstOK := slices.Index(errs, nil)
	if firstOK >= 0 && dirs[firstOK] != "" {
		record := &state.RecordSnapshot{At: view.At()}
		if targets[firstOK] == bucketTarget {
			record.FolderInBucket = dirs[firstOK]
		}
		if err := propose(ctx, cluster, record); err != nil {
			return false, nil // the next attempt will record its own snapshot
		}
	}

	complete = true
	for i, target := range targets {
		if errs[i] == nil {
			continue
		}
		disconnected := target != bucketTarget && model.CodeOf(errs[i]) == model.CodeUnavailable
		if !disconnected {
			return false, errs[i]
		}
		complete = false
	}
	return complete, nil
}

// write stores a snapshot on one target and returns the snapshot's directory there. If another cluster has taken over
// the bucket, it returns "" and no error.
func (w *Writer) write(
	ctx context.Context, cluster Cluster, view state.View, target string, encode func() (*snapshots.File, error),
) (string, error) {
	// Check the bucket first, because a new snapshot would hide the loss of the previous one.
	if target == bucketTarget {
		if err := checkBucket(ctx, cluster, view); err != nil {
			return "", noteLostBucket(ctx, cluster, view, err)
		}
	}

	store, err := backupstore.OpenStore(cluster, view.Cluster().Bucket, target)
	if err != nil {
		return "", err
	}
	file, err := encode()
	if err != nil {
		return "", err
	}

	snapshotStore := backupstore.OpenSnapshots(store, cluster)
	dir, err := snapshotStore.Save(ctx, view.Cluster(), target, file.Header, file.Write)
	if err != nil {
		return "", noteLostBucket(ctx, cluster, view, err)
	}

	w.Log.Debug("snapshot stored", "target", target, "index", file.Header.Index)
	return dir, nil
}

// Warning describes why the last attempt failed. It returns "" if it didn't fail, or if this server isn't the leader.
func (w *Writer) Warning() string {
	if failure := w.failure.Load(); failure != nil {
		return "can't store cluster snapshots, so a restore would lose recent changes: " + failure.Message
	}
	return ""
}
