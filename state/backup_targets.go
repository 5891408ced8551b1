package state

import (
	"cmp"
	"slices"

	"berth/model"
	"berth/state/fit"
	"berth/state/memdb"
)

// Backups are stored in the cluster's bucket. If there is none, each backup is stored on another node, called its
// backup node. A "target" is one of these stores: a node ID, or "" for the bucket.

// bucketBackupTarget is the target that stands for the bucket.
const bucketBackupTarget = ""

func backupSettings(in memdb.Reader) *model.BackupSettings {
	cluster := clusters.Get(in, "id", "cluster")
	if cluster == nil {
		return &model.BackupSettings{}
	}
	return &cluster.BackupSettings
}

// CanStoreBackups reports whether the cluster has a bucket or a second node.
func (v View) CanStoreBackups() bool {
	return backupSettings(v).Bucket != nil || countRows(v.Nodes()) > 1
}

// targetsByFreeSpace returns the targets for new backups, starting with the one that has the most free space.
func targetsByFreeSpace(in memdb.Reader) (targets []string) {
	if isBucketReadOnly(in) {
		return nil
	}
	if backupSettings(in).Bucket != nil {
		return []string{bucketBackupTarget}
	}

	freeMiB := map[string]int64{}
	for node := range nodes.Scan(in, "id") {
		// A node that accepts no runs can still store backups, but any other problem rules it out.
		problems := fit.NodeStatus(node) &^ fit.NodeWithoutRuns
		if problems == 0 {
			targets = append(targets, node.ID)
			freeMiB[node.ID] = freeBackupSpace(in, node.ID)
		}
	}

	slices.SortStableFunc(targets, func(a, b string) int { return cmp.Compare(freeMiB[b], freeMiB[a]) })
	return targets
}

// isStoreReachable reports whether a target can be reached. The bucket always counts as reachable.
func isStoreReachable(in memdb.Reader, target string) bool {
	node := nodes.Get(in, "id", target)
	return node == nil || node.Reachable
}

// isStoreSafe reports whether a target is a good place for a backup of data on the node nodeOfOriginal. The target must
// survive the loss of that node, and must not be on its way out of use.
func isStoreSafe(in memdb.Reader, target, nodeOfOriginal string) bool {
	node := nodes.Get(in, "id", target)
	if node == nil { // the target is the bucket
		return true
	}
	if backupSettings(in).Bucket != nil { // backups on nodes have to move to the bucket
		return false
	}
	return target != nodeOfOriginal && !node.DrainsVolumes && node.FencedAt.IsZero()
}

// forgetStore deletes the rows of all backups in a target, but leaves their data alone.
func (t *entryTx) forgetStore(target string) {
	for b := range backups.Scan(t, "id") {
		if b.Target == target {
			backups.Delete(t, b)
		}
	}
}

// changeBackupSettings applies the command's backup-related fields to s.
func (c *UpdateCluster) changeBackupSettings(t *entryTx, s *model.BackupSettings) error {
	if c.TrustsWorkerDisks != nil {
		s.TrustsWorkerDisks = *c.TrustsWorkerDisks
	}
	if c.IsKeySaved != nil {
		s.IsKeySaved = *c.IsKeySaved
	}

	if seconds := c.BackupIntervalSeconds; seconds != nil {
		if *seconds != 0 { // 0 turns automatic backups off
			shortest := int64(model.MinBackupInterval.Seconds())
			longest := int64(model.BackupRetention.Seconds())
			if err := model.ValidateRange("backup_interval_seconds", *seconds, shortest, longest); err != nil {
				return err
			}
		}
		s.IntervalSeconds = seconds
	}

	if c.Bucket == nil {
		return nil
	}

	// If the bucket or its disk is being replaced, check what would be lost with the old one.
	if s.Bucket != nil && s.Bucket.URL != c.Bucket.URL && !isRemounted(s.Bucket, c.Bucket) {
		if err := t.volumes.leaveBucket(s.Bucket.URL, c.Bucket.URL); err != nil {
			return err
		}
	}
	if s.Bucket != nil && isOnNewDisk(s.Bucket, c.Bucket) {
		if names := describeOnlyCopies(t, bucketBackupTarget, t.at); len(names) > 0 {
			t.result.Notice = "the previous disk has the only copy of " + shortList(names) +
				". If it still works, mount it and take it over again"
		}
	}

	// Switch to the new bucket, if there is one.
	if c.Bucket.URL == "" {
		s.Bucket = nil
		return nil
	}
	s.Bucket = c.Bucket
	s.LastClaim = c.Bucket.Claim.ID

	if c.Bucket.IsDirectory() {
		return nil
	}
	_, _, _, err := model.ParseBucketURL(c.Bucket.URL)
	return err
}

// isRemounted reports whether next is the same backup directory as old, mounted at another path. A directory contains a
// "claim" that records which cluster owns it, so the same claim means the same directory.
func isRemounted(old, next *model.Bucket) bool {
	return old.IsDirectory() && next.IsDirectory() && old.Claim.ID != "" && old.Claim.ID == next.Claim.ID
}

// isOnNewDisk reports whether the backup directory has kept its path but is on a different disk. In that case the
// directory has a new claim, but had no earlier claim for the new one to replace.
func isOnNewDisk(old, next *model.Bucket) bool {
	return next.IsDirectory() && next.URL == old.URL && next.Claim.Replaces == "" && next.Claim.ID != old.Claim.ID
}

// leaveBucket forgets the backups in the old bucket, but leaves their data there. It fails if any of them is the only
// copy of something, unless newURL has the same bucket name and prefix on another server. In that case the backups are
// expected to exist on the new server too, and their rows are kept.
func (t volumeRules) leaveBucket(oldURL, newURL string) error {
	onlyCopies := describeOnlyCopies(t, bucketBackupTarget, t.at)
	if len(onlyCopies) == 0 {
		t.forgetStore(bucketBackupTarget)
		t.result.Notice = "existing backups in " + oldURL + " are no longer used and won't be deleted automatically"
		return nil
	}

	// A directory or an empty URL doesn't parse. That leaves its name empty, so it never counts as the same bucket.
	_, oldName, oldPrefix, _ := model.ParseBucketURL(oldURL)
	_, newName, newPrefix, _ := model.ParseBucketURL(newURL)
	if oldName != "" && oldName == newName && oldPrefix == newPrefix {
		t.result.Notice = "make sure the backups in " + oldURL + " exist at the new URL; they're the only copy of " +
			shortList(onlyCopies)
		return nil
	}

	bucket := backupSettings(t).Bucket.Describe()
	return model.Errorf(model.CodeConflict, "%s has the only copy of %s", bucket, shortList(onlyCopies)).
		Advise("Restore the volumes you need and delete the rest. To delete a volume and its last backup: `berth volume rm NAME --purge`")
}
