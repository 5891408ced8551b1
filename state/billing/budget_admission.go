package billing

import (
	"fmt"
	"slices"
	"time"

	"berth/internal/words"
	"berth/model"
)

// A run starts only if each budget can pay for its first grant, the run time whose price is reserved in advance. Money
// that is "committed" is kept for active jobs to finish, and isn't available. Rates are in micro-USD an hour.

// CheckBudgets is the part of admission that is about money. CheckBudgets returns why a run of a user can't start: a
// budget is exhausted, a budget doesn't pay for minGrantMS (the shortest lease) or for the whole job, or a GPU has no
// price although a budget applies.
func (b *Books) CheckBudgets(workspace, user string, q Quote, minGrantMS int64) *model.Error {
	scope := b.budgetScope(workspace, user)
	budgets := b.budgetsOf(workspace, user, q.Job)
	rate := q.Rate + q.OtherRanksRate
	for i := range budgets {
		l := &budgets[i]
		first := span{rate: rate, to: l.firstGrantMS(b, q.Run, minGrantMS), startedAtMS: b.at.UnixMilli()}
		left := l.left(b, model.DayOf(b.at))
		// Here committed money counts as available. That is right for a free run too, which takes nothing from the jobs.
		if q.IgnoresCommitments || q.Rate == 0 {
			left = l.leftBeside(b, model.DayOf(b.at), 0)
			first.committedMS = first.to
		}

		// Nor does a free run need the reserved money. External runs (no q.Run) have no rate, but their steps aren't free.
		if q.Rate == 0 && q.Run != nil {
			_, reserved := l.used(b, model.DayOf(b.at))
			left += reserved
		}

		if left <= 0 || q.Rate > 0 && l.affordableUntil(b, first) < first.to {
			return l.denial(b, scope.workspace, rate, first.to)
		}
	}

	if len(budgets) == 0 || q.UnpricedType == "" {
		_, denial := b.planCommitment(q.Run, rate)
		return denial
	}
	return missingPrice(q, budgets, scope.workspace)
}

// CheckPeriod returns why the budgets of a user wouldn't pay a price during a period that isn't over, even if nothing
// else spent money from now on. An empty user stands for all users of the workspace together.
func (b *Books) CheckPeriod(workspace, user string, q Quote, from, until time.Time) *model.Error {
	scope := b.budgetScope(workspace, user)
	length := until.Sub(from).Milliseconds()
	budgets := slices.DeleteFunc(slices.Clone(scope.budgets), func(l budget) bool { return user == "" && l.level == UserLevel })
	if len(budgets) > 0 && q.UnpricedType != "" {
		return missingPrice(q, budgets, scope.workspace)
	}

	s := span{rate: q.Rate, to: length, committedMS: length, startedAtMS: from.UnixMilli()}
	_, short := b.affordableUntil(budgets, s, length)
	if short == nil {
		return nil
	}

	return short.adviseRaise(model.Errorf(short.code, "at %s/hour, %s would run out around %s", words.Money(q.Rate),
		short.title(scope.workspace), words.Time(from.Add(millis(short.affordableUntil(b, s))))), scope.workspace)
}

func missingPrice(q Quote, budgets []budget, w *model.Workspace) *model.Error {
	err := model.Errorf(model.CodeMissingPrice, "can't enforce %s: GPU type %s has no price", budgets[0].title(w), q.UnpricedType)
	if job := budgets[0].job; job != nil { // no other budget applies
		return err.Advise("Ask a cluster admin to set one (`berth admin price set gpu %s USD-PER-HOUR`), "+
			"or run without a budget: `berth set %s --budget %s`", model.ShellWord(q.UnpricedType), job.Name, model.NoLimit)
	}
	return err.Advise("Ask a cluster admin to set one: `berth admin price set gpu %s USD-PER-HOUR`", model.ShellWord(q.UnpricedType))
}

// denial says why a budget doesn't pay for the shortest grant at a rate, and what to do. The
// rate is 0 while the run has no place and no price.
func (l *budget) denial(b *Books, w *model.Workspace, rate, minGrantMS int64) *model.Error {
	needs := ""
	if rate > 0 {
		needs = fmt.Sprintf("needs at least %s (%s/hour)", words.Money(model.Cost(rate, minGrantMS)), words.Money(rate))
	}
	return l.adviseRaise(l.denialOf(b, w, needs, l.committedNow(b) > 0), w)
}

// stepDenial says why a budget doesn't pay for a step with an estimated cost, and what to do. A step is a paid call, such
// as to a language model, by a program outside of berth.
func (l *budget) stepDenial(b *Books, w *model.Workspace, estimate int64) *model.Error {
	needs := ""
	if estimate > 0 {
		needs = "this step needs about " + words.Money(estimate)
	}
	return l.adviseRaise(l.denialOf(b, w, needs, l.committedNow(b) > 0), w)
}

func (l *budget) committedNow(b *Books) int64 { return l.committedSum(b, model.DayOf(b.at)).Amount }

// denialOf returns the error for a budget that is too low. needs is a clause, or empty if the cost is unknown. The message
// is stored, so it has the time of the reset and no countdown.
func (l *budget) denialOf(b *Books, w *model.Workspace, needs string, waitsForJobs bool) *model.Error {
	day := model.DayOf(b.at)
	cause := l.describeBalance(b, w, day)
	if needs != "" {
		cause = needs + ", but " + cause
	}
	if _, next := l.period.around(day); l.period != forever {
		cause += " (resets at " + words.Time(next.Start()) + ")"
	}

	err := model.Errorf(l.code, "insufficient budget: %s", cause).Advise("%s", l.explainHalf(b))
	_, reserved := l.used(b, day)
	if reserved += l.committedNow(b); reserved > 0 {
		err = err.Advise("Active runs have reserved %s of the %s limit", words.Money(reserved), words.ExactMoney(l.limit))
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
	case l.isHalved(b):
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

func (l *budget) title(w *model.Workspace) string {
	name := "the " + string(l.period) + " budget for "
	switch {
	case l.job != nil:
		return "the budget for job " + l.job.Name
	case l.period == forever:
		return "the spending limit for workspace " + w.Slug
	case l.level == UserLevel:
		return name + "user " + l.user + " in workspace " + w.Slug
	case l.level == ClusterLevel:
		return name + "the cluster"
	}
	return name + "workspace " + w.Slug
}

// adviseRaise adds the command that raises the budget to an error.
func (l *budget) adviseRaise(err *model.Error, w *model.Workspace) *model.Error {
	switch {
	case l.job != nil:
		return err.Advise("To raise the budget: `berth set %s --budget AMOUNT`", l.job.Name)
	case l.period == forever:
		return err.Advise("Ask a cluster admin to raise the limit: `berth workspace set %s --%s AMOUNT`", w.Slug, l.flag)
	case l.level == ClusterLevel:
		return err.Advise("Ask a cluster admin to raise the budget: `berth admin cluster set --%s AMOUNT`", l.flag)
	}
	return err.Advise("To raise the budget: `berth workspace set %s --%s AMOUNT`", w.Slug, l.flag)
}
