package billing

import (
	"cmp"
	"fmt"
	"slices"

	"berth/gpu"
	"berth/internal/words"
	"berth/model"
)

// This file decides whether money is set aside for a new job.
//
// An active run reserves the cost of at most an hour at a time (its lease). If that were all, many jobs could start,
// drain a budget together, and all be stopped before finishing. So when a job is placed on a node, the budgets make a
// commitment: they set aside enough money for the job's whole length. There are three outcomes:
//   - If every budget can pay for the whole length, the job starts with a commitment.
//   - If waiting would help, because other jobs are using a budget or a daily one resets at midnight, the job waits.
//   - Otherwise the job starts without a commitment, and runs as long as the money lasts.
//
// An array is a job that runs as many separate tasks. A gang is a job whose containers (ranks) start together. A run is
// open-ended if it has no known end, like a notebook. Lengths are in ms, and rates are in micro-USD per hour.

const (
	// maxCommitmentMS is the longest time that money is set aside for.
	maxCommitmentMS = 31 * msPerDay

	// assumedLengthMS is the length assumed for a job whose length is unknown. No money is committed for it.
	assumedLengthMS = 4 * msPerHour

	// A job doesn't wait for other jobs if their combined rate is less than its own divided by negligibleRatio.
	negligibleRatio = 10
)

// funding works out how the budgets can pay for a pending run.
type funding struct {
	*Books
	run      *model.Run
	rate     int64 // for the whole gang
	budgets  []budget
	restarts []*model.Run // finished runs of jobs that are about to restart, and will need money again
}

// planCommitment returns the length of a pending run's commitment, which is 0 if it starts without one, or else the
// reason why the run has to wait. rate covers the whole gang. run can be nil.
func (b *Books) planCommitment(run *model.Run, rate int64) (int64, *model.Error) {
	if run == nil || rate == 0 {
		return 0, nil
	}
	// A run that's adopting a container after a cluster restore is already running, so it can't be made to wait. It's
	// the only kind of pending run that already has an epoch (the log position of its placement).
	adopting := run.Epoch != (gpu.Epoch{})
	if adopting {
		return 0, nil
	}

	f := funding{Books: b, run: run, rate: rate, budgets: b.budgetsOf(run.Workspace, run.User, run.BudgetID())}
	if len(f.budgets) == 0 {
		return 0, nil
	}
	if placed := b.findPlacedRank(run.Group); placed != nil {
		return placed.Commitment.EndMS, nil // the first rank has decided for the gang
	}
	if inst := b.state.Instance(run.Instance); inst != nil && inst.KeptPlace != "" {
		return f.planRestart(), nil // the node and GPUs are being held for this restart
	}

	// Jobs whose node and GPUs are being held for a restart will need money again soon.
	f.restarts = slices.DeleteFunc(b.state.KeptPlaces(b.at), func(r *model.Run) bool { return r.Kind != model.KindJob })
	if run.Kind == model.KindJob {
		return f.plan()
	}

	// Only jobs have commitments. Any other run has to wait only if its first lease would take money that restarting
	// jobs need.
	hasRestarts := func(l *budget) bool { return len(f.restartsUnder(l)) > 0 }
	return 0, f.findDenial(model.DefaultLeaseDuration.Milliseconds(), hasRestarts)
}

// requestedMS returns the max duration that a job's owner asked for, or 0 if they didn't set one.
func (f *funding) requestedMS(run *model.Run) int64 {
	seconds := run.RequestedDuration(f.state.Instance(run.Instance))
	return min(seconds*1000, maxCommitmentMS)
}

// planRestart returns the length of the commitment for a job that restarts on the same node and GPUs. Such a job
// doesn't wait for a full commitment, but continues with whatever money is left.
func (f *funding) planRestart() int64 {
	length := f.requestedMS(f.run)
	neverAffordable := func(l budget) bool { return l.costInPeriod(f.rate, length) > l.limit }
	if f.run.Kind != model.KindJob || slices.ContainsFunc(f.budgets, neverAffordable) {
		return 0
	}

	committedMS, _ := f.affordableUntil(f.budgets, f.spanOf(length), 0 /* minEnd */)
	return committedMS
}

