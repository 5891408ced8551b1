package billing

import (
	"iter"
	"time"

	"berth/model"
	"berth/state/memdb"
)

// Gauge is a budget with the money that counts for it, in micro-USD.
type Gauge struct {
	Budget                 string // kind, as in model.BudgetUsage
	Limit, Spent, Reserved int64
}

// Gauges returns the workspace's own budgets: the daily budget and the spending limit.
func (b *Books) Gauges(workspace string) (all []Gauge) {
	for _, l := range b.budgetScope(workspace, "").budgets {
		if l.kind == WorkspaceDaily || l.kind == SpendingLimit {
			all = append(all, l.gauge(b))
		}
	}
	return all
}

// ClusterGauge returns the cluster's daily budget, nil without one.
func (b *Books) ClusterGauge() *Gauge {
	limit := b.state.Cluster().Limits.DailyBudget
	if limit == nil {
		return nil
	}
	l := budget{kind: ClusterDaily, limit: *limit, level: ClusterLevel}
	return new(l.gauge(b))
}

func (l *budget) gauge(b *Books) Gauge {
	g := Gauge{Budget: l.kind, Limit: l.limit}
	g.Spent, g.Reserved = l.used(b, model.DayOf(b.at))
	return g
}

// BudgetUsages returns what is used of the workspace's daily budget, of the daily budget of
// each user with money on this day, of the spending limit, and of the cluster's daily budget,
// also where no limit is set.
func (b *Books) BudgetUsages(w *model.Workspace) []model.BudgetUsage {
	day := model.DayOf(b.at)
	daily := func(kind string, level Level, workspace, user string, limit *int64) model.BudgetUsage {
		s := b.openTotals(level, workspace, user, day)
		return model.BudgetUsage{Budget: kind, User: user, Day: day, Limit: limit, Spent: s.Spent, Reserved: s.Reserved,
			Left: remaining(limit, s.Spent+s.Reserved), ResetsAt: (day + 1).Start()}
	}
	all := []model.BudgetUsage{daily(WorkspaceDaily, WorkspaceLevel, w.ID, "", w.Limits.DailyBudget)}
	for s := range usersWithMoney(b.state, w.ID, day) {
		all = append(all, daily(UserDaily, UserLevel, w.ID, s.User, w.Limits.UserDailyBudget))
	}
	a := b.openAccount(w.ID)
	lifetime := model.BudgetUsage{Budget: SpendingLimit, Spent: a.Spent, Reserved: a.Reserved}
	if limit := w.Limits.SpendingLimit; limit != nil {
		lifetime = model.BudgetUsage{Budget: SpendingLimit, Spent: a.GenerationSpent, Reserved: a.GenerationReserved,
			Generation: w.Generation, Limit: limit, Left: remaining(limit, a.GenerationSpent+a.GenerationReserved)}
	}
	return append(all, lifetime, daily(ClusterDaily, ClusterLevel, "", "", b.state.Cluster().Limits.DailyBudget))
}

func remaining(limit *int64, used int64) *int64 {
	if limit == nil {
		return nil
	}
	return new(max(0, *limit-used))
}

// ExhaustedUsers counts the users who have used up a daily budget of some amount.
func (b *Books) ExhaustedUsers(workspace string, limit int64) int {
	return memdb.Count(usersWithMoney(b.state, workspace, model.DayOf(b.at)), func(s *DailyTotals) bool { return s.Spent+s.Reserved >= limit })
}

// usersWithMoney returns the totals of a day of all users in a workspace. The search jumps from
// user to user, since the number of rows of each user grows by one every day.
func usersWithMoney(in memdb.Reader, workspace string, day model.Day) iter.Seq[*DailyTotals] {
	return func(yield func(*DailyTotals) bool) {
		for user := ""; ; {
			s := memdb.First(Totals.ScanFrom(in, "id", string(UserLevel), workspace, user, DayKey(day)))
			switch {
			case s == nil || s.Level != UserLevel || s.Workspace != workspace:
				return
			case s.User != user:
				user = s.User // the row may be of another day: look up the right one
			default:
				if s.Day == day && !yield(s) {
					return
				}
				user += "\x01" // sorts after all rows of this user
			}
		}
	}
}

const msPerHour = int64(time.Hour / time.Millisecond)

// idleUntil returns the idle time of an entry up to a lifetime, as if the GPUs were idle for the same part of
// each hour.
func idleUntil(e *model.LedgerEntry, lifetime int64) int64 {
	return e.Unused.IdleMS * (lifetime - e.ChargedThrough + e.MS) / e.MS
}

// hourlyUsage divides a ledger entry of a run into the hours in which the run used the charged time. All
// hours are on the day of the entry, and the sum of their costs is the cost of the entry. Entries for the
// steps of external runs have no times, so their cost belongs to the first hour of the day.
func hourlyUsage(e *model.LedgerEntry, run *model.Run) iter.Seq[*Usage] {
	if e.Model != "" {
		return func(yield func(*Usage) bool) {
			yield(&Usage{Workspace: e.Workspace, Day: e.Day, User: e.User, Project: e.Project, Spent: e.Amount,
				Model: e.Model, PromptTokens: e.PromptTokens, CompletionTokens: e.CompletionTokens, hour: time.UnixMilli(e.Day.StartMS()).UTC()})
		}
	}
	var gpuMilli int64
	for _, d := range run.Devices {
		gpuMilli += int64(d.Milli)
	}
	return func(yield func(*Usage) bool) {
		charged := e.ChargedThrough - e.MS // ms of the lifetime before this entry
		// offset is the time at which the lifetime begins, in ms since 1970. The recorded start of a run is the
		// time of a report of the node, a little later than the real start. So the computed time of the entry
		// can be outside of its day, and is moved into that day.
		offset := run.Times.Running.UnixMilli() + charged
		offset = max(e.Day.StartMS(), min(offset, (e.Day+1).StartMS()-e.MS)) - charged
		for left := e.Amount; charged < e.ChargedThrough; {
			hour := (offset + charged) / msPerHour
			end := min(e.ChargedThrough, (hour+1)*msPerHour-offset)
			cost := left
			if end < e.ChargedThrough {
				cost = min(left, model.Cost(e.Rate, end)-model.Cost(e.Rate, charged))
			}
			idleBefore, idle := idleUntil(e, charged), idleUntil(e, end)
			u := &Usage{Workspace: e.Workspace, Day: e.Day, User: e.User, Project: e.Project, GPUType: e.GPUType,
				Spent: cost, MS: end - charged, GPUMS: GPUTime(end-charged, gpuMilli), Runs: 1, hour: time.UnixMilli(hour * msPerHour).UTC(),
				IdleGPUMS: GPUTime(idle, gpuMilli) - GPUTime(idleBefore, gpuMilli), IdleSpent: model.Cost(e.Rate, idle) - model.Cost(e.Rate, idleBefore)}
			if !yield(u) {
				return
			}
			charged, left = end, left-cost
		}
	}
}
