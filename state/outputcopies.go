package state

import (
	"iter"
	"math"
	"time"

	"berth/model"
	"berth/state/memdb"
)

// outputCopies has the copies of the logs and results of jobs. A server writes and deletes their data (cluster/transfer).
var outputCopies = &memdb.Table[model.OutputCopy]{Name: TopicOutputCopies, Indexes: []memdb.Index[model.OutputCopy]{
	{Name: "id", Key: func(c *model.OutputCopy) []byte { return memdb.Key(c.ID) }},
	// output: the copies of each output, oldest first, without those that are being deleted
	{Name: "output", Key: func(c *model.OutputCopy) []byte {
		return memdb.KeyIf(c.Phase != model.CopyDeleting, c.Output.Of, string(c.Output.Kind), c.Number)
	}},
	{Name: "unfinished", Key: func(c *model.OutputCopy) []byte { return memdb.KeyIf(c.Phase != model.CopyComplete, c.ID) }},
	// large: by keeper, the copies that count as its storage
	{Name: "large", Key: func(c *model.OutputCopy) []byte { return memdb.KeyIf(c.Stored.MiB > 0, c.Keeper, c.ID) }},
	// checked: see OutputCopiesToCheck
	{Name: "checked", Key: func(c *model.OutputCopy) []byte {
		return memdb.KeyIf(c.HasData() && !c.IsDamaged, timeInCheckInterval(c.CreatedAt), c.ID)
	}},
}}

// LogOf returns the output for the log and the metrics of a run.
func LogOf(run string) model.Output { return model.Output{Kind: model.OutputLog, Of: run} }

// ResultsOf returns the output for the results on a volume.
func ResultsOf(volume string) model.Output {
	return model.Output{Kind: model.OutputResults, Of: volume}
}

// OutputCopy returns a copy, or nil.
func (v View) OutputCopy(id string) *model.OutputCopy { return outputCopies.Get(v, "id", id) }

// OutputCopies returns the copies of all outputs, in all phases.
func (v View) OutputCopies() iter.Seq[*model.OutputCopy] { return outputCopies.Scan(v, "id") }

// UnfinishedOutputCopies returns the copies that are open, have failed, or are being deleted.
func (v View) UnfinishedOutputCopies() iter.Seq[*model.OutputCopy] {
	return outputCopies.Scan(v, "unfinished")
}

// outputCheckInterval is nearly a week, because there are many outputs. It is no multiple of a day, so that a host that is
// off at night doesn't miss all checks.
const outputCheckInterval = 7 * 23 * time.Hour

// timeInCheckInterval returns the seconds since the latest multiple of outputCheckInterval since 1970.
func timeInCheckInterval(at time.Time) uint64 {
	return uint64(max(0, at.Unix()) % int64(outputCheckInterval/time.Second)) // #nosec G115 -- not negative
}

// OutputCopiesToCheck returns the good copies whose age has reached a multiple of outputCheckInterval within the latest
// window. It reads no other copies.
func (v View) OutputCopiesToCheck(now time.Time, window time.Duration) (due []*model.OutputCopy) {
	add := func(first, last uint64) {
		for c := range takeWhile(outputCopies.ScanFrom(v, "checked", first), func(c *model.OutputCopy) bool { return timeInCheckInterval(c.CreatedAt) <= last }) {
			if now.Sub(c.CreatedAt) > outputCheckInterval/2 { // the age 0 is a multiple too, but needs no check
				due = append(due, c)
			}
		}
	}
	if first, last := timeInCheckInterval(now.Add(-window))+1, timeInCheckInterval(now); first <= last {
		add(first, last)
	} else {
		add(first, math.MaxUint64)
		add(0, last)
	}
	return due
}

func copiesOfOutput(in memdb.Reader, o model.Output) iter.Seq[*model.OutputCopy] {
	return outputCopies.Scan(in, "output", o.Of, string(o.Kind))
}

func outputCopiesAt(in memdb.Reader, keeper string) iter.Seq[*model.OutputCopy] {
	return memdb.Filter(outputCopies.Scan(in, "id"), func(c *model.OutputCopy) bool { return c.Keeper == keeper })
}

