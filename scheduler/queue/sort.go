package queue

import (
	"cmp"
	"slices"

	"berth/model"
	"berth/state"
)

// Sort returns runs in the order in which they're placed. The input must be sorted oldest first, and Sort may reuse it.
//
// Runs are ordered by priority, then by whether they fit in their workspace's guaranteed GPUs, and then by fair share,
// older ones. The runs of a gang, which must start together, stay together. Sort takes O(n log n) time, since there may
// be 100,000 runs.
func Sort(view state.View, runs []*model.Run) []*model.Run {
	f := newFairShare(view)

	// Scores don't matter if all runs belong to one user, so don't load them in that case.
	severalUsers := slices.ContainsFunc(runs, func(r *model.Run) bool {
		return r.User != runs[0].User || r.Workspace != runs[0].Workspace
	})
	if severalUsers {
		f.read(view.At())
	}
	return f.sort(runs)
}

// sort implements Sort, using the scores that f has loaded.
func (f *fairShare) sort(runs []*model.Run) []*model.Run {
	if !slices.IsSortedFunc(runs, comparePriority) {
		slices.SortStableFunc(runs, comparePriority)
	}

	// Apply fair share within each stretch of runs that compare as equal.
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

// groupGangs moves the runs of each gang up to directly behind the first of them. Run.Group identifies the gang.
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

// comparePriority orders runs by priority, highest first. Within a priority, the order is:
//
//  1. Overdue runs, which have waited long enough to jump the queue. The one that became overdue first leads.
//  2. Runs that have a reserved place (resources kept free for them) and are preempting other runs for it. If another
//     run took that place, the preempted runs would have been stopped for nothing.
//  3. Other runs with a reserved place. If fair share could put anyone ahead of them, they might wait forever.
//  4. All other runs.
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

// These constants say how strong a run's claim to free resources is. A higher claim goes first.
const (
	claimNone = iota
	claimReservedPlace
	claimPreempting
)

func claimOf(run *model.Run) int {
	switch {
	case !run.PlaceReserved:
		return claimNone
	case run.IsPreempting():
		return claimPreempting
	}
	return claimReservedPlace
}
