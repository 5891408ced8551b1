package state

import (
	"cmp"
	"math"
	"slices"
	"time"

	"berth/model"
	"berth/state/fit"
	"berth/state/memdb"
)

// Backups are stored in the bucket of the cluster. Without a bucket, another node stores them: their "backup node".

// backupPercent is the largest part of a node's storage that backups may use.
const backupPercent = 20

func backupSettings(in memdb.Reader) *model.BackupSettings {
	return &cmp.Or(clusters.Get(in, "id", "cluster"), &model.Cluster{}).BackupSettings
}

// BackupRoom returns how many MiB of further backups a Target may store. A bucket has no limit.
func BackupRoom(in memdb.Reader, target string) int64 {
	node := nodes.Get(in, "id", target)
	if node == nil {
		return math.MaxInt32
	}
	return max(0, min(node.Facts.StorageMiB*backupPercent/100-StorageOn(in, target).BackupsMiB, freeStorage(in, node)))
}

// targetsByRoom returns the values of Target for new backups, the one with the most room first.
func targetsByRoom(in memdb.Reader) (targets []string) {
	if backupSettings(in).Bucket != nil {
		return []string{""}
	}
	room := map[string]int64{}
	for node := range nodes.Scan(in, "id") {
		if fit.NodeStatus(node)&^fit.NodeWithoutRuns == 0 {
			targets, room[node.ID] = append(targets, node.ID), BackupRoom(in, node.ID)
		}
	}
	slices.SortStableFunc(targets, func(a, b string) int { return cmp.Compare(room[b], room[a]) })
	return targets
}

// targetAfterFailures returns the first backup node, and the next one after every two failures. failure may be nil.
func targetAfterFailures(targets []string, failure *model.TransferFailure) string {
	return targets[cmp.Or(failure, &model.TransferFailure{}).Count/2%len(targets)]
}

// chooseBackupTarget returns the Target for the next backup of a volume, or why there is none. The first choice is the backup node of
// the last backup, which needs only the changes.
func chooseBackupTarget(in memdb.Reader, v *model.Volume) (target, why string) {
	targets := slices.DeleteFunc(targetsByRoom(in), func(target string) bool { return target == v.Node || BackupRoom(in, target) == 0 })
	if len(targets) == 0 {
		return "", "no other node has room for backups, and the cluster has no bucket (berth admin cluster set --bucket URL)"
	}
	if last := newestBackup(in, v.ID, isComplete); last != nil {
		if i := slices.Index(targets, last.Target); i > 0 {
			targets = slices.Concat(targets[i:i+1], targets[:i], targets[i+1:])
		}
	}
	return targetAfterFailures(targets, v.BackupFailure), ""
}

// crowdsOutOthers reports whether the backup node of a backup has used nine tenths of its room, and no volume takes more than that of the backup.
func crowdsOutOthers(in memdb.Reader, c *model.Backup) bool {
	node := nodes.Get(in, "id", c.Target)
	if node == nil || StorageOn(in, c.Target).BackupsMiB < node.Facts.StorageMiB*backupPercent/100*9/10 {
		return false
	}
	most, byVolume := int64(0), map[string]int64{}
	for x := range backups.Scan(in, "target", c.Target) {
		if x.Phase == model.BackupDeleting { // its space may be enough
			return false
		}
		byVolume[x.Volume] += x.StoredMiB
		most = max(most, byVolume[x.Volume])
	}
	return byVolume[c.Volume] == most
}

func isStoreReachable(in memdb.Reader, target string) bool {
	node := nodes.Get(in, "id", target)
	return node == nil || node.Reachable
}

// isStoreSafe reports whether a backup with this Target would survive the loss of the original's node, and is in a store that stays.
func isStoreSafe(in memdb.Reader, target, nodeOfOriginal string) bool {
	node := nodes.Get(in, "id", target)
	return node == nil || backupSettings(in).Bucket == nil && target != nodeOfOriginal && !node.DrainsVolumes && node.FencedAt.IsZero()
}

// forgetStore deletes the rows of all backups with a Target, and none of their data.
func (t *entryTx) forgetStore(target string) {
	backups.DeleteAll(t, "target", target)
	for c := range outputBackupsAt(t, target) {
		outputBackups.Delete(t, c)
	}
}

// describeOnlyBackups returns the names of the instances whose files are only in a backup with this Target.
func describeOnlyBackups(in memdb.Reader, target string) (names []string) {
	isAvailable := func(c *model.Backup) bool {
		return isComplete(c) && c.Problem == "" && (c.Target == target || isStoreReachable(in, c.Target))
	}
	for c := range backups.Scan(in, "target", target) {
		v, inst := volumes.Get(in, "id", c.Volume), memdb.First(instances.Scan(in, "backup", c.ID))
		switch {
		case inst != nil:
			names = append(names, inst.Name+" (the backup that it starts from)")
		case v != nil && isOutOfReach(in, v) && newestBackup(in, v.ID, isAvailable) == c:
			names = append(names, v.Name+" (its last backup)")
		}
	}
	for c := range outputBackupsAt(in, target) {
		if s := FindOutputSource(in, c.Output, time.Time{}); s != nil && s.isAway && c.HasData() {
			names = append(names, s.Job+" (the last backup of its "+string(c.Output.Kind)+")")
		}
	}
	return names
}

// changeBackupSettings applies the fields of the command that are about backups.
func (c *UpdateCluster) changeBackupSettings(t *entryTx, s *model.BackupSettings) error {
	s.TrustsWorkerDisks = *cmp.Or(c.TrustsWorkerDisks, &s.TrustsWorkerDisks)
	s.IsKeySaved = *cmp.Or(c.IsKeySaved, &s.IsKeySaved)
	if seconds := c.BackupIntervalSeconds; seconds != nil {
		err := model.ValidateRange("backup_interval_seconds", *seconds, int64(model.MinBackupInterval.Seconds()), int64(model.BackupRetention.Seconds()))
		if *seconds != 0 && err != nil {
			return err
		}
		s.IntervalSeconds = seconds
	}
	if c.Bucket == nil {
		return nil
	}
	if s.Bucket != nil && s.Bucket.URL != c.Bucket.URL {
		if err := t.volumes.leaveBucket(s.Bucket.URL, c.Bucket.URL); err != nil {
			return err
		}
	}
	if s.Bucket = nil; c.Bucket.URL == "" {
		return nil
	}
	s.Bucket, s.LastClaim = c.Bucket, c.Bucket.Claim.ID
	_, _, _, err := model.ParseBucketURL(c.Bucket.URL)
	return err
}

// leaveBucket forgets the backups in a bucket, and leaves their data there. If they are the only files of a volume, only the
// server of the bucket may change, and the backups are expected there.
func (t volumeRules) leaveBucket(oldURL, newURL string) error {
	_, oldName, oldPrefix, _ := model.ParseBucketURL(oldURL)
	_, newName, newPrefix, _ := model.ParseBucketURL(newURL)
	switch names := describeOnlyBackups(t, ""); {
	case len(names) == 0:
		t.forgetStore("")
		t.result.Notice = "the cluster neither uses nor deletes the backups in " + oldURL + " any more"
	case oldName == newName && oldPrefix == newPrefix:
		t.result.Notice = "the backups of " + oldURL + " must be at the new address too, because they have the only files of " + shortList(names)
	default:
		return model.Errorf(model.CodeConflict, "the present bucket has the only files of %s: fetch the files, and remove these volumes and jobs first", shortList(names))
	}
	return nil
}