// SavedOutput returns the copy with the data of an output, or nil. It may be outdated or damaged.
func SavedOutput(in memdb.Reader, o model.Output) *model.OutputCopy {
	return memdb.First(memdb.Filter(copiesOfOutput(in, o), (*model.OutputCopy).HasData))
}

// UpdateOutputCopies begins and deletes the copies of some outputs, as far as that is due.
type UpdateOutputCopies struct {
	Outputs []model.Output `cbor:"1,keyasint"`
}

func (c *UpdateOutputCopies) apply(t *entryTx) error {
	planner := newOutputPlanner(t, t.at)
	for _, o := range c.Outputs {
		next, obsolete := planner.plan(o, FindOutputSource(t, o, t.at))
		for _, old := range obsolete {
			t.deleteOutputCopy(old)
		}
		if next != nil {
			next.ID, next.Number = t.derivedID(), t.index
			outputCopies.Put(t, next)
		}
	}
	return nil
}

// EndOutputCopy records the outcome of an open copy, which replaces the older copy. For a copy in another phase, nothing changes.
type EndOutputCopy struct {
	ID     string             `cbor:"1,keyasint"`
	Error  string             `cbor:"2,keyasint,omitempty"` // empty: the copy is complete and durable
	Stored model.StoredOutput `cbor:"3,keyasint,omitzero"`
}

func (c *EndOutputCopy) apply(t *entryTx) error {
	open := outputCopies.Get(t, "id", c.ID)
	if open == nil || open.Phase != model.CopyOpen {
		return nil
	}
	n, why := *open, c.Error
	if c.Stored.MiB > 0 && c.Stored.MiB > CopyRoom(t, n.Keeper) {
		why = "node " + nodeName(t, n.Keeper) + " has no room for further copies"
	}
	if why != "" {
		n.Phase, n.From, n.Failure = model.CopyFailed, "", n.Failure.Next(why, t.at)
		outputCopies.Put(t, &n)
		return nil
	}
	n.Phase, n.From, n.Failure, n.Stored = model.CopyComplete, "", nil, c.Stored
	for older := range copiesOfOutput(t, n.Output) {
		if older.ID != n.ID && (n.HasData() || !older.HasData()) {
			t.deleteOutputCopy(older)
		}
	}
	outputCopies.Put(t, &n)
	return nil
}

func (t *entryTx) deleteOutputCopy(c *model.OutputCopy) {
	if c.Phase == model.CopyComplete && !c.HasData() {
		outputCopies.Delete(t, c)
		return
	}
	n := *c
	n.Phase, n.From, n.Failure = model.CopyDeleting, "", nil
	outputCopies.Put(t, &n)
}

// OutdateResults records that a user copies files to a volume without a run, so its results need a new copy.
type OutdateResults struct {
	Volume string `cbor:"1,keyasint"`
}

func (c *OutdateResults) apply(t *entryTx) error {
	t.outdateResults(c.Volume)
	return nil
}

// outdateResults notes that the results on a volume can change from now on.
func (t *entryTx) outdateResults(volume string) {
	for c := range copiesOfOutput(t, ResultsOf(volume)) {
		if !c.HasData() {
			t.deleteOutputCopy(c)
			continue
		}
		n := *c
		n.IsOutdated = true
		outputCopies.Put(t, &n)
	}
}

// withdrawResults hides the outdated results of a volume that is handed over, because they may have files that the giver
// has deleted.
func (t *entryTx) withdrawResults(v *model.Volume) {
	for c := range copiesOfOutput(t, ResultsOf(v.ID)) {
		n := *c
		n.IsWithdrawn = c.IsOutdated
		outputCopies.Put(t, &n)
	}
}

// SavedResults returns the copy of the results on a volume that its owner may read, or nil.
func (v View) SavedResults(volume *model.Volume) *model.OutputCopy {
	if c := SavedOutput(v, ResultsOf(volume.ID)); c != nil && !volume.Purging && (!c.IsWithdrawn || isLostOrFenced(v, volume)) {
		return c
	}
	return nil
}

// LateOutputCopies returns the copies that have failed repeatedly.
func (v View) LateOutputCopies() iter.Seq[*model.OutputCopy] {
	return memdb.Filter(v.UnfinishedOutputCopies(), func(c *model.OutputCopy) bool {
		return c.Failure != nil && c.Failure.Count >= failuresUntilLate
	})
}
