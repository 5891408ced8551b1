package state

import (
	"math"
	"time"

	"berth/model"
	"berth/state/memdb"
)

// Each backup's integrity is checked at a fixed interval, counted from its creation. If time is divided into intervals
// of that length, a backup's checks therefore always fall at the same offset into an interval. The "checked" index
// orders backups by that offset, so the ones that are due can be found without reading the others.

// checkInterval returns the time between two integrity checks of a backup. It isn't a whole number of days, so that a
// node that's off at night doesn't miss every check. There are few volumes, so they're checked more often.
func checkInterval(s model.Subject) time.Duration {
	if s.IsDisk() {
		return 23 * time.Hour
	}
	return 7 * 23 * time.Hour
}

// offsetInInterval returns how many seconds into an interval a time falls, with intervals counted from the Unix epoch.
func offsetInInterval(at time.Time, interval time.Duration) uint64 {
	return uint64(max(0, at.Unix()) % int64(interval/time.Second)) // #nosec G115 -- not negative
}

// checkKey returns a backup's key in the "checked" index. It orders each kind's intact backups by when in the interval
// they're due for a check.
func checkKey(b *model.Backup) []byte {
	offset := offsetInInterval(b.CreatedAt, checkInterval(b.Subject))
	return memdb.KeyIf(isIntact(b), string(b.Subject.Kind), offset, b.ID)
}

// BackupsToCheck returns the intact backups that are due for a check between now and now+window. The schedule only
// depends on creation times, so a restart doesn't skip any checks.
//
// The window is in the future, because a window in the past would include every backup that was just created: a
// backup's offset is that of its creation time.
func (v View) BackupsToCheck(now time.Time, window time.Duration) (due []*model.Backup) {
	for _, kind := range SubjectKinds() {
		interval := checkInterval(model.Subject{Kind: kind})

		// addRange adds this kind's backups with offsets from first to last, inclusive.
		addRange := func(first, last uint64) {
			for b := range backups.ScanFrom(v, "checked", string(kind), first) {
				if b.Subject.Kind != kind || offsetInInterval(b.CreatedAt, interval) > last {
					break
				}
				// Skip young backups. If this server's clock is behind, a brand-new backup can fall in the window.
				if now.Sub(b.CreatedAt) > interval/2 {
					due = append(due, b)
				}
			}
		}

		start := offsetInInterval(now, interval) + 1
		end := offsetInInterval(now.Add(window), interval)
		if start <= end {
			addRange(start, end)
		} else { // the window wraps around the end of the interval
			addRange(start, math.MaxUint64)
			addRange(0, end)
		}
	}
	return due
}
