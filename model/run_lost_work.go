package model

import "time"

// LostWork estimates what the stop of an active run costs its owner, in thousandths of a GPU hour. Wherever the cluster
// can choose which runs to stop, it stops those with the lowest sum.
//
// Nobody knows whether a program saves its work. So each full hour since the placement counts, up to a day, and the
// stop itself counts as one hour. A preemptible run expects stops, so its hours don't count. A gang ends as a whole, so
// one member has the value of all members. A run without GPUs counts as a tenth of a GPU.
func (r *Run) LostWork(now time.Time) int64 {
	hours := int64(1)
	if !r.Preemptible {
		hours += int64(min(max(now.Sub(r.Times.Assigned), 0), 24*time.Hour) / time.Hour)
	}
	return max(r.Resources.GPUMilli(), 100) * int64(max(1, r.Size)) * hours
}
