package billing

import (
	"cmp"
	"math/bits"
	"slices"
	"sort"
	"time"

	"berth/model"
	"berth/state/memdb"
)

// Forecast predicts the cost of each day until the end of the month. It combines two things: expenses, which are the
// known costs of active and queued runs, and the usual cost, which is a recent daily average. Money is in micro-USD.
//
// For the rest of today, only expenses count. On each later day, a workspace is expected to spend the sum of its
// expenses or its usual cost, whichever is more. Costs are capped at each budget's limit.
type Forecast struct {
	actual    *Books // the actual totals
	predicted *Books // the predicted totals: a private copy of actual with the expected costs added
	spenders  []*spender
	rates     map[totalsKey]int64  // current spending in micro-USD per hour; the keys have no day
	usedUpAt  map[budget]time.Time // when each budget is expected to run out; has no entry for a budget that will last
}

// usualDays is how many past days are averaged to get the usual daily cost.
const usualDays = 14

// Expense is money that a user is expected to spend at a constant rate.
type Expense struct {
	Workspace, User string
	Rate            int64     // in micro-USD per hour
	From, Until     time.Time // Until is zero if the end is unknown
	IsCharging      bool      // whether the run is being charged right now
}

// spender is the forecast for one user in one workspace.
type spender struct {
	workspace, user string
	expenses        []Expense
	usual           int64 // average daily cost

	// These apply to the day that's currently being forecast.
	unplanned int64 // cost of runs that nobody has started yet
	cost      int64 // total expected cost
}

// Forecast returns the forecast for the whole cluster. The forecast is only shown to users, and never limits a run.
func (b *Books) Forecast(expenses []Expense) *Forecast {
	f := &Forecast{
		actual:    b,
		predicted: Read(b.state, b.at),
		rates:     map[totalsKey]int64{},
		usedUpAt:  map[budget]time.Time{},
	}
	f.findSpenders(expenses)

	// Predict the rest of today from the expenses alone.
	today := model.DayOf(b.at)
	f.spend(b.at, (today + 1).Start())

	// On each remaining day of the month, also expect runs that nobody has started yet.
	_, nextMonth := today.Month()
	for day := today + 1; day < nextMonth; day++ {
		f.addUnplanned(day)
		f.spend(day.Start(), (day + 1).Start())
	}
	return f
}

// costBetween returns the part of the expense that falls between two times.
func (e *Expense) costBetween(from, until time.Time) int64 {
	if e.From.After(from) {
		from = e.From
	}
	if !e.Until.IsZero() && e.Until.Before(until) {
		until = e.Until
	}
	return model.Cost(e.Rate, until.Sub(from).Milliseconds())
}

// costBetween returns what s is expected to spend during part of a day, ignoring budgets.
func (s *spender) costBetween(from, until time.Time) int64 {
	cost := scale(s.unplanned, until.Sub(from).Milliseconds(), msPerDay)
	for i := range s.expenses {
		cost = min(cost+s.expenses[i].costBetween(from, until), model.MaxMoney)
	}
	return cost
}

// scale returns amount × part / whole without overflowing. No argument can be negative, and part can't exceed whole.
func scale(amount, part, whole int64) int64 {
	if whole == 0 {
		return 0
	}
	hi, lo := bits.Mul64(uint64(amount), uint64(part)) // #nosec G115 -- not negative
	q, _ := bits.Div64(hi, lo, uint64(whole))          // #nosec G115 -- not negative
	return int64(q)                                    // #nosec G115 -- at most amount
}

// findSpenders sets f.spenders to the users who have expenses or recent costs, sorted by workspace. It also fills in
// f.rates.
func (f *Forecast) findSpenders(expenses []Expense) {
	known := map[[2]string]*spender{}
	spenderOf := func(workspace, user string) *spender {
		key := [2]string{workspace, user}
		if known[key] == nil {
			known[key] = &spender{workspace: workspace, user: user}
			f.spenders = append(f.spenders, known[key])
		}
		return known[key]
	}

	// Assign each expense to its user, and add up the current rates.
	for _, e := range expenses {
		s := spenderOf(e.Workspace, e.User)
		s.expenses = append(s.expenses, e)
		if e.IsCharging {
			f.rates[totalsKey{level: ClusterLevel}] += e.Rate
			f.rates[totalsKey{level: WorkspaceLevel, workspace: e.Workspace}] += e.Rate
			f.rates[totalsKey{level: UserLevel, workspace: e.Workspace, user: e.User}] += e.Rate
		}
	}

	// Work out each user's usual daily cost, except in workspaces that can't start runs.
	state := f.actual.state
	today := model.DayOf(f.actual.at)
	for account := range Accounts.Scan(state, "id") {
		w := state.Workspace(account.Workspace)
		oldest := memdb.First(Totals.Scan(state, "id", string(WorkspaceLevel), account.Workspace))
		if oldest == nil || w == nil {
			continue
		}
		if w.IsArchived() || !w.DeletedAt.IsZero() || w.KillSwitch || state.Cluster().KillSwitch {
			continue
		}

		// Average over the last usualDays, or over fewer days if the workspace's history is shorter.
		since := max(oldest.Day, today-usualDays)
		for day := since; day < today; day++ {
			for totals := range usersWithMoney(state, w.ID, day) {
				spenderOf(w.ID, totals.User).usual += totals.Spent / int64(today-since)
			}
		}
	}

	slices.SortStableFunc(f.spenders, func(x, y *spender) int { return cmp.Compare(x.workspace, y.workspace) })
}

