package state

import (
	"cmp"
	"iter"
	"slices"
	"time"

	"berth/model"
	"berth/state/memdb"
)

// uncopiedResults has the idle volumes of jobs whose results have no copy, not even a begun one, oldest first.
var uncopiedResults = memdb.NewTable("uncopied", func(u *uncopied) []byte { return memdb.Key(uint64(max(0, u.since)), u.volume) }) // #nosec G115 -- not negative

type uncopied struct {
	since  int64 // µs since 1970
	volume string
}

func uncopiedOf(v *model.Volume) *uncopied { return &uncopied{idleSince(v).UnixMicro(), v.ID} }

func idleSince(v *model.Volume) time.Time { return cmp.Or(v.IdleSince, v.UpdatedAt) }

func holdsFinalResults(v *model.Volume) bool {
	return v != nil && v.Job != "" && v.OnDisk && !v.Purging && v.IdleMiB != 0
}

func lacksCopyOfResults(in memdb.Reader, v *model.Volume) bool {
	return holdsFinalResults(v) && memdb.Count(copiesOfOutput(in, ResultsOf(v.ID)), func(c *model.OutputCopy) bool { return !c.IsOutdated }) == 0
}

// updateUncopiedResults follows a write of a volume or of a copy of its results; nil stands for no row.
func updateUncopiedResults(txn *memdb.Txn, before, after *model.Volume) {
	if holdsFinalResults(before) {
		uncopiedResults.Delete(txn, uncopiedOf(before))
	}
	if lacksCopyOfResults(txn, after) {
		uncopiedResults.Put(txn, uncopiedOf(after))
	}
}

func areResultsDue(in memdb.Reader, v *model.Volume, now time.Time) bool {
	interval := copySettings(in).Interval()
	return interval != 0 && !now.Before(idleSince(v).Add(interval))
}

// whyResultsAreLate says why the copy of a job's results hasn't even begun for a whole interval; empty: it has, or isn't due.
func whyResultsAreLate(in memdb.Reader, v *model.Volume, now time.Time) string {
	if !lacksCopyOfResults(in, v) || !areResultsDue(in, v, now) {
		return ""
	}
	return "its results have no copy: " + cmp.Or(whySourceIsUnusable(in, v), "no other node takes copies, or its own node is behind (berth admin node ls)")
}

// CopiedVolumes returns the volumes that get regular copies. CountCopy counts no others.
func (v View) CopiedVolumes() iter.Seq[*model.Volume] { return volumes.Scan(v, "copied") }

// MaxLateResults limits the volumes of ended jobs in LateVolumes. When a cluster gets its first store, all jobs are late.
const MaxLateResults = 1000

// LateVolumes returns the volumes for which WhyCopyIsLate has a reason, oldest first; none if the cluster can't store copies.
func (v View) LateVolumes(now time.Time) []*model.Volume {
	if !v.CanStoreCopies() {
		return nil
	}
	late := slices.Collect(memdb.Filter(v.CopiedVolumes(), func(x *model.Volume) bool { return v.WhyCopyIsLate(x, now) != "" }))
	most := len(late) + MaxLateResults
	for u := range uncopiedResults.Scan(v, "id") {
		x := v.Volume(u.volume)
		if !areResultsDue(v, x, now) || len(late) == most {
			break
		}
		late = append(late, x)
	}
	slices.SortFunc(late, func(a, b *model.Volume) int { return cmp.Compare(a.ID, b.ID) })
	return late
}
