// Package recovery rebuilds a cluster that has lost all its servers, from secret.key and a backup store. It contains
// the leader's work before and after a recovery, and Restore for the new server. See DESIGN.md.
package recovery

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"time"

	"berth/backupstore"
	"berth/internal/retry"
	"berth/model"
	"berth/state"
)

// Cluster is the replicated state, with its keys and the agents of its nodes.
type Cluster interface {
	backupstore.Cluster
	View() state.View
	Propose(ctx context.Context, cmd state.Command, by state.Caller) (state.Result, error)
}

const (
	claimInterval     = 30 * time.Second
	pollInterval      = 2 * time.Second // while a recovery is unfinished
	readRetryInterval = 15 * time.Second
)

func propose(ctx context.Context, cluster Cluster, cmd state.Command) error {
	_, err := cluster.Propose(ctx, cmd, state.Caller{Role: model.RoleSystem})
	return err
}

// WatchBucket notices what happens to the bucket while the cluster writes nothing: a takeover, the loss of recent objects,
// and the end of an outage. The leader runs it until ctx ends.
func WatchBucket(ctx context.Context, cluster Cluster) {
	wasDown := false
	for retry.Sleep(ctx, claimInterval, nil) {
		view := cluster.View()
		if c := view.Cluster(); c == nil || c.Bucket == nil || c.Bucket.IsReadOnly {
			continue
		}

		err := checkBucket(ctx, cluster, view)
		if err == nil && wasDown && view.HasFailedBackups() {
			// Otherwise they would wait for their next retry, which can be hours away.
			err = propose(ctx, cluster, &state.RereadBucket{})
		}
		wasDown = noteLostBucket(ctx, cluster, view, err) != nil // the Writer reports a bucket that fails
	}
}

// checkBucket checks the cluster's claim, and has the bucket read again if it lacks the latest snapshot. It was then
// emptied, or replaced with an older copy, and probably lacks backups too.
func checkBucket(ctx context.Context, cluster Cluster, view state.View) error {
	store, err := backupstore.OpenStore(cluster, view.Cluster().Bucket, "")
	if err != nil {
		return err
	}
	if err := store.Sync(ctx); err != nil {
		return err
	}

	folder := view.SnapshotInBucket()
	if folder == "" {
		return nil
	}
	found, err := backupstore.OpenSnapshots(store, cluster).Has(ctx, folder)
	if err != nil || found {
		return err
	}
	return propose(ctx, cluster, &state.RereadBucket{})
}

// noteLostBucket records a takeover that an error of a store reveals, and returns all other errors.
func noteLostBucket(ctx context.Context, cluster Cluster, view state.View, err error) error {
	if !errors.Is(err, backupstore.ErrNotOwner) {
		return err
	}
	return propose(ctx, cluster, &state.LoseBucket{Claim: view.Cluster().Bucket.Claim.ID})
}

// Finish does the work in Cluster.Recovery. The leader runs it until ctx ends. The wait for nodes begins with the term,
// because berthd may start long after Restore.
func Finish(ctx context.Context, cluster Cluster, log *slog.Logger) {
	for began := time.Now(); ctx.Err() == nil; {
		view := cluster.View()
		left := cmp.Or(view.Cluster(), &model.Cluster{}).Recovery
		if left.WaitSeconds == 0 && len(left.UnreadStores) == 0 {
			_ = view.Wait(ctx, state.TopicCluster)
			continue
		}

		pause := pollInterval
		for _, target := range left.UnreadStores {
			if err := readUnreadStore(ctx, cluster, target); err != nil && ctx.Err() == nil {
				retry.Warn(log, "failed to scan for backups newer than the snapshot; will retry", err, "node", target)
				pause = readRetryInterval
			}
		}

		if left.WaitSeconds > 0 && (time.Since(began).Seconds() >= float64(left.WaitSeconds) || len(view.AwaitedNodes()) == 0) {
			_ = propose(ctx, cluster, &state.EndRecovery{}) // the next round repeats it
		}
		retry.Sleep(ctx, pause, nil)
	}
}
