package billing

import "berth/model"

// Money counts for a budget in three forms: spent, reserved for the next part of each active run's time (its lease), and
// committed, which means kept so that started jobs can finish. Days and months are in UTC. A spending limit has no
// period: it counts the money since it was set. Each such new count is called a generation.

// budget is a limit on money that applies to a run.
type budget struct {
	*budgetKind
	limit     int64  // micro-USD
	workspace string // empty at ClusterLevel
	user      string // only at UserLevel
	job       *model.Instance
}

// covers reports whether the budget pays for the runs of a user. job is the id of the runs' job; empty: none.
func (l *budget) covers(workspace, user, job string) bool {
	return (l.workspace == "" || l.workspace == workspace) && (l.user == "" || l.user == user) && (l.job == nil || l.job.ID == job)
}

// budgetKind says whose money a budget counts, and for how long.
type budgetKind struct {
	kind    string // as in model.BudgetUsage
	code    model.Code
	level   Level
	period  period
	flag    string // of the limit in model.Limits
	limitIn func(*model.LimitValues) *int64
}

// The kinds of budgets.
const (
	WorkspaceDaily   = "workspace_daily"
	UserDaily        = "user_daily"
	WorkspaceMonthly = "workspace_monthly"
	SpendingLimit    = "spending_limit"
	ClusterDaily     = "cluster_daily"
	ClusterMonthly   = "cluster_monthly"
	JobBudget        = "job"
)

// budgetKinds has the budgets that are limits of a workspace or of the cluster, in the order in which admission checks them.
var budgetKinds = []*budgetKind{
	{WorkspaceDaily, model.CodeWorkspaceBudget, WorkspaceLevel, daily, "daily-budget", func(l *model.LimitValues) *int64 { return l.DailyBudget }},
	{UserDaily, model.CodeUserBudget, UserLevel, daily, "user-daily-budget", func(l *model.LimitValues) *int64 { return l.UserDailyBudget }},
	{WorkspaceMonthly, model.CodeMonthlyBudget, WorkspaceLevel, monthly, "monthly-budget", func(l *model.LimitValues) *int64 { return l.MonthlyBudget }},
	{SpendingLimit, model.CodeSpendingLimit, WorkspaceLevel, forever, "spending-limit", func(l *model.LimitValues) *int64 { return l.SpendingLimit }},
	{ClusterDaily, model.CodeSpendingLimit, ClusterLevel, daily, "daily-budget", func(l *model.LimitValues) *int64 { return l.DailyBudget }},
	{ClusterMonthly, model.CodeMonthlyBudget, ClusterLevel, monthly, "monthly-budget", func(l *model.LimitValues) *int64 { return l.MonthlyBudget }},
}

var jobKind = &budgetKind{kind: JobBudget, code: model.CodeJobBudget, level: WorkspaceLevel, period: forever}

// budgetOf returns the budget of this kind for a user in a workspace, and whether a limit is set. w may be nil at ClusterLevel.
func (k *budgetKind) budgetOf(state State, w *model.Workspace, user string) (l budget, isSet bool) {
	l.budgetKind = k
	limits := &state.Cluster().Limits
	if k.level != ClusterLevel {
		l.workspace = w.ID
		limits = &w.Limits.LimitTable
	}

	if k.level == UserLevel {
		l.user = user
	}

	if limit := k.limitIn(limits); limit != nil {
		l.limit = *limit
		isSet = true
	}
	return l, isSet
}

// period is the time after which a budget starts again.
type period string

const (
	daily   period = "daily"
	monthly period = "monthly"
	forever period = ""
)

// around returns the first day of the period that contains a day, and the first day of the next period. Both are 0 for forever.
func (p period) around(day model.Day) (first, next model.Day) {
	switch p {
	case daily:
		return day, day + 1
	case monthly:
		return day.Month()
	}
	return 0, 0
}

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
	for _, k := range budgetKinds {
		if l, isSet := k.budgetOf(state, w, user); isSet {
			p.budgets = append(p.budgets, l)
		}
	}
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
	return m.Rate > 0 && len(b.budgetsOf(m.Workspace, m.User, m.Job)) > 0
}

// used returns the money that counts for a budget in the period that contains a day.
func (l *budget) used(b *Books, day model.Day) (spent, reserved int64) {
	if l.job != nil {
		a := b.openJobAccount(l.job.ID)
		return a.Spent, a.Reserved
	}
	if l.period == forever {
		a := b.openAccount(l.workspace)
		return a.GenerationSpent, a.GenerationReserved
	}
	s := b.sumTotals(totalsKey{l.level, l.workspace, l.user, day}, l.period)
	return s.Spent, s.Reserved
}

// left returns how much more money the budget can reserve on a day beside its commitments, in micro-USD.
func (l *budget) left(b *Books, day model.Day) int64 {
	return l.leftBeside(b, day, l.committedSum(b, day).Amount)
}

// leftBeside is like left, but keeps the given amount free in place of the commitments.
func (l *budget) leftBeside(b *Books, day model.Day, committed int64) int64 {
	spent, reserved := l.used(b, day)
	left := l.limit - spent - reserved - committed
	// A program outside of the cluster reports its own costs, which berth can't verify. So such programs get only half of
	// the rest of a shared budget. claimed is what they have taken already.
	if l.isHalved(b) {
		return (left - l.claimed(b, day)) / 2
	}
	return left
}

// affordableUntil returns up to which point the budget pays for a span. A span is a part of a run's lifetime (its
// chargeable time), and the result is in ms of that lifetime.
func (l *budget) affordableUntil(b *Books, s span) int64 {
	periodFrom := s.from     // where the part of the span begins that the same period pays
	firstDay := model.Day(0) // of that period
	for from := s.from; from < s.to; {
		day, end := s.segment(from)
		if first, _ := l.period.around(day); first > firstDay {
			periodFrom = from
			firstDay = first
		}

		left := l.left(b, day)
		// Money is already committed for this time. All commitments fitted into the budget together, so none of them is
		// subtracted here.
		if from < s.committedMS {
			left = l.leftBeside(b, day, 0)
			end = min(end, s.committedMS)
		}

		left -= model.Cost(s.rate, from) - model.Cost(s.rate, periodFrom)
		// A new commitment must leave money for active runs without a known end, such as notebooks.
		if s.sparesOpenEndedRuns {
			left -= l.costOfOpenEndedRuns(b, day, s)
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
