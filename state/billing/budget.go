package billing

import (
	"fmt"

	"berth/model"
)

// budget is a limit on money that applies to a run.
type budget struct {
	kind  string // as in model.BudgetUsage
	code  model.Code
	limit int64 // micro-USD
	// For daily budgets:
	level     Level
	workspace string
	user      string
	// For the spending limit and the budget of an array, which count all days:
	isLifetime bool
	array      *model.Instance
}

// The kinds of budgets.
const (
	WorkspaceDaily = "workspace_daily"
	UserDaily      = "user_daily"
	SpendingLimit  = "spending_limit"
	ClusterDaily   = "cluster_daily"
	ArrayBudget    = "array"
)

// budgetScope is a user in a workspace, with the budgets that apply to the user's runs, in
// the order in which admission checks budgets.
type budgetScope struct {
	workspace *model.Workspace
	user      string
	budgets   []budget
	day       model.Day
	totals    [3]*DailyTotals // cache for Books.totalsOfRun; nil: not loaded yet
}

func (b *Books) budgetScope(workspace, user string) *budgetScope {
	if p := b.latest; p != nil && p.workspace.ID == workspace && p.user == user {
		return p
	}
	k := [2]string{workspace, user}
	p := b.scopes[k]
	if p == nil {
		p = newBudgetScope(b.state, workspace, user)
		b.scopes[k] = p
	}
	b.latest = p
	return p
}

func newBudgetScope(state State, workspace, user string) *budgetScope {
	w := state.Workspace(workspace)
	p := &budgetScope{workspace: w, user: user, budgets: make([]budget, 0, 4)}
	add := func(limit *int64, b budget) {
		if limit != nil {
			b.limit = *limit
			p.budgets = append(p.budgets, b)
		}
	}
	add(w.Limits.DailyBudget, budget{kind: WorkspaceDaily, code: model.CodeWorkspaceBudget, level: WorkspaceLevel, workspace: w.ID})
	add(w.Limits.UserDailyBudget, budget{kind: UserDaily, code: model.CodeUserBudget, level: UserLevel, workspace: w.ID, user: user})
	add(w.Limits.SpendingLimit, budget{kind: SpendingLimit, code: model.CodeSpendingLimit, workspace: w.ID, isLifetime: true})
	add(state.Cluster().Limits.DailyBudget, budget{kind: ClusterDaily, code: model.CodeSpendingLimit, level: ClusterLevel})
	return p
}

func (p *budgetScope) findTotals(level Level, workspace, user string) *DailyTotals {
	for _, s := range p.totals {
		if s != nil && s.Level == level && s.Workspace == workspace && s.User == user {
			return s
		}
	}
	return nil
}

// generation returns the generation of the workspace's spending limit, and 0 without a limit.
func (p *budgetScope) generation() uint64 {
	if p.workspace.Limits.SpendingLimit == nil {
		return 0
	}
	return p.workspace.Generation
}

// HasBudget reports whether a budget applies to the runs of a user. An empty user stands for
// any user of the workspace.
func (b *Books) HasBudget(workspace, user string) bool {
	return len(b.budgetScope(workspace, user).budgets) > 0
}

// isLimited reports whether a budget limits the time of a run. No budget limits a run that
// costs nothing.
func (b *Books) isLimited(m *Meter) bool {
	return m.Rate > 0 && len(b.budgetsOf(m.Workspace, m.User, m.Array)) > 0
}

// used returns the money that counts for a budget; the day matters for daily budgets only.
func (l *budget) used(b *Books, day model.Day) (spent, reserved int64) {
	if l.array != nil {
		a := b.openArrayAccount(l.array.ID)
		return a.Spent, a.Reserved
	}
	if l.isLifetime {
		a := b.openAccount(l.workspace)
		return a.GenerationSpent, a.GenerationReserved
	}
	s := b.openTotals(l.level, l.workspace, l.user, day)
	return s.Spent, s.Reserved
}

// affordableUntil returns the end of the part of a span that the budget pays, in ms of the
// run's lifetime.
func (l *budget) affordableUntil(b *Books, s span) int64 {
	for from := s.from; from < s.to; {
		day, end := s.segment(from)
		left := l.left(b, day)
		if l.isLifetime { // the days before this one have used the same budget
			left -= model.Cost(s.rate, from) - model.Cost(s.rate, s.from)
		}
		if left < 0 {
			return from
		}
		if to := model.MaxAffordableMS(s.rate, model.Cost(s.rate, from)+left); to < end {
			return max(from, to)
		}
		from = end
	}
	return s.to
}

