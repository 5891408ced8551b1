package queue

import (
	"cmp"
	"slices"

	"berth/model"
	"berth/state"
)

// Sort puts runs, given oldest first, into the order in which they are placed: by priority, then runs within their
// workspace's guaranteed GPUs first, then by fair share (the user with the lowest score, that is the least GPU use,
// goes first). Of the runs of one user, interactive runs come first, and then older runs. The ranks of a gang follow
// their first member. Sort reuses the slice. The time is O(n log n): there may be 100 000 runs.
func Sort(view state.View, runs []*model.Run) []*model.Run {
	f := newFairShare(view)
	if slices.ContainsFunc(runs, func(r *model.Run) bool { return r.User != runs[0].User || r.Workspace != runs[0].Workspace }) {
		f.read(view.At()) // the order of the runs of one user doesn't depend on scores
	}
	return f.sort(runs)
}

// sort is Sort with the scores that f has read.
func (f *fairShare) sort(runs []*model.Run) []*model.Run {
	if !slices.IsSortedFunc(runs, comparePriority) {
		slices.SortStableFunc(runs, comparePriority)
	}

	for begin := 0; begin < len(runs); {
		end := begin
		for end < len(runs) && comparePriority(runs[end], runs[begin]) == 0 {
			end++
		}
		f.takeTurns(runs[begin:end])
		begin = end
	}

	f.ranks = preferGuaranteed(f.view, runs)
	return groupGangs(runs)
}

// groupGangs moves the ranks of each gang behind their first member.
func groupGangs(runs []*model.Run) []*model.Run {
	if !slices.ContainsFunc(runs, func(r *model.Run) bool { return r.Group != "" }) {
		return runs
	}

	gangs := map[string][]*model.Run{}
	for _, r := range runs {
		if r.Group != "" {
			gangs[r.Group] = append(gangs[r.Group], r)
		}
	}

	grouped := make([]*model.Run, 0, len(runs))
	for _, r := range runs {
		if r.Group == "" {
			grouped = append(grouped, r)
			continue
		}
		grouped = append(grouped, gangs[r.Group]...)
		delete(gangs, r.Group)
	}
	return grouped
}

// comparePriority orders runs by priority. Of equal runs, overdue runs come first, and then runs for which the scheduler
// keeps resources free (PlaceReserved): otherwise users with a lower score would take these resources, and the run would
// wait forever. Of those, a run that has stopped others comes first, so that the stops aren't in vain.
func comparePriority(a, b *model.Run) int {
	switch {
	case a.Priority != b.Priority:
		return cmp.Compare(b.Priority, a.Priority)
	case !a.OverdueSince.IsZero() && !b.OverdueSince.IsZero():
		return a.OverdueSince.Compare(b.OverdueSince)
	case !a.OverdueSince.IsZero():
		return -1
	case !b.OverdueSince.IsZero():
		return 1
	}
	return cmp.Compare(claimOf(b), claimOf(a))
}

// claimOf returns how strong the claim of a run to free resources is: 0 without a reserved place.
func claimOf(run *model.Run) int {
	switch {
	case !run.PlaceReserved:
		return 0
	case run.IsPreempting():
		return 2
	}
	return 1
}
