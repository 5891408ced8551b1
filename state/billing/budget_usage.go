package billing

import (
	"iter"

	"berth/model"
	"berth/state/memdb"
)

// Gauge is a budget's limit and current use, in micro-USD.
type Gauge struct {
	Budget                 string // the kind of budget, as named in model.BudgetUsage
	Limit, Spent, Reserved int64
}

// Gauges returns a workspace's budgets, leaving out the per-user ones. If workspace is empty, it returns the cluster's.
func (b *Books) Gauges(workspace string) (all []Gauge) {
	w := b.state.Workspace(workspace)
	level := WorkspaceLevel
	if workspace == "" {
		level = ClusterLevel
	}

	for _, k := range budgetKinds {
		if k.level != level {
			continue
		}
		if l, isSet := k.budgetOf(b.state, w, ""); isSet {
			all = append(all, l.gauge(b))
		}
	}
	return all
}

func (l *budget) gauge(b *Books) Gauge {
	g := Gauge{Budget: l.kind, Limit: l.limit}
	g.Spent, g.Reserved = l.used(b, model.DayOf(b.at))
	return g
}

// BudgetUsages returns the usage of each budget that applies in w, including the daily budget of each user who has
// spent or reserved money today. Daily budgets and the spending limit are listed even if they have no limit.
func (b *Books) BudgetUsages(w *model.Workspace) (all []model.BudgetUsage) {
	for _, k := range budgetKinds {
		for _, user := range b.usersOf(k, w.ID) {
			if l, isSet := k.budgetOf(b.state, w, user); isSet || k.period != monthly {
				all = append(all, l.usage(b, isSet))
			}
		}
	}
	return all
}

// usersOf returns the users who have spent or reserved money today, if k is a per-user budget. For any other kind, it
// returns a single empty name, so that the caller's loop runs once.
func (b *Books) usersOf(k *budgetKind, workspace string) (users []string) {
	if k.level != UserLevel {
		return []string{""}
	}
	for s := range usersWithMoney(b.state, workspace, model.DayOf(b.at)) {
		users = append(users, s.User)
	}
	return users
}

func (l *budget) usage(b *Books, isSet bool) model.BudgetUsage {
	u := model.BudgetUsage{Budget: l.kind, User: l.user}
	day := model.DayOf(b.at)
	u.Spent, u.Reserved = l.used(b, day)
	switch first, next := l.period.around(day); {
	case l.period != forever:
		u.Day, u.ResetsAt = first, next.Start()
	case isSet:
		// The spending limit. Each limit that is set where none was is a new generation, and counts from 0.
		u.Generation = b.state.Workspace(l.workspace).Generation
	default:
		// Without a spending limit, show the all-time totals.
		a := b.openAccount(l.workspace)
		u.Spent = a.Spent
		u.Reserved = a.Reserved
	}

	if isSet {
		// Committed money is kept for running jobs, so that they can finish.
		u.Reserved += l.committedSum(b, day).Amount
		u.Limit = new(l.limit)
		u.Left = new(max(0, l.limit-u.Spent-u.Reserved))
	}
	return u
}

// ExhaustedUsers returns how many users in the workspace have spent or reserved at least limit today.
func (b *Books) ExhaustedUsers(workspace string, limit int64) int {
	return memdb.Count(usersWithMoney(b.state, workspace, model.DayOf(b.at)), func(s *DailyTotals) bool { return s.Spent+s.Reserved >= limit })
}

// usersWithMoney returns the totals for day of every user in the workspace who has any. It seeks from one user to the
// next instead of scanning, because each user gains a row every day.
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