// affordableUntil returns the end of the part of a span that all budgets pay, and the first
// budget that doesn't pay until minEnd.
func (b *Books) affordableUntil(budgets []budget, s span, minEnd int64) (end int64, short *budget) {
	end = s.to
	if s.rate == 0 {
		return end, nil
	}
	for i := range budgets {
		to := budgets[i].affordableUntil(b, s)
		end = min(end, to)
		if to < minEnd && short == nil {
			short = &budgets[i]
		}
	}
	return end, short
}

// CheckBudgets is the part of admission that is about money. CheckBudgets returns why a run of a user can't start: a
// budget is exhausted, a budget doesn't pay for minGrantMS (the shortest lease), or a GPU has no price although a
// budget applies.
func (b *Books) CheckBudgets(workspace, user string, q Quote, minGrantMS int64) *model.Error {
	scope, budgets := b.budgetScope(workspace, user), b.budgetsOf(workspace, user, q.Array)
	rate := q.Rate + q.OtherMembersRate
	for i := range budgets {
		l := &budgets[i]
		first := span{rate: rate, to: l.firstGrantMS(b, minGrantMS), startedAtMS: b.at.UnixMilli()}
		if l.left(b, model.DayOf(b.at)) <= 0 || q.Rate > 0 && l.affordableUntil(b, first) < first.to {
			return l.denial(b, scope.workspace, rate, first.to)
		}
	}
	if len(budgets) == 0 || q.UnpricedType == "" {
		return nil
	}
	remedy := "ask a cluster admin to set a price: berth price set gpu " + model.ShellWord(q.UnpricedType) + " USD-PER-HOUR"
	if array := budgets[0].array; array != nil { // no other budget applies
		remedy += "; or run without a budget: berth set " + array.Name + " --budget " + model.NoLimit
	}
	return model.Errorf(model.CodeMissingPrice, "GPU type %s has no price, but %s applies: %s", q.UnpricedType, budgets[0].title(scope.workspace), remedy)
}

// denial says why a budget doesn't pay for the shortest grant at a rate, and what to do. The
// rate is 0 while the run has no place and no price.
func (l *budget) denial(b *Books, w *model.Workspace, rate, minGrantMS int64) *model.Error {
	needs := ""
	if rate > 0 {
		needs = fmt.Sprintf(", and the run needs at least %s (%s an hour)", model.FormatUSD(model.Cost(rate, minGrantMS)), model.FormatUSD(rate))
	}
	return l.denialOf(b, w, "run", needs)
}

// stepDenial says why a budget doesn't pay for a step with an estimated cost, and what to do.
func (l *budget) stepDenial(b *Books, w *model.Workspace, estimate int64) *model.Error {
	needs := ""
	if estimate > 0 {
		needs = ", and the step needs about " + model.FormatUSD(estimate)
	}
	return l.denialOf(b, w, "step", needs)
}

func (l *budget) denialOf(b *Books, w *model.Workspace, what, needs string) *model.Error {
	day := model.DayOf(b.at)
	spent, reserved := l.used(b, day)
	return model.Errorf(l.code, "%s can't pay for this %s: of %s, %s are spent and %s are reserved for active runs%s%s; %s", l.title(w), what,
		model.FormatUSD(l.limit), model.FormatUSD(spent), model.FormatUSD(reserved), needs, l.explainHalf(b, day), l.remedy(w, day))
}

func (l *budget) title(w *model.Workspace) string {
	switch l.kind {
	case UserDaily:
		return fmt.Sprintf("the daily budget of user %s in workspace %s", l.user, w.Slug)
	case SpendingLimit:
		return "the spending limit of workspace " + w.Slug
	case ArrayBudget:
		return "the budget of array " + l.array.Name
	case ClusterDaily:
		return "the daily budget of the whole cluster"
	}
	return "the daily budget of workspace " + w.Slug
}

func (l *budget) remedy(w *model.Workspace, day model.Day) string {
	resets := "wait until " + (day + 1).Start().Format(model.TimeLayout)
	switch l.kind {
	case SpendingLimit:
		return "ask a cluster admin to raise the limit: berth workspace set " + w.Slug + " --spending-limit AMOUNT"
	case ArrayBudget:
		return "raise the budget: berth set " + l.array.Name + " --budget AMOUNT"
	case ClusterDaily:
		return resets + ", or ask a cluster admin to raise the budget: berth cluster set --daily-budget AMOUNT"
	case UserDaily:
		return resets + ", or raise the budget: berth workspace set " + w.Slug + " --user-daily-budget AMOUNT"
	}
	return resets + ", or raise the budget: berth workspace set " + w.Slug + " --daily-budget AMOUNT"
}
