package state

import (
	"time"

	"berth/model"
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

// CountCopiesLeft returns the number of copies that the drain of a node still causes: for the outputs on the node, and to
// replace the copies that it keeps. Copies that have failed or are impossible don't count, so the number reaches 0.
func (v View) CountCopiesLeft(node string, now time.Time) (count int) {
	for c := range copies.Scan(v, "keeper", node) {
		x := v.Volume(c.Volume)
		if x != nil && x.CopyFailure == nil && newestCopy(v, x.ID, isComplete) == c && !copyDueAt(v, x).IsZero() {
			if _, why := planCopy(v, x); why == "" {
				count++
			}
		}
	}
	planner, all := newOutputPlanner(v, now), outputList{}
	all.addAll(v)
	for _, o := range all.outputs {
		source, saved := FindOutputSource(v, o, now), SavedOutput(v, o)
		if source != nil && (source.Node == node || saved != nil && saved.Keeper == node) {
			if next, _ := planner.findMissingCopy(o, source); next != nil && next.Failure == nil {
				count++
			}
		}
	}
	return count
}
