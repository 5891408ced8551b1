package state

import (
	"slices"
	"time"

	"berth/model"
	"berth/state/memdb"
)

// This file decides which old backups of an instance's volume are deleted. There are three classes:
//
//   - The last backup of each day, the "daily" backup, is kept for a week.
//   - The day's other backups are "extras", and only the newest few are kept. An extra is "periodic" if it was
//     triggered by the backup interval, and not by a request or a stop. Periodic extras are deleted first when space is
//     short, so that a short interval doesn't push out older backups.
//   - The newest backup and one from a day ago are "last resorts" (see isLastResort). They're never deleted to save
//     space.
//
// A backup's "target" is where it's stored: the cluster's bucket or a node.

const (
	// recentBackups is how many backups to keep that were made on request or after a stop. Periodic backups don't count
	// toward this number.
	recentBackups = 12
	// recentPeriodicBackups is how many periodic backups to keep. It leaves two hours to notice a mistake.
	recentPeriodicBackups = 3

	backupDay = 24 * time.Hour
)

// newerBackups returns the usable backups of v that are newer than b and can replace it, oldest first. A backup in a
// different target only counts if that target is safe and reachable.
func newerBackups(in memdb.Reader, b *model.Backup, v *model.Volume) []*model.Backup {
	return slices.Collect(memdb.Filter(backupsOf(in, v.Subject()), func(x *model.Backup) bool {
		if x.Number <= b.Number || !x.IsUsable() {
			return false
		}
		return x.Target == b.Target || (isStoreSafe(in, x.Target, v.Node) && isStoreReachable(in, x.Target))
	}))
}

func isSameDay(a, b *model.Backup) bool {
	return a.CreatedAt.Truncate(backupDay).Equal(b.CreatedAt.Truncate(backupDay))
}

// isSuperseded reports whether a volume's newer backups make b unnecessary.
func isSuperseded(in memdb.Reader, b *model.Backup, v *model.Volume, now time.Time) bool {
	newer := newerBackups(in, b, v)
	if len(newer) == 0 {
		return false
	}

	// The retention period starts when the next backup is made, not when b was. That way, the files from before a
	// mistake are kept for a week, even if the volume was unused for a long time before it.
	if now.Sub(newer[0].CreatedAt) >= model.BackupRetention {
		return true
	}
	if isLastResort(in, b, now) {
		return false
	}

	if isExtra := isSameDay(b, newer[0]); isExtra {
		if b.IsPeriodic {
			// A periodic extra is deleted once there are enough newer backups, or as soon as its space is needed.
			return len(newer) >= recentPeriodicBackups || isSpaceShort(in, b, newer[len(newer)-1])
		}
		// For any other extra, only the newer backups that aren't periodic count.
		if memdb.Count(slices.Values(newer), isNotPeriodic) >= recentBackups {
			return true
		}
	} else if now.Sub(b.CreatedAt) < backupDay {
		// This daily backup will soon be the day-old last resort. Without it, the current one would never be replaced.
		return false
	}

	// b is worth keeping, so it's deleted only to free up its owner's quota, oldest first.
	return isQuotaNearlyFull(in, b) && isOldestEvictableBackup(in, b, v, now) && isFirstBackupToEvict(in, b, now)
}

// isOldestEvictableBackup reports whether b is v's oldest backup in b's target, not counting last resorts.
func isOldestEvictableBackup(in memdb.Reader, b *model.Backup, v *model.Volume, now time.Time) bool {
	isOlder := func(x *model.Backup) bool {
		return x.Target == b.Target && x.Number < b.Number && !isLastResort(in, x, now)
	}
	return newestBackup(in, v.Subject(), isOlder) == nil
}

func isNotPeriodic(b *model.Backup) bool { return !b.IsPeriodic }

// isSpaceShort reports whether keeping b could leave its target without space for another backup. That could be the
// volume's next backup, which is probably as large as newest, or anyone's backup that the target has already rejected.
func isSpaceShort(in memdb.Reader, b, newest *model.Backup) bool {
	return isQuotaNearlyFull(in, b) ||
		SpaceForBackup(in, b, b.Target) < newest.StoredMiB ||
		isTargetOutOfSpace(in, b.Target)
}

// isFirstBackupToEvict reports whether b is the backup to delete to free up its owner's quota. It looks at all of the
// owner's backups in b's target. b has to wait if one of them is being deleted or is about to be, or if another volume
// takes more space there and has a backup to spare.
func isFirstBackupToEvict(in memdb.Reader, b *model.Backup, now time.Time) bool {
	storedMiB := map[string]int64{} // the total size of each volume's backups, keyed by volume ID
	var withSpare []string          // the IDs of the volumes with a backup to spare, possibly repeated

	for other := range backups.Scan(in, "disks", b.Target, b.Owner) {
		// A deletion that's already under way may free enough space.
		if other.Phase == model.BackupDeleting {
			return false
		}

		id := other.Subject.ID
		storedMiB[id] += other.StoredMiB

		v := volumes.Get(in, "id", id)
		if v == nil || !other.IsUsable() || isLastResort(in, other, now) {
			continue // not a candidate for eviction
		}

		newer := newerBackups(in, other, v)
		extra := len(newer) > 0 && isSameDay(other, newer[0])
		if extra && other.IsPeriodic {
			deletable := !IsOutOfReach(in, v) && !isBackupNeeded(in, other)
			if deletable {
				return false // periodic extras go first
			}
		}

		// Any candidate can be spared, except for a daily backup that's about to become the day-old last resort.
		nextLastResort := !extra && now.Sub(other.CreatedAt) < backupDay
		if !nextLastResort {
			withSpare = append(withSpare, id)
		}
	}

	var largestMiB int64
	for _, id := range withSpare {
		largestMiB = max(largestMiB, storedMiB[id])
	}
	return storedMiB[b.Subject.ID] >= largestMiB
}
