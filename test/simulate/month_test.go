package simulate

import (
	"slices"
	"testing"

	"berth/test/tier"
)

// TestMonth holds the results in docs/scheduling.md, with some room. The simulation has no chance in it.
func TestMonth(t *testing.T) {
	tier.Gate(t)
	for _, c := range []struct {
		hosts, days int
		idlePercent float64 // of the used GPU hours
		// In hours: the mean and the longest wait of each person without sweeps and deadlines, and the longest time of
		// any person without an active run.
		lightMean, lightLongest, withoutGPU float64
		notebookLongest                     float64 // in hours
	}{
		{hosts: 1, days: 30, idlePercent: 3, lightMean: 7, lightLongest: 30, withoutGPU: 72, notebookLongest: 30},
		{hosts: 3, days: 5, idlePercent: 3, lightMean: 3, lightLongest: 20, withoutGPU: 10, notebookLongest: 10},
	} {
		r, err := Month(t.Context(), c.hosts, c.days, 1, false)
		if err != nil {
			t.Fatal(err)
		}
		if percent := 100 * r.IdleGPUHours / r.GPUHours; percent > c.idlePercent {
			t.Errorf("%d hosts: %.0f GPU hours (%.1f %%) were idle although a waiting run would have fitted", c.hosts, r.IdleGPUHours, percent)
		}
		for i, w := range r.People {
			if w.LongestWithoutGPUHours > c.withoutGPU || i >= sweepers+authors && (w.MeanHours > c.lightMean || w.LongestHours > c.lightLongest) {
				t.Errorf("%d hosts: %+v", c.hosts, w)
			}
		}
		if w := r.Kinds[slices.IndexFunc(r.Kinds, func(w Waits) bool { return w.Name == "notebook" })]; w.LongestHours > c.notebookLongest {
			t.Errorf("%d hosts: %+v", c.hosts, w)
		}
		if c.hosts > 1 && (r.Moves == 0 || r.Restarts.LongWaits > r.Restarts.Runs/5) {
			t.Errorf("%d hosts, %d moves: %+v", c.hosts, r.Moves, r.Restarts)
		}
		if slices.ContainsFunc(r.Kinds, func(w Waits) bool { return w.Runs == 0 }) {
			t.Errorf("%d hosts: a kind of work is missing: %+v", c.hosts, r.Kinds)
		}
	}
}

func TestUsableGPUs(t *testing.T) {
	waiting := [gpusPerHost + 1]int{1: 1, 4: 3, 8: 1}
	if got := usableGPUs([]int{3, 7}, waiting); got != 5 {
		t.Errorf("runs with 1, 4 and 8 GPUs can use %d of 3 and 7 free GPUs", got)
	}
}
