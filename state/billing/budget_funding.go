package billing

import (
	"cmp"
	"fmt"
	"slices"

	"berth/gpu"
	"berth/internal/words"
	"berth/model"
)

// A grant is run time whose price is reserved in advance, an hour at most. With grants alone, many jobs could start, use
// up a budget together, and all be stopped before their end. Therefore the budgets "commit" money at the placement: they
// keep it for the whole length of the job. plan has three results:
//   - All budgets can pay for the length: the job starts with a commitment.
//   - Waiting helps, because other jobs use the budget or a daily budget begins again at midnight: the job waits.
//   - Otherwise the job starts without a commitment, and runs as long as the money lasts.
// Lengths are in ms, and rates in micro-USD an hour.

const (
	maxCommitmentMS = 31 * msPerDay
	// assumedLengthMS stands for an unknown length. No money is committed for this time.
	assumedLengthMS = 4 * msPerHour
	// A job doesn't wait for other jobs that together cost less than its own rate divided by negligibleRatio.
	negligibleRatio = 10
)

// funding asks the budgets for the money of a pending run.
type funding struct {
	*Books
	run      *model.Run
	rate     int64 // of the whole gang
	budgets  []budget
	restarts []*model.Run // ended runs of jobs, whose next runs will need money in a moment
}

// planCommitment returns for how many ms the budgets commit money to a pending run, or why the run waits. rate is that of
// the whole gang. run may be nil.
func (b *Books) planCommitment(run *model.Run, rate int64) (int64, *model.Error) {
	// A pending run has an epoch only if it takes over a container that runs already, after a restore of the cluster.
	if run == nil || rate == 0 || run.Epoch != (gpu.Epoch{}) {
		return 0, nil
	}

	f := funding{Books: b, run: run, rate: rate, budgets: b.budgetsOf(run.Workspace, run.User, run.BudgetID())}
	if len(f.budgets) == 0 {
		return 0, nil
	}
	if placed := b.findPlacedRank(run.Group); placed != nil { // the first rank has decided for the gang
		return placed.Commitment.EndMS, nil
	}
	if inst := b.state.Instance(run.Instance); inst != nil && inst.KeptPlace != "" {
		return f.planRestart(), nil
	}

	f.restarts = slices.DeleteFunc(b.state.KeptPlaces(b.at), func(r *model.Run) bool { return r.Kind != model.KindJob })
	// Only jobs get commitments. Another run waits only if its first lease would take money that restarting jobs need.
	if run.Kind != model.KindJob {
		return 0, f.findDenial(model.DefaultLeaseDuration.Milliseconds(), func(l *budget) bool { return len(f.restartsUnder(l)) > 0 })
	}
	return f.plan()
}

// askedMS returns the length for which the owner of a job has asked; 0: unknown.
func (f *funding) askedMS(run *model.Run) int64 {
	return min(run.AskedDuration(f.state.Instance(run.Instance))*1000, maxCommitmentMS)
}

// planRestart returns the commitment of a restarted job that keeps its node and its GPUs. Such a job doesn't wait for a
// full commitment: it goes on with the money that is left.
func (f *funding) planRestart() int64 {
	length := f.askedMS(f.run)
	if f.run.Kind != model.KindJob || slices.ContainsFunc(f.budgets, func(l budget) bool { return l.costInPeriod(f.rate, length) > l.limit }) {
		return 0
	}
	length, _ = f.affordableUntil(f.budgets, f.spanOf(length), 0)
	return length
}

// plan decides about a job. Its length is the max duration, or for a task of an array, the length that earlier tasks
// suggest; 0: unknown.
func (f *funding) plan() (committedMS int64, denial *model.Error) {
	least, expected := f.measuredLengths()
	length := cmp.Or(f.askedMS(f.run), expected)

	// If even waiting wouldn't bring the money for the max duration, a task of an array asks only for its expected
	// length.
	isWaitUseless := func(l *budget) bool { return !f.hasOtherJobs(l) || !f.mayPayLater(l, length) }
	if expected > 0 && f.findShortBudget(length, isWaitUseless) != nil {
		length = expected
	}
	if length > 0 && f.findShortBudget(length, func(*budget) bool { return true }) == nil {
		return length, nil
	}
	if denial = f.checkOtherJobs(cmp.Or(length, assumedLengthMS)); denial != nil {
		return 0, denial
	}

	// The job waits for midnight, but not for the next month: a max duration is often far above the real length.
	if f.askedMS(f.run) == 0 {
		length = cmp.Or(least, msPerHour)
	}

	return 0, cmp.Or(f.checkNextDay(length), f.checkNextDay(min(length, msPerHour)),
		f.findDenial(least, func(l *budget) bool { return l.period != daily }))
}

// checkOtherJobs makes a job wait if a budget that other jobs use too can't pay for the job's length in ms. The length is
// first shortened in two cases. If a budget could never pay for it, it is at most a day. If a budget that no other job
// uses would stop the job earlier anyway, the length ends there.
func (f *funding) checkOtherJobs(length int64) *model.Error {
	for _, l := range f.budgets {
		if !f.mayPayLater(&l, length) {
			length = min(length, msPerDay)
		}
		if !f.hasOtherJobs(&l) {
			length = l.affordableUntil(f.Books, span{rate: f.rate, to: length, startedAtMS: f.at.UnixMilli()})
		}
	}
	return f.findDenial(length, f.hasOtherJobs)
}

