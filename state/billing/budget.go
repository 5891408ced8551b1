package billing

import "berth/model"

// Money counts against a budget in three forms. It's either spent, reserved for the time that an active run has been
// granted in advance, or committed, which means set aside so that a running job can finish.
//
// Days and months are in UTC. A workspace's spending limit is a budget that never resets: it counts all money used
// since the limit was set. Removing the limit and setting it again starts a fresh count. Each such count is called a
// generation.
//
// A run's lifetime is its billable time so far, in ms (see Meter). A span is a stretch of that time.

// budget is a limit on spending that applies to a run. Variables of this type are named l, for limit, because b is
// taken by Books.
type budget struct {
	*budgetKind
	limit     int64           // in micro-USD
	workspace string          // empty at ClusterLevel
	user      string          // set only at UserLevel
	job       *model.Instance // set only for a job's own budget
}

// covers reports whether the budget pays for a user's runs in a workspace. job is the ID of the job that the runs
// belong to, or empty if there is none.
func (l *budget) covers(workspace, user, job string) bool {
	return (l.workspace == "" || l.workspace == workspace) &&
		(l.user == "" || l.user == user) &&
		(l.job == nil || l.job.ID == job)
}

// budgetKind defines whose spending a budget counts, and over what period.
type budgetKind struct {
	kind    string     // the name used in model.BudgetUsage
	code    model.Code // the error code when the budget runs out
	level   Level
	period  period
	flag    string                          // the CLI flag that sets the limit
	limitIn func(*model.LimitValues) *int64 // returns the limit, or nil if it isn't set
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

// budgetKinds lists the budgets that can be set on a workspace or the cluster, in the order that admission checks them.
var budgetKinds = []*budgetKind{
	{
		kind:    WorkspaceDaily,
		code:    model.CodeWorkspaceBudget,
		level:   WorkspaceLevel,
		period:  daily,
		flag:    "daily-budget",
		limitIn: func(l *model.LimitValues) *int64 { return l.DailyBudget },
	},
	{
		kind:    UserDaily,
		code:    model.CodeUserBudget,
		level:   UserLevel,
		period:  daily,
		flag:    "user-daily-budget",
		limitIn: func(l *model.LimitValues) *int64 { return l.UserDailyBudget },
	},
	{
		kind:    WorkspaceMonthly,
		code:    model.CodeMonthlyBudget,
		level:   WorkspaceLevel,
		period:  monthly,
		flag:    "monthly-budget",
		limitIn: func(l *model.LimitValues) *int64 { return l.MonthlyBudget },
	},
	{
		kind:    SpendingLimit,
		code:    model.CodeSpendingLimit,
		level:   WorkspaceLevel,
		period:  forever,
		flag:    "spending-limit",
		limitIn: func(l *model.LimitValues) *int64 { return l.SpendingLimit },
	},
	{
		kind:    ClusterDaily,
		code:    model.CodeSpendingLimit,
		level:   ClusterLevel,
		period:  daily,
		flag:    "daily-budget",
		limitIn: func(l *model.LimitValues) *int64 { return l.DailyBudget },
	},
	{
		kind:    ClusterMonthly,
		code:    model.CodeMonthlyBudget,
		level:   ClusterLevel,
		period:  monthly,
		flag:    "monthly-budget",
		limitIn: func(l *model.LimitValues) *int64 { return l.MonthlyBudget },
	},
}

// jobKind is the kind of a job's own budget, whose limit is stored in the job.
var jobKind = &budgetKind{kind: JobBudget, code: model.CodeJobBudget, level: WorkspaceLevel, period: forever}

// budgetOf returns the budget of this kind for a user in workspace w, and whether it has a limit. w can be nil at
// ClusterLevel.
func (k *budgetKind) budgetOf(state State, w *model.Workspace, user string) (l budget, hasLimit bool) {
	l.budgetKind = k
	limits := &state.Cluster().Limits
	if k.level != ClusterLevel {
		l.workspace = w.ID
		limits = &w.Limits.LimitTable
	}
	if k.level == UserLevel {
		l.user = user
	}

	limit := k.limitIn(limits)
	if limit == nil {
		return l, false
	}
	l.limit = *limit
	return l, true
}

// period says how often a budget resets.
type period string

const (
	daily   period = "daily"
	monthly period = "monthly"
	forever period = ""
)

// bounds returns the first day of the period that contains day, and the first day of the next period. If p is forever,
// both are 0.
func (p period) bounds(day model.Day) (first, next model.Day) {
	switch p {
	case daily:
		return day, day + 1
	case monthly:
		return day.Month()
	}
	return 0, 0
}

// budgetScope caches what billing needs to know about one user in one workspace.
type budgetScope struct {
	workspace *model.Workspace
	user      string
	budgets   []budget // the budgets that apply to the user's runs, in the order that admission checks them

	// totals holds the cluster's, workspace's and user's totals for day, once Books.totalsOfRun has loaded them.
	day    model.Day
	totals [3]*DailyTotals
}

// budgetScope returns the cached scope of a user in a workspace, creating it if necessary.
func (b *Books) budgetScope(workspace, user string) *budgetScope {
	if s := b.lastScope; s != nil && s.workspace.ID == workspace && s.user == user {
		return s
	}

	key := [2]string{workspace, user}
	scope := b.scopes[key]
	if scope == nil {
		scope = newBudgetScope(b.state, workspace, user)
		b.scopes[key] = scope
	}
	b.lastScope = scope
	return scope
}

func newBudgetScope(state State, workspace, user string) *budgetScope {
	w := state.Workspace(workspace)
	scope := &budgetScope{workspace: w, user: user, budgets: make([]budget, 0, 4)}
	for _, k := range budgetKinds {
		if l, ok := k.budgetOf(state, w, user); ok {
			scope.budgets = append(scope.budgets, l)
		}
	}
	return scope
}

// findTotals returns the matching cached totals, or nil if there are none.
func (s *budgetScope) findTotals(level Level, workspace, user string) *DailyTotals {
	for _, t := range s.totals {
		if t != nil && t.Level == level && t.Workspace == workspace && t.User == user {
			return t
		}
	}
	return nil
}

// generation returns the generation of the workspace's spending limit, or 0 if it has none.
func (s *budgetScope) generation() uint64 {
	if s.workspace.Limits.SpendingLimit == nil {
		return 0
	}
	return s.workspace.Generation
}

// HasBudget reports whether any budget applies to a user's runs. An empty user means any user in the workspace.
func (b *Books) HasBudget(workspace, user string) bool {
	return len(b.budgetScope(workspace, user).budgets) > 0
}

// isLimited reports whether a budget limits how long m's run can continue. Free runs are never limited.
func (b *Books) isLimited(m *Meter) bool {
	return m.Rate > 0 && len(b.budgetsOf(m.Workspace, m.User, m.Job)) > 0
}

// used returns the money that has been spent and reserved under the budget in the period that contains day.
func (l *budget) used(b *Books, day model.Day) (spent, reserved int64) {
	if l.job != nil {
		a := b.openJobAccount(l.job.ID)
		return a.Spent, a.Reserved
	}

	if l.period == forever {
		a := b.openAccount(l.workspace)
		return a.GenerationSpent, a.GenerationReserved
	}

	totals := b.sumTotals(totalsKey{level: l.level, workspace: l.workspace, user: l.user, day: day}, l.period)
	return totals.Spent, totals.Reserved
}

// left returns how much the budget can still reserve on day without touching its commitments, in micro-USD.
func (l *budget) left(b *Books, day model.Day) int64 {
	return l.leftWithCommitted(b, day, l.committedSum(b, day).Amount)
}

// leftWithCommitted is like left, but sets aside the given amount instead of the actual commitments.
func (l *budget) leftWithCommitted(b *Books, day model.Day, committed int64) int64 {
	spent, reserved := l.used(b, day)
	left := l.limit - spent - reserved - committed

	// External runs (work outside the cluster) report their own costs, which berth can't verify. So they get only half
	// of what a shared budget would have left without them (see Claim). If they've already used u, their remainder is
	// (left+u)/2 - u, which equals (left-u)/2.
	if l.isHalved(b) {
		return (left - l.usedByExternalRuns(b, day)) / 2
	}
	return left
}

// affordableUntil returns the lifetime up to which the budget can pay for s. It returns s.to if the budget covers all
// of s.
//
// It walks through s in pieces, from one lifetime (from) to the next (end). A piece ends with its day, or where the
// run's committed time ends, because the money available changes at those points.
func (l *budget) affordableUntil(b *Books, s span) int64 {
	periodDay := model.Day(0) // the first day of the budget period that the walk has reached
	periodFrom := s.from      // the lifetime at which s entered that period
	for from := s.from; from < s.to; {
		day, end := s.segment(from)
		if firstDay, _ := l.period.bounds(day); firstDay > periodDay {
			periodFrom = from
			periodDay = firstDay
		}

		// Work out how much money is left for this piece.
		left := l.left(b, day)
		if isCommitted := from < s.committedMS; isCommitted {
			// This piece may use committed money. All the commitments fit in the budget together when they were made,
			// so none of them is subtracted here.
			left = l.leftWithCommitted(b, day, 0)
			end = min(end, s.committedMS)
		}

		costSoFar := model.Cost(s.rate, from)              // of the run's whole lifetime before this piece
		left -= costSoFar - model.Cost(s.rate, periodFrom) // what the earlier pieces take from the same period
		if s.leavesMoneyForOpenEnded {
			// A new commitment must leave money for active runs without a known end, such as notebooks.
			left -= l.costOfOpenEndedRuns(b, day, s)
		}
		if left < 0 {
			return from
		}

		// Stop if that money runs out within the piece.
		paidUntil := model.MaxAffordableMS(s.rate, costSoFar+left)
		if paidUntil < end {
			return max(from, paidUntil)
		}
		from = end
	}
	return s.to
}

// affordableUntil returns the lifetime up to which all the budgets can pay for s. minEnd is the earliest end that's
// useful to the caller. short is the first budget that runs out before minEnd, or nil if none does.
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