// plan decides whether a job starts with a commitment, starts without one, or waits.
func (f *funding) plan() (committedMS int64, denial *model.Error) {
	shortestTask, expectedTask := f.measuredLengths()
	wanted := f.wantedCommitmentMS(expectedTask)
	if wanted > 0 && f.canAllBudgetsPay(wanted) {
		return wanted, nil
	}

	// The job can't get a commitment now. It starts without one, unless it has one of three reasons to wait.
	//
	// First, other jobs are using the money.
	if err := f.checkOtherJobs(cmp.Or(wanted, assumedLengthMS)); err != nil {
		return 0, err
	}

	// Second, a daily budget will have the money tomorrow. The job never waits for next month, because a max duration
	// is often far above the actual length.
	neededToday := wanted
	if hasMaxDuration := f.requestedMS(f.run) != 0; !hasMaxDuration {
		neededToday = cmp.Or(shortestTask, msPerHour)
	}
	if err := f.checkNextDay(neededToday); err != nil {
		return 0, err
	}
	// That check lets a job through if it's too long for tomorrow's budget as well, so repeat it for the first hour.
	if err := f.checkNextDay(min(neededToday, msPerHour)); err != nil {
		return 0, err
	}

	// Third, the job is an array task, and a budget that doesn't reset daily can't pay for even the array's shortest
	// task so far. For any other job, shortestTask is 0.
	notDaily := func(l *budget) bool { return l.period != daily }
	return 0, f.findDenial(shortestTask, notDaily)
}

// wantedCommitmentMS returns the length that the job asks the budgets to commit to. That's normally its max duration,
// or else expectedTask, the estimate from measuredLengths. It's 0 if the job has neither.
func (f *funding) wantedCommitmentMS(expectedTask int64) int64 {
	full := cmp.Or(f.requestedMS(f.run), expectedTask)
	if expectedTask <= 0 {
		return full
	}

	// An array task settles for the estimate if a budget can't pay for the full length now, and waiting won't help.
	waitingWontHelp := func(l *budget) bool {
		helps := f.hasOtherJobs(l) && f.canPayLater(l, full)
		return !helps
	}
	if staysShort := f.findShortBudget(full, waitingWontHelp); staysShort != nil {
		return expectedTask
	}
	return full
}

// canAllBudgetsPay reports whether every budget can pay for length right now.
func (f *funding) canAllBudgetsPay(length int64) bool {
	anyBudget := func(*budget) bool { return true }
	return f.findShortBudget(length, anyBudget) == nil
}

// checkOtherJobs returns a reason to wait if a budget that the job shares with other jobs can't pay for its length.
func (f *funding) checkOtherJobs(length int64) *model.Error {
	worthWaitingFor := length
	for _, l := range f.budgets {
		// If this budget could never pay for that long, ask for at most a day.
		if !f.canPayLater(&l, worthWaitingFor) {
			worthWaitingFor = min(worthWaitingFor, msPerDay)
		}

		// If no other job uses this budget, waiting won't make it last longer, so ask only for what it can pay.
		if !f.hasOtherJobs(&l) {
			fromNow := span{rate: f.rate, to: worthWaitingFor, startedAtMS: f.at.UnixMilli()}
			worthWaitingFor = l.affordableUntil(f.Books, fromNow)
		}
	}
	return f.findDenial(worthWaitingFor, f.hasOtherJobs)
}

// checkNextDay returns a reason to wait if a daily budget can't pay for length now, but can after midnight.
func (f *funding) checkNextDay(length int64) *model.Error {
	// Tomorrow's budget must also cover the runs that are active now, in case they keep going.
	canPayTomorrow := func(l *budget) bool {
		active := l.activeRates(f.Books)
		costOfJobs := model.Cost(active.JobRate, msPerDay)
		othersRate := active.OpenRate - active.OpenJobRate // the open-ended runs that aren't jobs
		costOfOthers := l.costInPeriod(othersRate, max(length, msPerHour))
		return l.period == daily && l.costInPeriod(f.rate, length)+costOfJobs+costOfOthers <= l.limit
	}
	return f.findDenial(length, canPayTomorrow)
}

// measuredLengths returns the shortest and the longest time that an array task is likely to need, judging by earlier
// tasks. Both are 0 until a task has succeeded, and for a run that isn't part of an array.
func (f *funding) measuredLengths() (shortest, expected int64) {
	array := f.state.Instance(f.run.Array)
	if array == nil || array.JobArray.LongestMS == 0 {
		return 0, 0
	}

	// Add the grace period, because SIGTERM is sent that long before the paid time runs out. Add the shortest lease
	// too, because a lease is renewed only if there's money for that much.
	tasks := array.JobArray
	grace := f.run.Spec.StopGrace * 1000
	shortest = tasks.ShortestMS + grace
	expected = tasks.LongestMS + grace + model.MinLeaseDuration.Milliseconds()

	// The shortest tasks finish first, so early measurements may be too low. The estimate therefore has a floor that
	// starts at assumedLengthMS. Each success halves it, and each task that's still active undoes one halving.
	arrayBudget := budget{budgetKind: jobKind, workspace: array.Workspace, job: array}
	activeTasks := arrayBudget.activeRates(f.Books).JobRate / f.rate
	halvings := max(0, int64(tasks.Counts.Succeeded)-activeTasks)
	expected = max(expected, assumedLengthMS>>halvings)

	limit := maxCommitmentMS
	if f.run.Spec.MaxDuration != 0 {
		limit = min(limit, f.run.Spec.MaxDuration*1000)
	}
	return min(shortest, limit), min(expected, limit)
}

