package state

import (
	"math"
	"time"

	"berth/model"
	"berth/state/memdb"
)

// checkInterval returns the time between two checks of a backup. It's no multiple of a day, so that a host that is off at
// night doesn't miss all checks. Volumes are few, and are checked more often.
func checkInterval(s model.Subject) time.Duration {
	if s.IsDisk() {
		return 23 * time.Hour
	}
	return 7 * 23 * time.Hour
}

// phaseOf returns the seconds since the latest multiple of an interval since 1970.
func phaseOf(at time.Time, interval time.Duration) uint64 {
	return uint64(max(0, at.Unix()) % int64(interval/time.Second)) // #nosec G115 -- not negative
}

func checkKey(b *model.Backup) []byte {
	return memdb.KeyIf(isIntact(b), string(b.Subject.Kind), phaseOf(b.CreatedAt, checkInterval(b.Subject)), b.ID)
}

// BackupsToCheck returns the intact backups whose age will reach a multiple of their check interval within the
// window. So a restart forgets no check. It reads no other backups: a window in the past would include all new ones.
func (v View) BackupsToCheck(now time.Time, window time.Duration) (due []*model.Backup) {
	for _, kind := range SubjectKinds() {
		interval := checkInterval(model.Subject{Kind: kind})
		add := func(first, last uint64) {
			isInRange := func(b *model.Backup) bool { return b.Subject.Kind == kind && phaseOf(b.CreatedAt, interval) <= last }
			for b := range takeWhile(backups.ScanFrom(v, "checked", string(kind), first), isInRange) {
				if now.Sub(b.CreatedAt) > interval/2 { // the age 0 is ahead if this clock is behind, but needs no check
					due = append(due, b)
				}
			}
		}

		if first, last := phaseOf(now, interval)+1, phaseOf(now.Add(window), interval); first <= last {
			add(first, last)
		} else {
			add(first, math.MaxUint64)
			add(0, last)
		}
	}
	return due
}