// addUnplanned tops up each workspace's cost for day to its usual amount. The difference is divided among the users
// whose expenses are below their own usual cost.
//
// For example, Ann and Bob each usually spend $10 a day, and have expenses of $4 and $12. Their workspace is $4 short
// of its usual $20, so Ann's unplanned cost is $4, and Bob's is 0.
func (f *Forecast) addUnplanned(day model.Day) {
	// A user's gap is how far their expenses fall below their usual cost, and is negative if they spend more than
	// usual. For each workspace, netGap adds up all the gaps, and positiveGaps adds up only the positive ones.
	netGap := map[string]int64{}
	positiveGaps := map[string]int64{}
	gaps := make([]int64, len(f.spenders))
	for i, s := range f.spenders {
		s.unplanned = 0 // so that costBetween counts only the expenses
		gaps[i] = s.usual - s.costBetween(day.Start(), (day+1).Start())
		netGap[s.workspace] += gaps[i]
		positiveGaps[s.workspace] += max(0, gaps[i])
	}

	// Divide each workspace's net gap in proportion to the positive gaps.
	for i, s := range f.spenders {
		s.unplanned = scale(max(0, gaps[i]), max(0, netGap[s.workspace]), positiveGaps[s.workspace])
	}
}

// spend adds the expected cost of a day, or of the rest of today, to the predicted totals, as far as the budgets allow.
func (f *Forecast) spend(from, until time.Time) {
	// Work out what each user would spend without budgets, and group the users by the budgets that they draw on.
	var budgets []budget
	spendersOf := map[budget][]*spender{}
	for _, s := range f.spenders {
		s.cost = s.costBetween(from, until)
		for _, l := range f.predicted.budgetScope(s.workspace, s.user).budgets {
			if spendersOf[l] == nil {
				budgets = append(budgets, l)
			}
			spendersOf[l] = append(spendersOf[l], s)
		}
	}

	// Apply the narrowest budgets first.
	for _, level := range []Level{UserLevel, WorkspaceLevel, ClusterLevel} {
		for _, l := range budgets {
			if l.level == level {
				f.limitCosts(l, spendersOf[l], from, until)
			}
		}
	}

	// Record the costs as spent. addMoney takes a meter only to learn who pays.
	for _, s := range f.spenders {
		generation := f.predicted.budgetScope(s.workspace, s.user).generation()
		payer := &Meter{Workspace: s.workspace, User: s.user}
		f.predicted.addMoney(payer, model.DayOf(from), generation, 0 /* reserved */, s.cost)
	}
}

// limitCosts scales the spenders' costs down to what's left of the budget, and records when the budget runs out.
func (f *Forecast) limitCosts(l budget, spenders []*spender, from, until time.Time) {
	spent, _ := l.used(f.predicted, model.DayOf(from))
	left := max(0, l.limit-spent)

	var wanted int64
	for _, s := range spenders {
		wanted = min(wanted+s.cost, model.MaxMoney)
	}
	if wanted <= left {
		return
	}

	// Record the first time that the budget runs out. For a daily budget, only today is of interest.
	_, recorded := f.usedUpAt[l]
	isToday := from.Equal(f.actual.at) // every later day starts at midnight instead
	if !recorded && (l.period != daily || isToday) {
		f.usedUpAt[l] = timeToSpend(left, spenders, from, until)
	}

	for _, s := range spenders {
		s.cost = scale(s.cost, left, wanted)
	}
}

// timeToSpend returns the time between from and until, to the minute, by which the spenders will have spent amount.
func timeToSpend(amount int64, spenders []*spender, from, until time.Time) time.Time {
	totalMinutes := int(until.Sub(from) / time.Minute)
	minutes := sort.Search(totalMinutes, func(minutes int) bool {
		at := from.Add(time.Duration(minutes) * time.Minute)
		var cost int64
		for _, s := range spenders {
			cost += min(s.cost, s.costBetween(from, at))
		}
		return cost >= amount
	})
	return from.Add(time.Duration(minutes) * time.Minute)
}

