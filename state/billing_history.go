package state

import (
	"iter"
	"time"

	"berth/model"
	"berth/state/memdb"
)

// FoldHistory deletes ended runs with their ledger entries, and old audit records. The leader
// exports both before it proposes the command. The daily sums of usage stay. The daily counts of denials (starts that a
// limit has prevented) are merged into totals.
// To "fold" means to delete the details and to keep their sums.
type FoldHistory struct {
	Before int64    `cbor:"1,keyasint"` // µs since 1970: runs that ended later stay
	Runs   []string `cbor:"2,keyasint"`
	Audits uint64   `cbor:"3,keyasint,omitempty"` // number of the last audit record to delete
	Excess []string `cbor:"4,keyasint,omitempty"` // newer runs, deleted early because their owner's history is too large
}

// minHistory is for how long an ended run is stored at least.
const minHistory = 24 * time.Hour

func (c *FoldHistory) apply(t *entryTx) error {
	latest := t.at.Add(-minHistory).UnixMicro()
	before := min(c.Before, latest)
	t.runs.foldAll(c.Runs, before)
	t.runs.foldAll(c.Excess, latest)
	t.pruneAudits(c.Audits)
	t.foldDenials(model.DayOf(time.UnixMicro(before)))
	return nil
}

// isFoldable reports whether FoldHistory may delete a run: the run has ended, its node has released the devices and
// deleted the log, no step can still be reported, and the run has no time of expiry, at which a Tick would delete it.
func isFoldable(r *model.Run) bool {
	return r.Phase.IsTerminal() && !r.Unreleased && r.ExpiresAt.IsZero() && r.StepsExpireAt.IsZero() &&
		(r.Log == "" || r.Log == model.LogDeleted)
}

// foldDenials adds up the counts of denials before a day. The sum for each workspace and code
// is in the row of day 0.
func (t *entryTx) foldDenials(before model.Day) {
	for old := range denials.Scan(t, "id") {
		if old.Day == 0 || old.Day >= before {
			continue
		}
		sum := denialCount{Workspace: old.Workspace, Code: old.Code, Count: old.Count}
		if all := denials.Get(t, "id", old.Workspace, uint64(0), string(old.Code)); all != nil {
			sum.Count += all.Count
		}
		denials.Delete(t, old)
		denials.Put(t, &sum)
	}
}

// foldAll deletes the runs with these ids that ended before a time, in µs since 1970.
func (t runRules) foldAll(ids []string, before int64) {
	for _, id := range ids {
		r := runs.Get(t, "id", id)
		// The status of an instance depends on its latest run, so this run stays.
		if r != nil && isFoldable(r) && r.Times.Ended.UnixMicro() < before && instanceOfLatest(t, r) == nil {
			t.settle(r.Node, model.RunLifetime{Run: r.ID})
			t.books().DeleteEntries(r.ID)
			runs.Delete(t, r)
		}
	}
}

// FoldableRuns returns the ended runs that FoldHistory may delete, in the order of their ends.
// The latest run of each instance isn't among them.
func (v View) FoldableRuns(before time.Time) iter.Seq[*model.Run] {
	old := takeWhile(runs.Scan(v.txn, "ended"), func(r *model.Run) bool { return r.Times.Ended.Before(before) })
	return memdb.Filter(old, func(r *model.Run) bool { return instanceOfLatest(v.txn, r) == nil })
}
