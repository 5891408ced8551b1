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

const (
	maxDroppedBackups = 1000 // in one command
	// A compromised backup node could delay the recovery with an endless listing.
	nodeReadTimeout = 30 * time.Minute
)

// readStore makes the state's backups in a target those that its store has.
func readStore(ctx context.Context, cluster Cluster, store model.ObjectStore, target string) error {
	view := cluster.View() // before the listing, so that a backup that completes meanwhile isn't missing
	heads, err := backupstore.ListHeads(ctx, store)
	if err != nil {
		return err
	}

	isListed := map[[2]string]bool{}
	found := []*state.AdoptBackup{}
	for _, head := range heads {
		if isListed[[2]string{head.ID, head.Name}] = true; view.Backup(head.ID) != nil {
			continue
		}

		adopt, err := readHead(ctx, cluster, store, head)
		if errors.Is(err, backupstore.ErrDamaged) {
			continue
		} else if err != nil {
			return err
		}
		adopt.Backup.Target, found = target, append(found, adopt)
	}

	var missing []string
	for b := range view.AllBackups() {
		if b.Target == target && b.HasData() && !isListed[[2]string{b.ID, b.Head}] {
			missing = append(missing, b.ID)
		}
	}

	for ids := range slices.Chunk(missing, maxDroppedBackups) {
		if err := propose(ctx, cluster, &state.DropBackups{IDs: ids}); err != nil {
			return err
		}
	}

	slices.SortFunc(found, compareForAdoption)
	for _, adopt := range found {
		if err := propose(ctx, cluster, adopt); err != nil {
			return err
		}
	}
	return nil
}

// compareForAdoption puts older backups first, and logs last. The log of a run that is queued in the snapshot can only be
// adopted after the run's results have shown that it finished.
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

func readHead(ctx context.Context, keys backupstore.Keys, store model.ObjectStore, head backupstore.Head) (*state.AdoptBackup, error) {
	var stored model.Backup
	record, err := head.Read(ctx, store, keys, &stored)
	if err != nil {
		return nil, err
	}
	adopt := &state.AdoptBackup{}
	if adopt.Decode(record) != nil {
		return nil, backupstore.ErrDamaged
	}

	b := &adopt.Backup
	b.Head = stored.Head
	b.SizeMiB = stored.SizeMiB
	b.DataMiB = stored.DataMiB
	b.StoredMiB = stored.StoredMiB
	b.HasMetrics = stored.HasMetrics

	// A copy keeps the times of its original.
	b.CapturedAt = cmp.Or(b.CapturedAt, stored.CapturedAt)
	b.CompletedAt = cmp.Or(b.CompletedAt, stored.CompletedAt)
	return adopt, nil
}

// readUnreadStore leaves the store of an unreachable node unread.
func readUnreadStore(ctx context.Context, cluster Cluster, target string) error {
	view := cluster.View()
	bucket := view.Cluster().Bucket
	node := view.Node(target)
	switch {
	case node == nil && (target != "" || bucket == nil): // the store is gone
		return propose(ctx, cluster, &state.EndStoreRead{Target: target})
	case node != nil && !node.Reachable:
		return nil
	case node != nil:
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, nodeReadTimeout)
		defer cancel()
	}

	store, err := backupstore.OpenStore(cluster, bucket, target)
	if err == nil && node == nil && !bucket.IsReadOnly { // completes a takeover, so that the former owner changes nothing later
		err = store.Sync(ctx)
	}
	if err == nil {
		err = readStore(ctx, cluster, store, target)
	}
	if err != nil {
		return noteLostBucket(ctx, cluster, view, err)
	}

	if node == nil && cluster.View().Cluster().Bucket != bucket { // a takeover may have come between
		return nil
	}
	return propose(ctx, cluster, &state.EndStoreRead{Target: target})
}
