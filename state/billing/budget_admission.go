package billing

import (
	"fmt"
	"slices"
	"time"

	"berth/internal/words"
	"berth/model"
)

// This file decides whether the budgets let a new run start, and words the error if they don't.
//
// A run starts only if every budget can pay for its first grant, which is run time whose cost is reserved in advance.
// The grant can't use committed money, which is set aside so that active jobs can finish. Rates are in micro-USD per
// hour.

// CheckBudgets returns the reason why a user's budgets keep a run from starting, or nil if they don't. A run is denied
// if a budget is exhausted, if a budget can't pay for minGrantMS (the shortest possible grant) or for the whole job, or
// if a budget applies but a GPU has no price.
func (b *Books) CheckBudgets(workspace, user string, q Quote, minGrantMS int64) *model.Error {
	scope := b.budgetScope(workspace, user)
	budgets := b.budgetsOf(workspace, user, q.Job)
	rate := q.Rate + q.OtherRanksRate // for a job with several containers (ranks), the rate of all unplaced ones

	for i := range budgets {
		l := &budgets[i]
		grantMS := l.firstGrantMS(b, q.Run, minGrantMS)
		if !l.paysForFirstGrant(b, q, rate, grantMS) {
			return l.denial(b, scope.workspace, rate, grantMS)
		}
	}

	if len(budgets) > 0 && q.UnpricedType != "" {
		return missingPrice(q, budgets, scope.workspace)
	}

	// Finally, a job may have to wait until the budgets can pay for its whole length.
	_, denial := b.planCommitment(q.Run, rate)
	return denial
}

// paysForFirstGrant reports whether the budget has any money available to the quoted run and, unless the run is free,
// enough for grantMS at the given rate.
func (l *budget) paysForFirstGrant(b *Books, q Quote, rate, grantMS int64) bool {
	today := model.DayOf(b.at)
	free := q.Rate == 0
	firstGrant := span{rate: rate, to: grantMS, startedAtMS: b.at.UnixMilli()}
	available := l.left(b, today) // the limit, minus what's spent, reserved and committed

	// Count committed money as available if the caller asks for that. Do the same for a free run, which takes nothing
	// away from the jobs.
	if q.IgnoresCommitments || free {
		available = l.leftWithCommitted(b, today, 0 /* committed */)
		firstGrant.committedMS = grantMS // lets affordableUntil use committed money for the whole grant
	}

	// A free run on a node can also count reserved money as available. An external run (work outside the cluster)
	// can't: it has no hourly rate, but the calls that it makes cost money.
	external := q.Run == nil
	if free && !external {
		_, reserved := l.used(b, today)
		available += reserved
	}

	if available <= 0 {
		return false
	}
	return q.Rate <= 0 || l.affordableUntil(b, firstGrant) >= grantMS
}

// CheckPeriod returns an error if a user's budgets couldn't pay the quoted price for the given period, even if nothing
// else spent money from now on. The period must not be over yet. An empty user means the workspace as a whole.
func (b *Books) CheckPeriod(workspace, user string, q Quote, from, until time.Time) *model.Error {
	scope := b.budgetScope(workspace, user)
	budgets := slices.Clone(scope.budgets)
	if user == "" {
		budgets = slices.DeleteFunc(budgets, func(l budget) bool { return l.level == UserLevel })
	}
	if len(budgets) > 0 && q.UnpricedType != "" {
		return missingPrice(q, budgets, scope.workspace)
	}

	// Marking the whole span as committed makes the budgets ignore what they've set aside for active jobs.
	length := until.Sub(from).Milliseconds()
	s := span{rate: q.Rate, to: length, committedMS: length, startedAtMS: from.UnixMilli()}
	_, shortBudget := b.affordableUntil(budgets, s, length)
	if shortBudget == nil {
		return nil
	}

	paidMS := shortBudget.affordableUntil(b, s)
	runsOutAt := from.Add(millis(paidMS))
	err := model.Errorf(shortBudget.code, "at %s/hour, %s would run out around %s",
		words.Money(q.Rate), shortBudget.title(scope.workspace), words.Time(runsOutAt))
	return shortBudget.adviseRaise(err, scope.workspace)
}

// missingPrice returns the error for budgets that can't be enforced because a GPU type has no price.
func missingPrice(q Quote, budgets []budget, w *model.Workspace) *model.Error {
	err := model.Errorf(model.CodeMissingPrice, "can't enforce %s: GPU type %s has no price",
		budgets[0].title(w), q.UnpricedType)
	gpuType := model.ShellWord(q.UnpricedType)

	// A job's own budget is always last in the list. If it's also first, it's the only budget, and the user can get
	// past the error by removing it.
	if job := budgets[0].job; job != nil {
		return err.Advise("Ask a cluster admin to set one (`berth admin price set gpu %s USD-PER-HOUR`), "+
			"or run without a budget: `berth set %s --budget %s`", gpuType, job.Name, model.NoLimit)
	}
	return err.Advise("Ask a cluster admin to set one: `berth admin price set gpu %s USD-PER-HOUR`", gpuType)
}

