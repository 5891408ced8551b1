package state

import (
	"cmp"
	"slices"
	"time"

	"berth/model"
	"berth/state/memdb"
)

const (
	backupDelayAfterStop = 5 * time.Minute // a restart needs no backup
	firstBackupAfter     = time.Hour       // of a new volume in use
	// recentBackups is the number of newest backups that all stay. Of the older ones, the last backup of each day stays.
	recentBackups = 12
	// failuresUntilLate is the number of failures in a row after which users are warned.
	failuresUntilLate = 3
)

// DueTransfers returns the commands that the leader has to propose: moves from drained nodes, new backups (one at a time
// from each node), and deletions of expired backups.
func (v View) DueTransfers(now time.Time) (due []Command) {
	for node := range v.Nodes() {
		if node.DrainsVolumes {
			due = append(due, dueMoves(v, node, now)...)
		}
		if next := nextVolumeToBackUp(v, node.ID, now); next != nil {
			due = append(due, &BackUpVolume{ID: next.ID})
		}
	}
	for c := range v.AllBackups() {
		if isBackupExpired(v, c, now) && !isBackupNeeded(v, c) {
			due = append(due, &RemoveBackup{ID: c.ID})
		}
	}
	return due
}

// nextVolumeToBackUp returns the volume of a node whose backup has been due for the longest time; nil: none, or not now.
func nextVolumeToBackUp(in memdb.Reader, node string, now time.Time) *model.Volume {
	var due []*model.Volume
	for v := range volumes.Scan(in, "backed-up", node) {
		switch at := backupDueAt(in, v); {
		case at.IsZero() || now.Before(at) || now.Before(v.BackupFailure.RetryAt()): // so further backups on request delay nobody
		case openBackupOf(in, v.ID) != nil:
			return nil
		default:
			due = append(due, v)
		}
	}
	slices.SortStableFunc(due, func(a, b *model.Volume) int { return backupDueAt(in, a).Compare(backupDueAt(in, b)) })
	for _, v := range due {
		if _, why := planBackup(in, v); why == "" {
			return v
		}
	}
	return nil
}

func getsBackups(v *model.Volume) bool {
	return v.OnDisk && !v.Purging && v.ShowsBackup == "" && v.Array == "" && (v.Job == "" || v.IdleMiB == 0)
}

// backupDueAt returns when a volume needs its next backup; zero: never. The volume of a job is backed up only while the job runs.
func backupDueAt(in memdb.Reader, v *model.Volume) time.Time {
	interval := backupSettings(in).Interval()
	if interval == 0 || !getsBackups(v) || v.Job != "" && runUsingVolume(in, v) == nil {
		return time.Time{}
	}
	switch last := newestBackup(in, v.ID, isComplete); {
	case last != nil && (!last.IsUsable() || !isStoreSafe(in, last.Target, v.Node)):
		return v.UpdatedAt
	case last != nil && !HasChangedSince(v, last):
		if isStoreReachable(in, last.Target) {
			return time.Time{}
		}
		return nodes.Get(in, "id", last.Target).Since.Add(interval)
	case v.IdleMiB != 0:
		return cmp.Or(v.IdleSince, v.CreatedAt).Add(backupDelayAfterStop)
	case last == nil:
		return v.CreatedAt.Add(min(firstBackupAfter, interval))
	default:
		return last.CreatedAt.Add(interval)
	}
}

// HasChangedSince reports whether a volume may have files that one of its backups lacks.
func HasChangedSince(v *model.Volume, c *model.Backup) bool {
	return v.IdleMiB == 0 || v.IdleSince.After(c.CreatedAt)
}

// CanStoreBackups reports whether the cluster has a bucket or a second node.
func (v View) CanStoreBackups() bool {
	return backupSettings(v).Bucket != nil || countRows(v.Nodes()) > 1
}

// WhyBackupIsLate says why a volume lacks a backup that has been due for a whole interval, or has failed repeatedly; empty: no
// backup is late.
func (v View) WhyBackupIsLate(volume *model.Volume, now time.Time) string {
	due, failure := backupDueAt(v, volume), volume.BackupFailure
	switch {
	case due.IsZero():
		return whyResultsAreLate(v, volume, now)
	case failure != nil && failure.Count >= failuresUntilLate:
		return failure.Message
	case now.Before(due.Add(backupSettings(v).Interval())) || openBackupOf(v, volume.ID) != nil && failure == nil:
		return ""
	case failure != nil:
		return failure.Message
	}
	_, why := planBackup(v, volume)
	return why
}

// isBackupExpired reports whether the cluster deletes a backup by itself. While a volume is out of reach, all its backups stay.
func isBackupExpired(in memdb.Reader, c *model.Backup, now time.Time) bool {
	v := volumes.Get(in, "id", c.Volume)
	switch {
	case v == nil || v.Purging:
		return c.Phase != model.BackupDeleting
	case !isComplete(c) || isOutOfReach(in, v):
		return false
	case c.IsWithdrawn:
		return newestBackup(in, v.ID, isComplete) != c
	case c.Problem != "" && BackupRoom(in, c.Target) < c.DataMiB: // its replacement needs the room
		return true
	}
	newer := slices.Collect(memdb.Filter(backups.Scan(in, "volume", v.ID), func(x *model.Backup) bool {
		return x.Number > c.Number && x.IsUsable() && (x.Target == c.Target || isStoreSafe(in, x.Target, v.Node) && isStoreReachable(in, x.Target))
	}))
	if len(newer) == 0 {
		return false
	}
	const day = 24 * time.Hour
	isLastOfDay := !newer[0].CreatedAt.Truncate(day).Equal(c.CreatedAt.Truncate(day))
	isOldest := newestBackup(in, v.ID, func(x *model.Backup) bool { return x.Target == c.Target && x.Number < c.Number }) == nil
	// The time counts from the next backup: the state before a mistake stays for a week, also after a long holiday.
	return now.Sub(newer[0].CreatedAt) >= model.BackupRetention || len(newer) >= recentBackups && !isLastOfDay || isOldest && crowdsOutOthers(in, c)
}

// isOutOfReach reports whether a volume is lost, or on an unreachable node.
func isOutOfReach(in memdb.Reader, v *model.Volume) bool {
	node := nodes.Get(in, "id", v.Node)
	return node == nil || !node.Reachable || v.IsLost()
}
