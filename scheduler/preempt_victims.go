package scheduler

import (
	"cmp"
	"slices"
	"sort"
	"time"

	"berth/model"
)

// A victim is an active run that is stopped to make way for a waiting run. Victims are chosen so that as little work as
// possible is lost.

// victimCost is the harm done by stopping a set of runs. Earlier fields matter more. A run that is part of a gang
// counts as the whole gang, because a gang's runs stop together.
type victimCost struct {
	// topPriority is the victims' highest priority, shifted so that it starts at 1. It's only set if the reason for
	// preempting respects the queue order.
	topPriority int

	// unwarnedWork is the part of work that comes from runs that haven't been warned yet. Minimizing it first keeps the
	// choice of victims stable from one round to the next.
	unwarnedWork int64

	work           int64     // sum of model.Run.LostWork
	runs           int       // number of runs stopped
	warnedUntil    time.Time // when the last warning period ends
	notPreemptible int       // number of victims that aren't preemptible
	interactive    int       // number of interactive victims
	priority       int       // sum of the victims' priorities
	moves          int       // 0 on the node with the waiting run's volume, and 1 elsewhere
	assigned       time.Time // when the oldest victim was placed, since younger runs lose less work
}

// harmOf returns the parts of the victims' cost that don't depend on the reason for preempting them.
func harmOf(now time.Time, victims []*allocation) (c victimCost) {
	for _, a := range victims {
		run := a.run
		work := run.LostWork(now)
		c.work += work
		c.runs += max(1, run.Size)
		c.priority += run.Priority
		c.assigned = earlierTime(c.assigned, run.Times.Assigned)

		if !run.Preemptible {
			c.notPreemptible++
		}
		if run.Kind == model.KindInteractive {
			c.interactive++
		}

		if w := run.Warnings.Of(model.ReasonGPUsReclaimed); w == nil {
			c.unwarnedWork += work
		} else {
			c.warnedUntil = laterTime(c.warnedUntil, w.EndsAt)
		}
	}
	return c
}

// costOf returns the cost of stopping victims. It's harmOf plus topPriority, which depends on the claim's reason.
func (c claim) costOf(now time.Time, victims ...*allocation) victimCost {
	cost := harmOf(now, victims)
	if !c.preemptReason.Rule().FollowsQueue {
		return cost
	}

	for _, a := range victims {
		if !a.run.IsIdleService() { // an idle service loses no work, so it's stopped first whatever its priority
			cost.topPriority = max(cost.topPriority, a.run.Priority-model.MinPriority+1)
		}
	}
	return cost
}

func (c victimCost) compare(o victimCost) int {
	return cmp.Or(
		cmp.Compare(c.topPriority, o.topPriority),
		cmp.Compare(c.unwarnedWork, o.unwarnedWork),
		cmp.Compare(c.work, o.work),
		cmp.Compare(c.runs, o.runs),
		c.warnedUntil.Compare(o.warnedUntil),
		cmp.Compare(c.notPreemptible, o.notPreemptible),
		cmp.Compare(c.interactive, o.interactive),
		cmp.Compare(c.priority, o.priority),
		cmp.Compare(c.moves, o.moves),
		o.assigned.Compare(c.assigned), // later is cheaper
	)
}

// maxComparedVictims is the number of candidates above which chooseVictims takes a shortcut to save time. There can be
// many, for example under a large workspace's limit.
const maxComparedVictims = 32

// chooseVictims returns a cheap subset of candidates that satisfies isEnough. The full set must satisfy it.
//
// It makes two attempts. One spares the most expensive runs first. The other spares the smallest runs first, because
// stopping one large run can be cheaper than stopping many small ones.
func (c claim) chooseVictims(
	now time.Time, candidates []*allocation, isEnough func(victims []*allocation) bool,
) []*allocation {
	byCost := slices.SortedStableFunc(slices.Values(candidates), func(a, b *allocation) int {
		return c.costOf(now, b).compare(c.costOf(now, a)) // most expensive first
	})
	if len(byCost) > maxComparedVictims {
		// Only consider the cheapest runs, and only as many as are needed.
		cheapest := func(n int) []*allocation { return byCost[len(byCost)-n:] }
		needed := sort.Search(len(byCost), func(n int) bool { return isEnough(cheapest(n)) })
		byCost = cheapest(needed)
	}

	bySize := slices.SortedStableFunc(slices.Values(byCost), func(a, b *allocation) int {
		return cmp.Compare(a.run.Resources.GPUMilli(), b.run.Resources.GPUMilli())
	})

	victims := spareVictims(byCost, isEnough)
	if slices.Equal(bySize, byCost) {
		return victims
	}

	alternative := spareVictims(bySize, isEnough)
	if c.costOf(now, alternative...).compare(c.costOf(now, victims...)) < 0 {
		return alternative
	}
	return victims
}

// spareVictims drops every victim that doesn't have to be stopped, trying them in order.
func spareVictims(victims []*allocation, isEnough func(victims []*allocation) bool) []*allocation {
	for i := 0; i < len(victims); {
		fewer := slices.Delete(slices.Clone(victims), i, i+1)
		if isEnough(fewer) {
			victims = fewer
		} else {
			i++
		}
	}
	return victims
}

// withGangs returns the runs in all that are victims or are in a victim's gang, since a gang stops as a whole.
func withGangs(all, victims []*allocation) []*allocation {
	gangOrRun := func(a *allocation) string { return cmp.Or(a.run.Group, a.run.ID) }

	stopped := map[string]bool{}
	for _, v := range victims {
		stopped[gangOrRun(v)] = true
	}
	return slices.DeleteFunc(slices.Clone(all), func(a *allocation) bool { return !stopped[gangOrRun(a)] })
}

func runsOf(all []*allocation) []*model.Run {
	runs := make([]*model.Run, len(all))
	for i, a := range all {
		runs[i] = a.run
	}
	return runs
}