// denial returns the error, with advice, for a budget that can't pay for the shortest grant. rate is 0 if the run
// hasn't been placed and priced yet.
func (l *budget) denial(b *Books, w *model.Workspace, rate, minGrantMS int64) *model.Error {
	needs := ""
	if rate > 0 {
		cost := model.Cost(rate, minGrantMS)
		needs = fmt.Sprintf("needs at least %s (%s/hour)", words.Money(cost), words.Money(rate))
	}

	waitsForJobs := l.committedNow(b) > 0
	err := l.insufficientError(b, w, needs, waitsForJobs)
	return l.adviseRaise(err, w)
}

// stepDenial returns the error, with advice, for a budget that can't pay for a step's estimated cost. A step is a paid
// call that an external run makes, for example to a language model.
func (l *budget) stepDenial(b *Books, w *model.Workspace, estimate int64) *model.Error {
	needs := ""
	if estimate > 0 {
		needs = "this step needs about " + words.Money(estimate)
	}

	waitsForJobs := l.committedNow(b) > 0
	err := l.insufficientError(b, w, needs, waitsForJobs)
	return l.adviseRaise(err, w)
}

// committedNow returns how much the budget has set aside for jobs in its current period.
func (l *budget) committedNow(b *Books) int64 {
	return l.committedSum(b, model.DayOf(b.at)).Amount
}

// insufficientError returns an "insufficient budget" error. needs is a clause that says how much is needed, or empty
// if that's unknown. waitsForJobs adds a hint that money may free up as jobs finish. The message is stored and shown
// later, so it gives the time when the budget resets rather than a countdown.
func (l *budget) insufficientError(b *Books, w *model.Workspace, needs string, waitsForJobs bool) *model.Error {
	day := model.DayOf(b.at)
	cause := l.describeBalance(b, w, day)
	if needs != "" {
		cause = needs + ", but " + cause
	}
	if l.period != forever {
		_, next := l.period.bounds(day)
		cause += " (resets at " + words.Time(next.Start()) + ")"
	}
	err := model.Errorf(l.code, "insufficient budget: %s", cause).Advise("%s", l.explainHalf(b))

	_, reserved := l.used(b, day)
	reserved += l.committedNow(b)
	if reserved > 0 {
		err = err.Advise("Active runs have reserved %s of the %s limit",
			words.Money(reserved), words.ExactMoney(l.limit))
	}
	if waitsForJobs {
		err = err.Advise("Budget may free up as running jobs finish")
	}
	return err
}

// describeBalance returns a clause such as "workspace demo has $7.99 left today".
func (l *budget) describeBalance(b *Books, w *model.Workspace, day model.Day) string {
	left := words.Money(max(0, l.left(b, day)))
	when := "today"
	if l.period == monthly {
		when = "this month"
	}

	switch {
	case l.isHalved(b): // external runs can use only half of a shared budget
		return fmt.Sprintf("external runs have %s left under %s", left, l.title(w))
	case l.job != nil:
		return fmt.Sprintf("job %s has %s left", l.job.Name, left)
	case l.period == forever:
		return fmt.Sprintf("workspace %s has %s left under its spending limit", w.Slug, left)
	case l.level == UserLevel:
		return fmt.Sprintf("user %s has %s left in %s %s", l.user, left, w.Slug, when)
	case l.level == ClusterLevel:
		return fmt.Sprintf("the cluster has %s left %s", left, when)
	}
	return fmt.Sprintf("workspace %s has %s left %s", w.Slug, left, when)
}

// title returns the budget's name for use in messages, such as "the daily budget for workspace demo".
func (l *budget) title(w *model.Workspace) string {
	prefix := "the " + string(l.period) + " budget for "
	switch {
	case l.job != nil:
		return "the budget for job " + l.job.Name
	case l.period == forever:
		return "the spending limit for workspace " + w.Slug
	case l.level == UserLevel:
		return prefix + "user " + l.user + " in workspace " + w.Slug
	case l.level == ClusterLevel:
		return prefix + "the cluster"
	}
	return prefix + "workspace " + w.Slug
}

// adviseRaise adds advice to err on how to raise the budget.
func (l *budget) adviseRaise(err *model.Error, w *model.Workspace) *model.Error {
	switch {
	case l.job != nil:
		return err.Advise("To raise the budget: `berth set %s --budget AMOUNT`", l.job.Name)
	case l.period == forever:
		return err.Advise("Ask a cluster admin to raise the limit: `berth workspace set %s --%s AMOUNT`",
			w.Slug, l.flag)
	case l.level == ClusterLevel:
		return err.Advise("Ask a cluster admin to raise the budget: `berth admin cluster set --%s AMOUNT`", l.flag)
	}
	return err.Advise("To raise the budget: `berth workspace set %s --%s AMOUNT`", w.Slug, l.flag)
}
