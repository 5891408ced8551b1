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
	scope, budgets := b.budgetScope(workspace, user), b.budgetsOf(workspace, user, q.Array)
	rate := q.Rate + q.OtherRanksRate
	for i := range budgets {
		l := &budgets[i]
		first := span{rate: rate, to: l.firstGrantMS(b, minGrantMS), startedAtMS: b.at.UnixMilli()}
		left := l.left(b, model.DayOf(b.at))
		// Here committed money counts as available. That is right for a free run too, which takes nothing from the jobs.
		if q.IgnoresCommitments || q.Rate == 0 {
			left, first.committedMS = l.leftBeside(b, model.DayOf(b.at), 0), first.to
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
	scope, length := b.budgetScope(workspace, user), until.Sub(from).Milliseconds()
	budgets := slices.DeleteFunc(slices.Clone(scope.budgets), func(l budget) bool { return user == "" && l.level == UserLevel })
	if len(budgets) > 0 && q.UnpricedType != "" {
		return missingPrice(q, budgets, scope.workspace)
	}
	s := span{rate: q.Rate, to: length, committedMS: length, startedAtMS: from.UnixMilli()}
	_, short := b.affordableUntil(budgets, s, length)
	if short == nil {
		return nil
	}
	return model.Errorf(short.code, "at %s an hour, %s is used up at about %s; %s", words.Money(q.Rate), short.title(scope.workspace),
		words.Time(from.Add(millis(short.affordableUntil(b, s)))), short.adviseRaise(scope.workspace))
}

func missingPrice(q Quote, budgets []budget, w *model.Workspace) *model.Error {
	remedy := "ask a cluster admin to set a price: berth admin price set gpu " + model.ShellWord(q.UnpricedType) + " USD-PER-HOUR"
	if array := budgets[0].array; array != nil { // no other budget applies
		remedy += "; or run without a budget: berth set " + array.Name + " --budget " + model.NoLimit
	}
	return model.Errorf(model.CodeMissingPrice, "GPU type %s has no price, but %s applies: %s", q.UnpricedType, budgets[0].title(w), remedy)
}

// denial says why a budget doesn't pay for the shortest grant at a rate, and what to do. The
// rate is 0 while the run has no place and no price.
func (l *budget) denial(b *Books, w *model.Workspace, rate, minGrantMS int64) *model.Error {
	needs := ""
	if rate > 0 {
		needs = fmt.Sprintf(", and the run needs at least %s (%s an hour)", words.Money(model.Cost(rate, minGrantMS)), words.Money(rate))
	}
	return l.denialOf(b, w, "run", needs, l.committedNow(b) > 0)
}

// stepDenial says why a budget doesn't pay for a step with an estimated cost, and what to do. A step is a paid call, such
// as to a language model, by a program outside of berth.
func (l *budget) stepDenial(b *Books, w *model.Workspace, estimate int64) *model.Error {
	needs := ""
	if estimate > 0 {
		needs = ", and the step needs about " + words.Money(estimate)
	}
	return l.denialOf(b, w, "step", needs, l.committedNow(b) > 0)
}

func (l *budget) committedNow(b *Books) int64 { return l.committedSum(b, model.DayOf(b.at)).Amount }

func (l *budget) denialOf(b *Books, w *model.Workspace, what, needs string, waitsForJobs bool) *model.Error {
	day := model.DayOf(b.at)
	spent, reserved := l.used(b, day)
	reserved += l.committedNow(b)
	return model.Errorf(l.code, "%s can't pay for this %s: of %s, %s are spent and %s are reserved for active runs%s%s; %s", l.title(w), what,
		words.ExactMoney(l.limit), words.Money(spent), words.Money(reserved), needs, l.explainHalf(b, day), l.remedy(w, day, waitsForJobs))
}

func (l *budget) title(w *model.Workspace) string {
	name := "the " + string(l.period) + " budget of "
	switch {
	case l.array != nil:
		return "the budget of array " + l.array.Name
	case l.period == forever:
		return "the spending limit of workspace " + w.Slug
	case l.level == UserLevel:
		return name + "user " + l.user + " in workspace " + w.Slug
	case l.level == ClusterLevel:
		return name + "the whole cluster"
	}
	return name + "workspace " + w.Slug
}

func (l *budget) remedy(w *model.Workspace, day model.Day, waitsForJobs bool) string {
	wait := ""
	if waitsForJobs {
		wait = "wait for the end of running jobs (berth ps), or "
	} else if _, next := l.period.around(day); l.period != forever {
		wait = "wait until " + words.Time(next.Start()) + ", or "
	}
	return wait + l.adviseRaise(w)
}

func (l *budget) adviseRaise(w *model.Workspace) string {
	flag := " --" + l.flag + " AMOUNT"
	switch {
	case l.array != nil:
		return "raise the budget: berth set " + l.array.Name + " --budget AMOUNT"
	case l.period == forever:
		return "ask a cluster admin to raise the limit: berth workspace set " + w.Slug + flag
	case l.level == ClusterLevel:
		return "ask a cluster admin to raise the budget: berth admin cluster set" + flag
	}
	return "raise the budget: berth workspace set " + w.Slug + flag
}
