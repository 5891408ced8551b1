package state

import (
	"iter"
	"time"

	"berth/model"
	"berth/state/memdb"
)

// CountCopy adds a volume to the counts, unless it is a volume that needs no copy, such as that of an ended job.
func (v View) CountCopy(counts *model.CopyCounts, volume *model.Volume) {
	switch last := LastCopy(v, volume.ID); {
	case !volume.OnDisk || volume.Purging || volume.ShowsCopy != "" || volume.Job != "" && copyDueAt(v, volume).IsZero():
	case last == nil:
		counts.Missing++
	case !HasChangedSince(volume, last):
		counts.Current++
	default:
		if counts.Changed++; counts.Changed == 1 || last.CreatedAt.Before(counts.OldestAt) {
			counts.OldestAt = last.CreatedAt
		}
	}
}

const maxCopiesLeft = 1000

// CountCopiesLeft returns the number of copies that the drain of a node still causes: for the outputs on the node, and to
// replace the copies that it keeps. Copies that have failed or are impossible don't count, so the number reaches 0.
// It stops counting at about maxCopiesLeft.
func (v View) CountCopiesLeft(node string, now time.Time) (count int) {
	for c := range copies.Scan(v, "keeper", node) {
		x := v.Volume(c.Volume)
		if x != nil && x.CopyFailure == nil && newestCopy(v, x.ID, isComplete) == c && !copyDueAt(v, x).IsZero() {
			if _, why := planCopy(v, x); why == "" {
				count++
			}
		}
	}
	planner := newOutputPlanner(v, now)
	for o := range takeWhile(unsafeOutputs(v, node), func(model.Output) bool { return count < maxCopiesLeft }) {
		source, saved := FindOutputSource(v, o, now), SavedOutput(v, o)
		if source != nil && (source.Node == node || saved != nil && saved.Keeper == node) {
			if next, _ := planner.findMissingCopy(o, source); next != nil && next.Failure == nil {
				count++
			}
		}
	}
	return count
}

// unsafeOutputs returns the outputs that may need a copy for the drain of a node, each once. It reads no job whose
// outputs have good copies on other nodes.
func unsafeOutputs(v View, node string) iter.Seq[model.Output] {
	isUnsafe := func(c *model.OutputCopy) bool {
		return c == nil || c.IsOutdated || c.IsDamaged || !isStoreSafe(v, c.Keeper, node) || !isStoreReachable(v, c.Keeper)
	}
	lacksSafeCopy := func(o model.Output) bool {
		return isUnsafe(memdb.First(memdb.Filter(copiesOfOutput(v, o), func(c *model.OutputCopy) bool { return c.Phase == model.CopyComplete })))
	}
	return eachOnce(outputsOf(v,
		runs.ScanByID(v, "held", func(id string) bool { return lacksSafeCopy(LogOf(id)) }),
		volumes.ScanByID(v, "workspace", func(id string) bool { return lacksSafeCopy(ResultsOf(id)) }),
		memdb.Filter(v.OutputCopies(), func(c *model.OutputCopy) bool { return c.Phase != model.CopyComplete || isUnsafe(c) })))
}
