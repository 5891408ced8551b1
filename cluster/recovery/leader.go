// Package recovery rebuilds a cluster that has lost all its servers, from secret.key and a backup store. It contains
// the leader's work before and after a recovery, and Restore for the new server. See DESIGN.md.
package recovery

import (
	"context"
	"errors"
	"log/slog"
	"time"

	"berth/backupstore"
	"berth/internal/retry"
	"berth/model"
	"berth/state"
)

// Cluster gives access to the replicated state, its encryption keys and the nodes' agents.
type Cluster interface {
	backupstore.Cluster
	View() state.View
	Propose(ctx context.Context, cmd state.Command, by state.Caller) (state.Result, error)
}

const (
	claimInterval     = 30 * time.Second // between WatchBucket's checks
	pollInterval      = 2 * time.Second  // between Finish's passes while a recovery is unfinished
	readRetryInterval = 15 * time.Second // replaces pollInterval after a failed scan of a backup store
)

// bucketTarget is the backup target that stands for the cluster's bucket or backup directory. Any other target is the
// ID of a node that stores backups.
const bucketTarget = ""

func propose(ctx context.Context, cluster Cluster, cmd state.Command) error {
	_, err := cluster.Propose(ctx, cmd, state.Caller{Role: model.RoleSystem})
	return err
}

// WatchBucket polls the backup bucket for changes that an idle cluster would otherwise miss: the loss of recent
// objects, the end of an outage, or a takeover. The bucket stores a claim that names the one cluster allowed to write
// to it, and in a takeover, a restored copy of the cluster replaces that claim.
//
// The leader runs WatchBucket until ctx is done.
func WatchBucket(ctx context.Context, cluster Cluster) {
	wasDown := false
	for retry.Sleep(ctx, claimInterval, nil) {
		view := cluster.View()
		if c := view.Cluster(); c == nil || c.Bucket == nil || c.Bucket.IsReadOnly {
			continue
		}

		err := checkBucket(ctx, cluster, view)
		if err == nil && wasDown && view.HasFailedBackups() {
			// Retry the failed backups now. Their next scheduled retry can be hours away.
			err = propose(ctx, cluster, &state.RereadBucket{})
		}

		// A remaining error only marks the bucket as down. The code that writes to the bucket already reports failures.
		err = noteLostBucket(ctx, cluster, view, err)
		wasDown = err != nil
	}
}

// checkBucket verifies that the cluster still owns the bucket, and requests a rescan if the latest snapshot is missing.
// In that case, the bucket was emptied or replaced with an older copy, so backups are probably missing too.
func checkBucket(ctx context.Context, cluster Cluster, view state.View) error {
	store, err := backupstore.OpenStore(cluster, view.Cluster().Bucket, bucketTarget)
	if err != nil {
		return err
	}
	if err := store.Sync(ctx); err != nil { // also verifies the claim
		return err
	}

	snapshotDir := view.SnapshotInBucket()
	if snapshotDir == "" {
		return nil
	}
	found, err := backupstore.OpenSnapshots(store, cluster).Has(ctx, snapshotDir)
	if err != nil || found {
		return err
	}
	return propose(ctx, cluster, &state.RereadBucket{})
}

// noteLostBucket records a takeover if err shows that the cluster no longer owns the bucket. It returns any other error
// unchanged.
func noteLostBucket(ctx context.Context, cluster Cluster, view state.View, err error) error {
	if !errors.Is(err, backupstore.ErrNotOwner) {
		return err
	}
	return propose(ctx, cluster, &state.LoseBucket{Claim: view.Cluster().Bucket.Claim.ID})
}

// Finish completes the recovery described by model.Cluster.Recovery. It scans the remaining backup stores for backups
// that are newer than the restored snapshot, and stops waiting for missing nodes when their time is up. That wait is
// measured from the start of the leader's term, because berthd may be started long after Restore.
//
// The leader runs Finish until ctx is done.
func Finish(ctx context.Context, cluster Cluster, log *slog.Logger) {
	start := time.Now()
	for ctx.Err() == nil {
		view := cluster.View()
		var pending model.Recovery
		if c := view.Cluster(); c != nil {
			pending = c.Recovery
		}
		if pending.WaitSeconds == 0 && len(pending.UnreadStores) == 0 {
			// No recovery is in progress.
			_ = view.Wait(ctx, state.TopicCluster) // the loop condition checks ctx
			continue
		}

		pause := pollInterval
		for _, target := range pending.UnreadStores {
			if err := readUnreadStore(ctx, cluster, target); err != nil && ctx.Err() == nil {
				retry.Warn(log, "failed to scan for backups newer than the snapshot; will retry", err, "node", target)
				pause = readRetryInterval
			}
		}

		if pending.WaitSeconds > 0 { // still waiting for missing nodes
			timedOut := time.Since(start).Seconds() >= float64(pending.WaitSeconds)
			if timedOut || len(view.AwaitedNodes()) == 0 {
				_ = propose(ctx, cluster, &state.EndRecovery{}) // retried on the next iteration
			}
		}

		retry.Sleep(ctx, pause, nil)
	}
}
