package scheduler

import (
	"cmp"
	"slices"
	"sort"
	"time"

	"berth/model"
)

// A victim is an active run that is stopped to make room for a waiting run. Victims are chosen to lose as little
// work as possible.

// victimCost is the harm of stopping some runs. Earlier fields matter more. A rank of a gang counts as the whole gang.
type victimCost struct {
	topPriority    int   // the highest priority, counted from 1; 0 unless the ground follows the queue
	unwarnedWork   int64 // the part of work of the runs that have no warning yet, so that a choice is stable
	work           int64 // sum of model.Run.LostWork
	runs           int
	warnedUntil    time.Time // the latest end of a warning
	notPreemptible int       // runs that aren't preemptible
	interactive    int
	priority       int
	moves          int       // 0 on the node with the volume of the waiting run
	assigned       time.Time // of the oldest run: a younger run loses less work
}

func harmOf(now time.Time, victims []*allocation) (c victimCost) {
	for _, a := range victims {
		run, work := a.run, a.run.LostWork(now)
		c.work += work
		c.runs += max(1, run.Size)
		c.notPreemptible += boolToInt(!run.Preemptible)
		c.interactive += boolToInt(run.Kind == model.KindInteractive)
		c.priority += run.Priority
		c.assigned = earlierTime(c.assigned, run.Times.Assigned)
		if w := run.Warnings.Of(model.ReasonGPUsReclaimed); w == nil {
			c.unwarnedWork += work
		} else {
			c.warnedUntil = laterTime(c.warnedUntil, w.EndsAt)
		}
	}
	return c
}

func (c claim) costOf(now time.Time, victims ...*allocation) victimCost {
	cost := harmOf(now, victims)
	if c.preemptReason.Rule().FollowsQueue {
		for _, a := range victims {
			if !a.run.IsIdleService() { // it loses no work, so it goes first
				cost.topPriority = max(cost.topPriority, a.run.Priority-model.MinPriority+1)
			}
		}
	}
	return cost
}

func (c victimCost) compare(o victimCost) int {
	return cmp.Or(cmp.Compare(c.topPriority, o.topPriority),
		cmp.Compare(c.unwarnedWork, o.unwarnedWork), cmp.Compare(c.work, o.work), cmp.Compare(c.runs, o.runs), c.warnedUntil.Compare(o.warnedUntil),
		cmp.Compare(c.notPreemptible, o.notPreemptible), cmp.Compare(c.interactive, o.interactive), cmp.Compare(c.priority, o.priority),
		cmp.Compare(c.moves, o.moves), o.assigned.Compare(c.assigned))
}

// maxComparedVictims limits the time of a choice among many runs, as under the limit of a large workspace.
const maxComparedVictims = 32

// chooseVictims returns cheap runs whose end is enough. The end of all candidates must be enough.
//
// It makes two attempts: one spares the most expensive runs first, and one the smallest runs, because one large run can be
// cheaper than the small runs that would be needed instead.
func (c claim) chooseVictims(now time.Time, candidates []*allocation, isEnough func(victims []*allocation) bool) []*allocation {
	compare := func(a, b []*allocation) int { return c.costOf(now, a...).compare(c.costOf(now, b...)) }
	byCost := slices.SortedStableFunc(slices.Values(candidates), func(a, b *allocation) int { return c.costOf(now, b).compare(c.costOf(now, a)) })
	if len(byCost) > maxComparedVictims { // only the cheapest runs that are enough
		needed := sort.Search(len(byCost), func(n int) bool { return isEnough(byCost[len(byCost)-n:]) })
		byCost = byCost[len(byCost)-needed:]
	}

	bySize := slices.SortedStableFunc(slices.Values(byCost), func(a, b *allocation) int {
		return cmp.Compare(a.run.Resources.GPUMilli(), b.run.Resources.GPUMilli())
	})

	victims := spareVictims(byCost, isEnough)
	if slices.Equal(bySize, byCost) {
		return victims
	}
	return slices.MinFunc([][]*allocation{victims, spareVictims(bySize, isEnough)}, compare)
}

// spareVictims removes each victim whose end isn't needed. Earlier victims in the slice are spared first.
func spareVictims(victims []*allocation, isEnough func(victims []*allocation) bool) []*allocation {
	for i := 0; i < len(victims); {
		if fewer := slices.Delete(slices.Clone(victims), i, i+1); isEnough(fewer) {
			victims = fewer
		} else {
			i++
		}
	}
	return victims
}

// withGangs returns the runs among all that end with the victims: the ranks of a gang end together.
func withGangs(all, victims []*allocation) []*allocation {
	isVictim := map[string]bool{} // by gang or run
	for _, v := range victims {
		isVictim[cmp.Or(v.run.Group, v.run.ID)] = true
	}
	return slices.DeleteFunc(slices.Clone(all), func(a *allocation) bool { return !isVictim[cmp.Or(a.run.Group, a.run.ID)] })
}

func runsOf(all []*allocation) []*model.Run {
	runs := make([]*model.Run, len(all))
	for i, a := range all {
		runs[i] = a.run
	}
	return runs
}
