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

// WatchBucket notices a takeover of the bucket while the cluster writes nothing. The leader runs it until ctx ends.
func WatchBucket(ctx context.Context, cluster Cluster) {
	for retry.Sleep(ctx, claimInterval, nil) {
		view := cluster.View()
		if c := view.Cluster(); c != nil && c.Bucket != nil && !c.Bucket.IsReadOnly {
			if store, err := backupstore.OpenStore(cluster, c.Bucket, ""); err == nil {
				_ = noteLostBucket(ctx, cluster, view, store.Sync(ctx)) // the Writer reports a bucket that fails
			}
		}
	}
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
