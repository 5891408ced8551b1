// Package bucketsnapshot keeps recent snapshots of the cluster in its bucket, beside the backups of volumes. So the bucket
// and secret.key are enough to bring back a cluster whose hosts are all gone.
package bucketsnapshot

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"sync/atomic"
	"time"

	"berth/internal/backupstore"
	"berth/internal/retry"
	"berth/model"
	"berth/state"
	"berth/state/snapshots"
)

const (
	minInterval   = 10 * time.Minute // between two snapshots for changed backups
	maxInterval   = 24 * time.Hour
	retryInterval = 2 * time.Minute
)

// Cluster is the part of a server that a Writer needs.
type Cluster interface {
	backupstore.Keys
	View() state.View
}

// Writer writes a snapshot when it starts, when the bucket or the backups in it have changed, and daily.
type Writer struct {
	OpenBucket func(*model.Bucket) (model.ObjectStore, error)
	Now        func() time.Time // the wall clock
	Log        *slog.Logger

	failure atomic.Pointer[model.Error] // of the last attempt
}

// contents has the parts of the state whose changes call for a snapshot.
type contents struct {
	target  string // changes with the bucket, its login, and a restore; empty: there is no bucket
	backups uint64 // changes with the usable backups in the bucket
}

func contentsOf(view state.View) (c contents) {
	cluster := view.Cluster()
	if cluster == nil || cluster.Bucket == nil {
		return c
	}
	c.target = fmt.Sprintf("%d %s %x", cluster.Incarnation, cluster.Bucket.URL, cluster.Bucket.SecretKey.Nonce)
	for stored := range view.AllBackups() {
		if stored.Target == "" && stored.IsUsable() {
			c.backups = 1_000_003*c.backups + stored.Number
		}
	}
	for stored := range view.OutputBackups() {
		if stored.Target == "" && stored.HasData() {
			c.backups = 1_000_003*c.backups + stored.Number
		}
	}
	return c
}

// Run works until ctx ends. Only the leader calls it.
func (w *Writer) Run(ctx context.Context, cluster Cluster, term uint64) {
	defer w.failure.Store(nil)
	var last contents
	var due, dueForBackups time.Time
	for ctx.Err() == nil {
		view := cluster.View()
		present := contentsOf(view)
		if present.target != last.target {
			last, due, dueForBackups = present, time.Time{}, time.Time{}
		}
		if present != last && dueForBackups.Before(due) {
			due = dueForBackups
		}
		if !time.Now().Before(due) {
			if present != last {
				last, dueForBackups = present, time.Now().Add(minInterval)
			}
			wait := w.noteResult(w.writeSnapshot(ctx, view, cluster, term))
			due = time.Now().Add(wait)
		}
		untilDue, cancel := context.WithDeadline(ctx, due)
		topics := []state.Topic{state.TopicCluster}
		if present == last { // further changes don't make the snapshot due any earlier
			topics = append(topics, state.TopicBackups, state.TopicOutputBackups)
		}
		_ = view.Wait(untilDue, topics...)
		cancel()
	}
}

// writeSnapshot does nothing without a bucket.
func (w *Writer) writeSnapshot(ctx context.Context, view state.View, keys backupstore.Keys, term uint64) error {
	cluster := view.Cluster()
	if cluster == nil || cluster.Bucket == nil {
		return nil
	}
	store, err := w.OpenBucket(cluster.Bucket)
	if err != nil {
		return err
	}
	file, err := snapshots.New(view, term, w.Now())
	if err != nil {
		return err
	}
	if err = backupstore.OpenSnapshots(store, keys).Save(ctx, cluster, file.Header, file.Write); err == nil {
		w.Log.Info("snapshot written", "bucket", cluster.Bucket.URL, "index", file.Header.Index)
	}
	return cmp.Or(ctx.Err(), err)
}

// noteResult returns the longest time until the next attempt.
func (w *Writer) noteResult(err error) time.Duration {
	w.failure.Store(model.ErrorOf(err))
	if err == nil {
		return maxInterval
	}
	retry.Warn(w.Log, "can't write the snapshot to the bucket; retrying", err, "after", retryInterval)
	return retryInterval
}

// Warning describes the failure of the last attempt; empty: there is none, or this server isn't the leader.
func (w *Writer) Warning() string {
	if failure := w.failure.Load(); failure != nil {
		return "the snapshots of the cluster in its bucket aren't up to date: " + failure.Message
	}
	return ""
}
