package gpuhistory

import (
	"cmp"
	"slices"
	"time"

	"berth/model/timeline"
)

// The timeline draws each run as a bar on the rows (lanes) of its GPUs. To limit the size of a response, runs shorter
// than one time step are merged, and only the longest runs and idle spans are kept.

// namelessRun is shown for a run whose instance was deleted before any server recorded its name.
const namelessRun = "deleted instance"

// addRuns adds the runs in the window, and returns how many it left out to stay within maxRuns.
func (b *builder) addRuns() (omitted int) {
	var selected []*Run
	for _, r := range b.store.runs {
		if b.matches(r) {
			selected = append(selected, r)
		}
	}
	slices.SortFunc(selected, func(x, y *Run) int {
		return cmp.Or(x.From.Compare(y.From), cmp.Compare(x.Run, y.Run))
	})

	periodOf := func(r *Run) (from, until time.Time) { return closePeriod(r.From, r.Until) }
	// The zero time means that no run is dropped because of its age.
	runs := keepLongest(b.joinShortRuns(selected), maxRuns, time.Time{}, periodOf)
	limitIdleSpans(runs)

	shown := 0
	for _, r := range runs {
		shown += max(1, r.Count) // Count is set only on merged runs
		nodeLanes := b.addLanes(r.Node, r.NodeName, r.GPUType, r.GPUs)
		nodeLanes.Runs = append(nodeLanes.Runs, b.redact(r.LaneRun))
	}
	return len(selected) - shown
}

// matches reports whether a run overlaps the window and passes the query's node and instance filters.
func (b *builder) matches(r *Run) bool {
	if !b.overlaps(r.From, r.Until) {
		return false
	}
	if b.Node != "" && r.Node != b.Node {
		return false
	}
	return b.Instance == "" || r.Instance == b.Instance || r.ArrayID == b.Instance
}

// limitIdleSpans drops the shortest idle spans until the runs have at most maxIdleSpans in total.
func limitIdleSpans(runs []*Run) {
	var spans []*timeline.IdleSpan
	for _, r := range runs {
		for i := range r.Idle {
			spans = append(spans, &r.Idle[i])
		}
	}

	periodOf := func(s *timeline.IdleSpan) (from, until time.Time) { return closePeriod(s.From, s.Until) }
	kept := map[*timeline.IdleSpan]bool{}
	for _, span := range keepLongest(spans, maxIdleSpans, time.Time{}, periodOf) {
		kept[span] = true
	}

	for _, r := range runs {
		var idle []timeline.IdleSpan
		for i := range r.Idle {
			if kept[&r.Idle[i]] {
				idle = append(idle, r.Idle[i])
			}
		}
		r.Idle = idle
	}
}

// closePeriod gives an ongoing period (one with a zero until) a length of Retention, so that keepLongest prefers it.
func closePeriod(from, until time.Time) (start, end time.Time) {
	return from, cmp.Or(until, from.Add(Retention))
}

// joinShortRuns returns copies of the runs with their idle spans. It merges one owner's consecutive runs on the same
// GPUs if each run, and each gap between them, is shorter than a step.
func (b *builder) joinShortRuns(runs []*Run) (joined []*Run) {
	isShort := func(from, until time.Time) bool {
		return !until.IsZero() && until.Unix()-from.Unix() < b.stepSeconds
	}

	mergeable := map[laneKey]*Run{} // short runs that the next run can still merge into, keyed by their first lane
	for _, stored := range runs {
		r := b.withIdleSpans(stored)
		lane := laneKey{stored.Node, stored.GPUs[0]}
		last := mergeable[lane]
		if last != nil && isShort(r.From, r.Until) && isShort(last.Until, r.From) && isSameWork(last, r) {
			last.join(r)
			continue
		}

		// Later runs can't merge with earlier ones across r.
		for _, index := range r.GPUs {
			delete(mergeable, laneKey{r.Node, index})
		}

		joined = append(joined, r)
		if isShort(r.From, r.Until) && b.Instance == "" { // a query for one instance shows each run separately
			mergeable[lane] = r
		}
	}
	return joined
}

// isSameWork reports whether two runs are similar enough to draw as one bar.
func isSameWork(a, b *Run) bool {
	if a.Array == "" && a.Name != b.Name { // only the tasks of a job array may differ in name
		return false
	}

	sameOwner := a.Workspace == b.Workspace && a.Owner == b.Owner
	sameArray := a.ArrayID == b.ArrayID && a.Array == b.Array
	sameGPUs := a.FractionMilli == b.FractionMilli && slices.Equal(a.GPUs, b.GPUs)
	return sameOwner && sameArray && sameGPUs
}

// join merges next into r.
func (r *Run) join(next *Run) {
	r.Count = max(1, r.Count) + 1 // Count is zero until the first merge
	r.Run = ""                    // a merged run has no ID
	r.Until = later(r.Until, next.Until)
	r.Phase = next.Phase
	r.Cost += next.Cost
	r.IdleCost += next.IdleCost
	r.Idle = append(r.Idle, next.Idle...)
	if r.Instance != next.Instance {
		r.Instance = ""
		r.Name = cmp.Or(r.Array, r.Name)
	}
}

// redact removes the fields that the reader isn't allowed to see, and the IDs of deleted instances.
func (b *builder) redact(r timeline.LaneRun) timeline.LaneRun {
	if r.Workspace == "" || !b.CanSee(r.Workspace) {
		for i := range r.Idle {
			r.Idle[i].Rate = 0
			r.Idle[i].Cost = 0
		}

		return timeline.LaneRun{
			GPUs:          r.GPUs,
			From:          r.From,
			Until:         r.Until,
			EndsBy:        r.EndsBy,
			FractionMilli: r.FractionMilli,
			Slice:         r.Slice,
			Count:         r.Count,
			IsHidden:      true,
			Idle:          r.Idle,
		}
	}

	// A job array's tasks exist for as long as the array does, so look up the array for a task.
	instanceID := cmp.Or(r.ArrayID, r.Instance)
	if inst := b.view.Instance(instanceID); inst != nil {
		r.IsService = inst.Spec.IsService()
	} else {
		r.Instance = ""
		r.ArrayID = ""
	}

	r.Name = cmp.Or(r.Name, namelessRun)
	return r
}
