package recovery

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"berth/backupstore"
	"berth/model"
	"berth/state"
)

// A restored snapshot lists the backups that existed when it was taken. This file brings that list up to date by
// scanning the backup stores. A store is identified by its target, which is a node ID or bucketTarget. Each complete
// backup has a head object in its store that describes it.

const (
	// maxDroppedBackups limits how many backups one Raft command drops.
	maxDroppedBackups = 1000
	// nodeReadTimeout keeps a compromised backup node from stalling the recovery with an endless listing.
	nodeReadTimeout = 30 * time.Minute
)

// readStore updates the state's list of backups on target to match what's in its store. It drops the backups that are
// gone, and adopts (adds to the state) those that are new. It never deletes anything from the store.
func readStore(ctx context.Context, cluster Cluster, store model.ObjectStore, target string) error {
	// Get the view before listing the store, so that a backup that completes in between doesn't look lost.
	view := cluster.View()
	heads, err := backupstore.ListHeads(ctx, store)
	if err != nil {
		return err
	}

	// Find the backups that are only in the store.
	type headKey struct{ backup, head string }
	listed := map[headKey]bool{}
	var adoptions []*state.AdoptBackup
	for _, head := range heads {
		listed[headKey{head.ID, head.Name}] = true
		if view.Backup(head.ID) != nil {
			continue
		}

		adopt, err := readHead(ctx, cluster, store, head)
		if errors.Is(err, backupstore.ErrDamaged) {
			continue // it can't be adopted, but its data stays in the store
		}
		if err != nil {
			return err
		}
		adopt.Backup.Target = target
		adoptions = append(adoptions, adopt)
	}

	// Drop the backups that are only in the state, since there's no data to restore them from.
	var missing []string
	for b := range view.AllBackups() {
		if b.Target == target && b.HasData() && !listed[headKey{b.ID, b.Head}] {
			missing = append(missing, b.ID)
		}
	}
	for ids := range slices.Chunk(missing, maxDroppedBackups) {
		if err := propose(ctx, cluster, &state.DropBackups{IDs: ids}); err != nil {
			return err
		}
	}

	slices.SortFunc(adoptions, compareForAdoption)
	for _, adopt := range adoptions {
		if err := propose(ctx, cluster, adopt); err != nil {
			return err
		}
	}
	return nil
}

// compareForAdoption sorts backups oldest first, but with logs after everything else. If a run is still queued in the
// snapshot, its log can be adopted only after the backup of its results, which shows that the run finished.
func compareForAdoption(a, b *state.AdoptBackup) int {
	aIsLog := a.Backup.Subject.Kind == model.SubjectLog
	bIsLog := b.Backup.Subject.Kind == model.SubjectLog
	switch {
	case aIsLog && !bIsLog:
		return 1
	case bIsLog && !aIsLog:
		return -1
	}
	return a.Backup.CreatedAt.Compare(b.Backup.CreatedAt)
}

// readHead reads a backup's head object, and returns the command that adds the backup to the state.
func readHead(
	ctx context.Context, keys backupstore.Keys, store model.ObjectStore, head backupstore.Head,
) (*state.AdoptBackup, error) {
	// Read fills in stored with what the store knows about the backup, and returns the backup's encoded state record.
	var stored model.Backup
	record, err := head.Read(ctx, store, keys, &stored)
	if err != nil {
		return nil, err
	}

	adopt := &state.AdoptBackup{}
	if err := adopt.Decode(record); err != nil {
		return nil, backupstore.ErrDamaged
	}

	b := &adopt.Backup
	b.Head = stored.Head
	b.SizeMiB = stored.SizeMiB
	b.DataMiB = stored.DataMiB
	b.StoredMiB = stored.StoredMiB
	b.HasMetrics = stored.HasMetrics

	// If the backup is a copy, it keeps the original's timestamps.
	b.CapturedAt = cmp.Or(b.CapturedAt, stored.CapturedAt)
	b.CompletedAt = cmp.Or(b.CompletedAt, stored.CompletedAt)
	return adopt, nil
}

// readUnreadStore scans a store that hasn't been scanned since the restore, and marks it as read. If the store is on an
// unreachable node, it stays unread for now.
func readUnreadStore(ctx context.Context, cluster Cluster, target string) error {
	view := cluster.View()
	if node := view.Node(target); node != nil {
		if !node.Reachable {
			return nil
		}
		ctx, cancel := context.WithTimeout(ctx, nodeReadTimeout)
		defer cancel()
		return readUnreadNodeStore(ctx, cluster, view, target)
	}
	if target == bucketTarget && view.Cluster().Bucket != nil {
		return readUnreadBucket(ctx, cluster, view)
	}

	// The node or bucket has been removed, so there's nothing to read.
	return propose(ctx, cluster, &state.EndStoreRead{Target: target})
}

// readUnreadNodeStore is readUnreadStore for the store on a reachable node.
func readUnreadNodeStore(ctx context.Context, cluster Cluster, view state.View, node string) error {
	store, err := backupstore.OpenStore(cluster, view.Cluster().Bucket, node)
	if err == nil {
		err = readStore(ctx, cluster, store, node)
	}
	if err != nil {
		return noteLostBucket(ctx, cluster, view, err)
	}
	return propose(ctx, cluster, &state.EndStoreRead{Target: node})
}

// readUnreadBucket is readUnreadStore for the cluster's bucket.
//
// Only one copy of a cluster owns the bucket and may write to it, and a takeover changes which. If an error shows that
// another copy has taken over, noteLostBucket records that in the state.
func readUnreadBucket(ctx context.Context, cluster Cluster, view state.View) error {
	bucket := view.Cluster().Bucket
	store, err := backupstore.OpenStore(cluster, bucket, bucketTarget)
	if err != nil {
		return noteLostBucket(ctx, cluster, view, err)
	}
	if !bucket.IsReadOnly {
		// Complete any takeover of ours first, so that the previous owner can't change anything after the scan.
		if err := store.Sync(ctx); err != nil {
			return noteLostBucket(ctx, cluster, view, err)
		}
	}
	if err := readStore(ctx, cluster, store, bucketTarget); err != nil {
		return noteLostBucket(ctx, cluster, view, err)
	}

	// If the bucket's settings changed during the scan, there may have been a takeover, so it must be read again.
	if cluster.View().Cluster().Bucket != bucket {
		return nil
	}
	return propose(ctx, cluster, &state.EndStoreRead{Target: bucketTarget})
}
