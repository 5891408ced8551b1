package state

import (
	"slices"
	"time"

	"berth/model"
	"berth/state/memdb"
)

// The volume of an instance keeps the last backup of each day for a week. The other backups are extras: only the newest
// few stay, and periodic ones are the first to go when space is short. So a short interval doesn't cost any history.

const (
	// recentBackups is how many of the backups that follow a request or a stop stay. Periodic backups don't push them out.
	recentBackups = 12
	// recentPeriodicBackups is how many periodic backups stay. It leaves two hours to notice a mistake.
	recentPeriodicBackups = 3

	backupDay = 24 * time.Hour
)

// newerBackups returns the usable backups that can stand in for b, oldest first.
func newerBackups(in memdb.Reader, b *model.Backup, v *model.Volume) []*model.Backup {
	return slices.Collect(memdb.Filter(backupsOf(in, v.Subject()), func(x *model.Backup) bool {
		if x.Number <= b.Number || !x.IsUsable() {
			return false
		}
		return x.Target == b.Target || isStoreSafe(in, x.Target, v.Node) && isStoreReachable(in, x.Target)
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
	// Retention counts from the next backup, so the state before a mistake is kept for a week even after a long vacation.
	if now.Sub(newer[0].CreatedAt) >= model.BackupRetention {
		return true
	}
	if isLastResort(in, b, now) {
		return false
	}

	lastOfDay := !isSameDay(b, newer[0])
	switch {
	case lastOfDay && now.Sub(b.CreatedAt) < backupDay:
		// It's about to become the last resort. Without it, the present one would never be replaced.
		return false
	case !lastOfDay && b.IsPeriodic:
		return len(newer) >= recentPeriodicBackups || isSpaceShort(in, b, newer[len(newer)-1])
	case !lastOfDay && memdb.Count(slices.Values(newer), isNotPeriodic) >= recentBackups:
		return true
	}

	// When the target needs room, the oldest backup goes first.
	if !isQuotaNearlyFull(in, b) {
		return false
	}
	isOlder := func(x *model.Backup) bool {
		return x.Target == b.Target && x.Number < b.Number && !isLastResort(in, x, now)
	}
	return newestBackup(in, v.Subject(), isOlder) == nil && isFirstToMakeRoom(in, b, now)
}

func isNotPeriodic(b *model.Backup) bool { return !b.IsPeriodic }

// isSpaceShort reports whether b could keep another backup out of its target: the next one of its volume, which is
// probably as large as the newest, or anyone's that was refused.
func isSpaceShort(in memdb.Reader, b, newest *model.Backup) bool {
	return isQuotaNearlyFull(in, b) || RoomFor(in, b, b.Target) < newest.StoredMiB || isOutOfRoom(in, b.Target)
}

// isFirstToMakeRoom reports whether a backup is the one to delete for its owner's quota: no periodic extra is about to
// go, and the owner has no larger volume with a backup to spare on its target.
func isFirstToMakeRoom(in memdb.Reader, b *model.Backup, now time.Time) bool {
	mib := map[string]int64{}
	hasSpare := map[string]bool{}
	var most int64
	for x := range backups.Scan(in, "disks", b.Target, b.Owner) {
		if x.Phase == model.BackupDeleting { // its space may be enough
			return false
		}

		id := x.Subject.ID
		mib[id] += x.StoredMiB
		if v := volumes.Get(in, "id", id); v != nil && x.IsUsable() && !isLastResort(in, x, now) {
			newer := newerBackups(in, x, v)
			extra := len(newer) > 0 && isSameDay(x, newer[0])
			if extra && x.IsPeriodic && !IsOutOfReach(in, v) && !isBackupNeeded(in, x) {
				return false
			}
			nextLastResort := !extra && now.Sub(x.CreatedAt) < backupDay
			hasSpare[id] = hasSpare[id] || !nextLastResort
		}
		if hasSpare[id] {
			most = max(most, mib[id])
		}
	}
	return mib[b.Subject.ID] >= most
}
