package billing

import (
	"iter"

	"berth/model"
	"berth/state/memdb"
)

// This file reports how much of each budget has been used. Money that's reserved has been set aside for an active run
// in advance, but not charged yet. A spending limit is a workspace budget that never resets.

// Gauge is a budget's limit and current use, in micro-USD.
type Gauge struct {
	Budget                 string // the kind of budget, as named in model.BudgetUsage
	Limit, Spent, Reserved int64
}

// Gauges returns a workspace's budgets, leaving out the per-user ones. If workspace is empty, it returns the cluster's.
func (b *Books) Gauges(workspace string) (gauges []Gauge) {
	w := b.state.Workspace(workspace)
	level := WorkspaceLevel
	if workspace == "" {
		level = ClusterLevel
	}

	for _, k := range budgetKinds {
		if k.level != level {
			continue
		}
		if l, ok := k.budgetOf(b.state, w, "" /* user */); ok {
			gauges = append(gauges, l.gauge(b))
		}
	}
	return gauges
}

func (l *budget) gauge(b *Books) Gauge {
	g := Gauge{Budget: l.kind, Limit: l.limit}
	g.Spent, g.Reserved = l.used(b, model.DayOf(b.at))
	return g
}

// BudgetUsages returns the usage of each budget that applies in w, including the daily budget of each user who has
// spent or reserved money today. Monthly budgets are listed only if they have a limit, and all others regardless.
func (b *Books) BudgetUsages(w *model.Workspace) (usages []model.BudgetUsage) {
	for _, k := range budgetKinds {
		for _, user := range b.usersOf(k, w.ID) {
			l, hasLimit := k.budgetOf(b.state, w, user)
			if hasLimit || k.period != monthly {
				usages = append(usages, l.usage(b, hasLimit))
			}
		}
	}
	return usages
}

// usersOf returns the users who have spent or reserved money today, if k is a per-user budget. For any other kind, it
// returns a single empty name, so that the caller's loop runs once.
func (b *Books) usersOf(k *budgetKind, workspace string) (users []string) {
	if k.level != UserLevel {
		return []string{""}
	}
	for totals := range usersWithMoney(b.state, workspace, model.DayOf(b.at)) {
		users = append(users, totals.User)
	}
	return users
}

// usage returns how much of the budget has been used in its current period. If hasLimit is false, l.limit is ignored.
func (l *budget) usage(b *Books, hasLimit bool) model.BudgetUsage {
	u := model.BudgetUsage{Budget: l.kind, User: l.user}
	day := model.DayOf(b.at)
	u.Spent, u.Reserved = l.used(b, day)

	if l.period != forever {
		// The budget resets, so show its current period.
		first, next := l.period.bounds(day)
		u.Day = first
		u.ResetsAt = next.Start()
	} else if hasLimit {
		// A spending limit only counts the money spent since it was set. Generation says which such count this is.
		u.Generation = b.state.Workspace(l.workspace).Generation
	} else {
		// No spending limit is set, so show the workspace's all-time totals instead.
		a := b.openAccount(l.workspace)
		u.Spent = a.Spent
		u.Reserved = a.Reserved
	}

	if hasLimit {
		// Money that's set aside so that running jobs can finish is shown as reserved.
		u.Reserved += l.committedSum(b, day).Amount
		u.Limit = new(l.limit)
		u.Left = new(max(0, l.limit-u.Spent-u.Reserved))
	}
	return u
}

// ExhaustedUsers returns how many users in the workspace have spent or reserved at least limit today.
func (b *Books) ExhaustedUsers(workspace string, limit int64) int {
	users := usersWithMoney(b.state, workspace, model.DayOf(b.at))
	return memdb.Count(users, func(t *DailyTotals) bool { return t.Spent+t.Reserved >= limit })
}

// usersWithMoney returns the given day's totals for each user in the workspace who has a row for that day. The table is
// sorted by user and then by day, and each user gains a row every day, so it seeks from user to user instead of
// scanning.
func usersWithMoney(in memdb.Reader, workspace string, day model.Day) iter.Seq[*DailyTotals] {
	return func(yield func(*DailyTotals) bool) {
		user := "" // sorts before every name
		for {
			// Seek to the first row at or after (user, day).
			totals := memdb.First(Totals.ScanFrom(in, "id", string(UserLevel), workspace, user, DayKey(day)))
			pastWorkspace := totals == nil || totals.Level != UserLevel || totals.Workspace != workspace
			if pastWorkspace {
				return
			}
			if totals.User != user {
				// The seek landed on the next user's oldest row. Seek again, to that user's row for day.
				user = totals.User
				continue
			}

			// This is the user's row for day or, if they have none, for a later day.
			if totals.Day == day && !yield(totals) {
				return
			}
			user += "\x01" // sorts just after this user's name, so the next seek skips the rest of their rows
		}
	}
}
