package state

import (
	"iter"
	"time"

	"berth/model"
	"berth/state/memdb"
)

// FoldHistory deletes old details but keeps their totals, which is what "folding" means here. It deletes finished runs
// with their ledger entries, and old audit records. The leader exports both before it proposes the command. Daily usage
// totals are kept, and the daily counts of denials (starts that a limit prevented) are merged into overall totals.
type FoldHistory struct {
	// Before is the cutoff for Runs, in Unix microseconds. Runs that finished later are kept.
	Before int64    `cbor:"1,keyasint"`
	Runs   []string `cbor:"2,keyasint"`
	// Audits is the number of the last audit record to delete.
	Audits uint64 `cbor:"3,keyasint,omitempty"`
	// Excess lists newer runs that are deleted early because their owner's history is too large.
	Excess []string `cbor:"4,keyasint,omitempty"`
}

// minHistory is the shortest time that a finished run is kept.
const minHistory = 24 * time.Hour

func (c *FoldHistory) apply(t *entryTx) error {
	latestCutoff := t.at.Add(-minHistory).UnixMicro()
	before := min(c.Before, latestCutoff)
	t.runs.foldAll(c.Runs, before)
	t.runs.foldAll(c.Excess, latestCutoff)
	t.pruneAudits(c.Audits)
	t.foldDenials(model.DayOf(time.UnixMicro(before)))
	return nil
}

// isFoldable reports whether FoldHistory can delete a run. The run must have finished, and its node must have released
// the devices and deleted the log. The time for reporting its steps (paid calls by an outside program) must be over. A
// run with an expiry time is left for Tick to delete.
func isFoldable(r *model.Run) bool {
	finished := r.Phase.IsTerminal() && !r.Unreleased
	hasTimer := !r.ExpiresAt.IsZero() || !r.StepsExpireAt.IsZero()
	logGone := r.Log == "" || r.Log == model.LogDeleted
	return finished && !hasTimer && logGone
}

// foldDenials merges the daily denial counts from before the given day. The total for each workspace and code is stored
// under day 0.
func (t *entryTx) foldDenials(before model.Day) {
	for old := range denials.Scan(t, "id") {
		if old.Day == 0 || old.Day >= before {
			continue
		}

		sum := denialCount{Workspace: old.Workspace, Code: old.Code, Count: old.Count}
		if total := denials.Get(t, "id", old.Workspace, uint64(0), string(old.Code)); total != nil {
			sum.Count += total.Count
		}
		denials.Delete(t, old)
		denials.Put(t, &sum)
	}
}

// foldAll deletes the runs in ids that finished before the cutoff, which is in Unix microseconds.
func (t runRules) foldAll(ids []string, before int64) {
	for _, id := range ids {
		r := runs.Get(t, "id", id)
		if r == nil || !isFoldable(r) || r.Times.Ended.UnixMicro() >= before {
			continue
		}
		// Keep an instance's latest run, because its status depends on it.
		if instanceOfLatest(t, r) != nil {
			continue
		}

		t.settle(r.Node, model.RunLifetime{Run: r.ID}) // stop waiting for the node to report the run's final time
		t.books().DeleteEntries(r.ID)
		runs.Delete(t, r)
	}
}

// FoldableRuns returns the runs that FoldHistory can delete, in the order that they finished. It never includes an
// instance's latest run.
func (v View) FoldableRuns(before time.Time) iter.Seq[*model.Run] {
	old := takeWhile(runs.Scan(v.txn, "ended"), func(r *model.Run) bool { return r.Times.Ended.Before(before) })
	return memdb.Filter(old, func(r *model.Run) bool { return instanceOfLatest(v.txn, r) == nil })
}