// Spending returns the actual and predicted spending of the given workspaces, along with their budgets. user is the
// viewer, and determines which per-user budgets are included.
func (f *Forecast) Spending(workspaces []*model.Workspace, user string) *model.Spending {
	out := &model.Spending{
		At:      f.actual.at,
		Day:     f.sumPeriod(workspaces, daily),
		Month:   f.sumPeriod(workspaces, monthly),
		Budgets: []model.BudgetForecast{},
	}
	for _, w := range workspaces {
		out.Rate += f.rates[totalsKey{level: WorkspaceLevel, workspace: w.ID}]
	}

	// add lists the budget of kind k, if it has a limit. holder is the user for a per-user budget, and otherwise empty.
	add := func(k *budgetKind, w *model.Workspace, holder string) {
		l, ok := k.budgetOf(f.actual.state, w, holder)
		if !ok {
			return
		}

		// Another user's budget is shown only if it's going to run out.
		otherUser := l.user != "" && l.user != user
		if otherUser && f.usedUpAt[l].IsZero() {
			return
		}

		forecast, _ := l.used(f.predicted, model.DayOf(f.actual.at))
		out.Budgets = append(out.Budgets, model.BudgetForecast{
			BudgetUsage: l.usage(f.actual, true /* hasLimit */),
			Workspace:   l.workspace,
			Rate:        f.rates[totalsKey{level: l.level, workspace: l.workspace, user: l.user}],
			Forecast:    forecast,
			UsedUpAt:    f.usedUpAt[l],
		})
	}

	for _, k := range budgetKinds {
		if k.level == ClusterLevel {
			if len(workspaces) > 0 {
				add(k, nil /* workspace */, "" /* holder */)
			}
			continue
		}

		for _, w := range workspaces {
			if w.IsArchived() || !w.DeletedAt.IsZero() {
				continue
			}

			// For a per-user budget, consider the viewer and everyone who has used it today. For any other budget,
			// holders is a single empty name.
			holders := f.actual.usersOf(k, w.ID)
			if k.level == UserLevel && !slices.Contains(holders, user) {
				holders = append(holders, user)
			}
			for _, holder := range holders {
				add(k, w, holder)
			}
		}
	}
	return out
}

// sumPeriod returns the workspaces' combined spending, forecast and limit for the current day or month.
func (f *Forecast) sumPeriod(workspaces []*model.Workspace, p period) model.SpendingPeriod {
	today := model.DayOf(f.actual.at)
	first, next := p.bounds(today)
	sum := model.SpendingPeriod{From: first.Start(), Until: next.Start()}

	var spendingWorkspaces []*model.Workspace // those that are expected to spend anything this month
	for _, w := range workspaces {
		key := totalsKey{level: WorkspaceLevel, workspace: w.ID, day: today}
		sum.Spent += f.actual.sumTotals(key, p).Spent
		sum.Forecast += f.predicted.sumTotals(key, p).Spent
		if f.predicted.sumTotals(key, monthly).Spent > 0 {
			spendingWorkspaces = append(spendingWorkspaces, w)
		}
	}

	// The limit comes from the workspaces that spend, or from all of them if none does.
	limitSources := spendingWorkspaces
	if len(limitSources) == 0 {
		limitSources = workspaces
	}
	if len(limitSources) == 0 {
		return sum
	}

	// Report the lowest limit that applies to those workspaces together. sum.Limit starts as nil, which is unlimited.
	for _, k := range budgetKinds {
		if k.period != p || k.level == UserLevel {
			continue
		}
		limit, usedUpAt := f.jointLimit(k, limitSources)
		if limit != nil && model.IsAbove(sum.Limit, limit) {
			sum.Limit = limit
			sum.UsedUpAt = usedUpAt
		}
	}
	return sum
}

// jointLimit returns the workspaces' combined limit for one kind of budget, and the time by which all of that money
// will be used up. The time is zero if some money will remain.
//
// The limit is nil if one of the workspaces has no such budget, or if k is a cluster budget that other workspaces draw
// on too.
func (f *Forecast) jointLimit(k *budgetKind, workspaces []*model.Workspace) (limit *int64, usedUpAt time.Time) {
	var sum int64
	someRemains := false
	for _, w := range workspaces {
		l, ok := k.budgetOf(f.actual.state, w, "")
		if !ok {
			return nil, time.Time{}
		}

		if k.level == ClusterLevel {
			sum = l.limit // they all share the same budget
		} else {
			sum = min(sum+l.limit, model.MaxMoney)
		}

		at := f.usedUpAt[l]
		if at.IsZero() {
			someRemains = true
		} else if at.After(usedUpAt) {
			usedUpAt = at
		}
	}

	if k.level == ClusterLevel && f.hasSpendingOutside(workspaces) {
		return nil, time.Time{}
	}
	if someRemains {
		return &sum, time.Time{}
	}
	return &sum, usedUpAt
}

// hasSpendingOutside reports whether this month's forecast includes spending by any workspace besides the given ones.
func (f *Forecast) hasSpendingOutside(workspaces []*model.Workspace) bool {
	today := model.DayOf(f.actual.at)
	var inside int64
	for _, w := range workspaces {
		inside += f.predicted.sumTotals(totalsKey{level: WorkspaceLevel, workspace: w.ID, day: today}, monthly).Spent
	}
	cluster := f.predicted.sumTotals(totalsKey{level: ClusterLevel, day: today}, monthly)
	return inside < cluster.Spent
}