// checkNextDay denies a job if a daily budget doesn't pay for a length in ms now, but will at midnight.
func (f *funding) checkNextDay(length int64) *model.Error {
	return f.findDenial(length, func(l *budget) bool {
		active := l.activeRates(f.Books)
		others := l.costInPeriod(active.OpenRate-active.OpenJobRate, max(length, msPerHour)) + model.Cost(active.JobRate, msPerDay)
		return l.period == daily && l.costInPeriod(f.rate, length)+others <= l.limit
	})
}

// measuredLengths returns how many ms a task of an array needs at least, and probably at most. Both are 0 until a task
// has succeeded.
func (f *funding) measuredLengths() (least, expected int64) {
	array := f.state.Instance(f.run.Array)
	if array == nil || array.JobArray.LongestMS == 0 {
		return 0, 0
	}

	// The grace time is added, because SIGTERM comes that long before the end of the paid time. The shortest lease is
	// added, because a lease is renewed only if there is money for that much.
	a := array.JobArray
	grace := f.run.Spec.StopGrace * 1000
	least = a.ShortestMS + grace
	expected = a.LongestMS + grace + model.MinLeaseDuration.Milliseconds()

	// The shortest tasks end first, so the first measurements may be too low. Therefore the estimate begins at
	// assumedLengthMS. Each success halves it, and each task that is still active takes one halving back.
	ofArray := budget{budgetKind: jobKind, workspace: array.Workspace, job: array}
	active := ofArray.activeRates(f.Books).JobRate / f.rate
	expected = max(expected, assumedLengthMS>>max(0, int64(a.Counts.Succeeded)-active))
	limit := min(cmp.Or(f.run.Spec.MaxDuration*1000, maxCommitmentMS), maxCommitmentMS)
	return min(least, limit), min(expected, limit)
}

// findPlacedRank returns the meter (billing record) of a rank of a gang that has a place and a price; nil: there is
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

// findShortBudget returns the first matching budget that can't pay now for a length in ms; nil: there is none.
func (f *funding) findShortBudget(length int64, matches func(*budget) bool) *budget {
	for i, l := range f.budgets {
		for _, r := range f.restartsUnder(&l) {
			l.limit -= l.costInPeriod(r.Rate, cmp.Or(f.askedMS(r), assumedLengthMS))
		}
		if matches(&f.budgets[i]) && l.affordableUntil(f.Books, f.spanOf(length)) < length {
			return &f.budgets[i]
		}
	}
	return nil
}

func (f *funding) spanOf(length int64) span {
	return span{rate: f.rate, to: length, startedAtMS: f.at.UnixMilli(), sparesOpenEndedRuns: true}
}

func (f *funding) restartsUnder(l *budget) []*model.Run {
	return slices.DeleteFunc(slices.Clone(f.restarts), func(r *model.Run) bool { return !l.covers(r.Workspace, r.User, r.JobID()) })
}

func (f *funding) hasOtherJobs(l *budget) bool {
	rate := l.activeRates(f.Books).JobRate
	for _, r := range f.restartsUnder(l) {
		rate += r.Rate
	}
	return rate > f.rate/negligibleRatio
}

// mayPayLater reports whether a budget could pay for a length in ms after the end of all other runs, or on the next day.
func (f *funding) mayPayLater(l *budget, length int64) bool {
	var spent int64
	if l.period != daily {
		spent, _ = l.used(f.Books, model.DayOf(f.at))
	}
	return l.costInPeriod(f.rate, length) <= l.limit-spent
}

// costInPeriod returns the most that one period of a budget pays for a length in ms.
func (l *budget) costInPeriod(rate, length int64) int64 {
	if l.period == daily {
		length = min(length, msPerDay)
	}
	return model.Cost(rate, length)
}

// findDenial explains the result of findShortBudget; nil: no matching budget is short.
func (f *funding) findDenial(length int64, matches func(*budget) bool) *model.Error {
	l := f.findShortBudget(length, matches)
	if l == nil {
		return nil
	}

	w := f.state.Workspace(f.run.Workspace)
	if f.run.Kind != model.KindJob {
		return l.adviseRaise(l.denialOf(f.Books, w, "", true).Advise("The remaining budget is set aside for a job that's restarting"), w)
	}

	needs := fmt.Sprintf("needs up to %s to run for %s", words.Money(model.Cost(f.rate, length)), words.Duration(millis(length)))
	err := l.denialOf(f.Books, w, needs, f.hasOtherJobs(l))
	if rate := l.activeRates(f.Books).OpenRate; rate > 0 {
		err = err.Advise("Other runs are spending %s/hour", words.Money(rate))
	}
	return l.adviseRaise(err.Advise("If the job needs less time, set a shorter --max-duration"), w)
}