// findPlacedRank returns the meter of a rank in gang that has already been placed and isn't free, or nil if there is
// none.
func (b *Books) findPlacedRank(gang string) *Meter {
	if gang == "" {
		return nil
	}
	for _, run := range b.state.Gang(gang) {
		if m := Meters.Get(b.state, run.ID); m != nil && m.Rate > 0 {
			return m
		}
	}
	return nil
}

// findShortBudget returns the first matching budget that can't pay for length right now, or nil if they all can.
func (f *funding) findShortBudget(length int64, matches func(*budget) bool) *budget {
	for i, l := range f.budgets {
		// Leave money for the jobs that are about to restart. l is a copy, so the real limit doesn't change.
		for _, r := range f.restartsUnder(&l) {
			restartMS := cmp.Or(f.requestedMS(r), assumedLengthMS)
			l.limit -= l.costInPeriod(r.Rate, restartMS)
		}

		if matches(&f.budgets[i]) && l.affordableUntil(f.Books, f.spanOf(length)) < length {
			return &f.budgets[i]
		}
	}
	return nil
}

// spanOf returns the span for a new commitment that starts now.
func (f *funding) spanOf(length int64) span {
	return span{rate: f.rate, to: length, startedAtMS: f.at.UnixMilli(), leavesMoneyForOpenEnded: true}
}

// restartsUnder returns the restarting jobs that l pays for.
func (f *funding) restartsUnder(l *budget) []*model.Run {
	return slices.DeleteFunc(slices.Clone(f.restarts), func(r *model.Run) bool {
		return !l.covers(r.Workspace, r.User, r.JobID())
	})
}

// hasOtherJobs reports whether l pays for active or restarting jobs that cost enough to be worth waiting for.
func (f *funding) hasOtherJobs(l *budget) bool {
	rate := l.activeRates(f.Books).JobRate
	for _, r := range f.restartsUnder(l) {
		rate += r.Rate
	}
	return rate > f.rate/negligibleRatio
}

// canPayLater reports whether l could pay for length once all other runs have finished, or on the next day.
func (f *funding) canPayLater(l *budget, length int64) bool {
	var spent int64
	if l.period != daily {
		spent, _ = l.used(f.Books, model.DayOf(f.at))
	}
	return l.costInPeriod(f.rate, length) <= l.limit-spent
}

// costInPeriod returns the most that running for length can cost within one of the budget's periods.
func (l *budget) costInPeriod(rate, length int64) int64 {
	if l.period == daily {
		length = min(length, msPerDay)
	}
	return model.Cost(rate, length)
}

// findDenial returns an error that explains why the run has to wait, if a matching budget can't pay for length right
// now. Otherwise it returns nil.
func (f *funding) findDenial(length int64, matches func(*budget) bool) *model.Error {
	l := f.findShortBudget(length, matches)
	if l == nil {
		return nil
	}

	w := f.state.Workspace(f.run.Workspace)

	// A run that isn't a job only ever waits for restarting jobs (see planCommitment).
	if f.run.Kind != model.KindJob {
		err := l.insufficientError(f.Books, w, "" /* needs */, true /* waitsForJobs */)
		err = err.Advise("The remaining budget is set aside for a job that's restarting")
		return l.adviseRaise(err, w)
	}

	cost := model.Cost(f.rate, length)
	needs := fmt.Sprintf("needs up to %s to run for %s", words.Money(cost), words.Duration(millis(length)))
	err := l.insufficientError(f.Books, w, needs, f.hasOtherJobs(l))
	if rate := l.activeRates(f.Books).OpenRate; rate > 0 {
		err = err.Advise("Other runs are spending %s/hour", words.Money(rate))
	}
	err = err.Advise("If the job needs less time, set a shorter --max-duration")
	return l.adviseRaise(err, w)
}
