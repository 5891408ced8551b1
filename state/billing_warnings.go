package state

import (
	"cmp"
	"math"
	"slices"
	"strings"
	"time"

	"berth/internal/message"
	"berth/internal/words"
	"berth/model"
	"berth/state/billing"
)

// A run needs a lease, which is run time whose cost is reserved in the budgets. If a budget can't pay for a renewal,
// the run stops when its lease expires. A shortfall (billing.Shortfall) predicts such a stop. Amounts are in micro-USD.

// BudgetWarning returns when a budget will stop an active run and what the caller can do about it, or nil if the
// budgets are sufficient. The time is only a forecast until a lease renewal has been denied.
func (m Costs) BudgetWarning(run *model.Run, by Caller) *model.Warning {
	short := m.ShortfallsOf(run.ID)
	denial := run.Warnings.Of(model.ReasonAnyBudget)
	switch {
	case len(short) == 0 && denial != nil:
		return new(*denial)
	case len(short) == 0:
		return nil
	}

	w := &model.Warning{
		Reason: string(short[0].Code),
		EndsAt: short[0].EndsAt,
		Text:   message.Plain(short[0].Title + " is projected to run out"),
		Fix:    m.adviseRaise(m.Workspace(run.Workspace), run.Rate, short, by),
	}
	if denial != nil {
		w.EndsAt = denial.EndsAt
		w.Message = short[0].Title + " is running out"
	}

	w.Message += describeGrace(run, stopGrace(run))
	return w
}

// adviseRaise returns a command line that raises the budgets that would stop a run, and whom to ask if the caller can't
// run it. shortfalls lists those budgets, earliest first, and rate is the run's hourly price.
func (m Costs) adviseRaise(w *model.Workspace, rate int64, short []billing.Shortfall, by Caller) model.Fix {
	const usd = 1_000_000
	var ofJob, ofWorkspace, ofCluster string
	needsClusterAdmin := false
	for _, s := range short {
		needed := max(s.Needed, s.Limit) + rate/60            // with a minute as a margin, for the shortest lease
		amount := min(needed/usd+1, model.MaxMoney/usd) * usd // the next whole dollar
		if s.Job != nil {
			ofJob = "berth set " + s.Job.Name + " --budget " + words.FlagMoney(amount)
			continue
		}
		if s.Kind == billing.SpendingLimit && s.EndsAt.Sub(short[0].EndsAt) > 24*time.Hour {
			continue
		}

		l := model.Limits[slices.IndexFunc(model.Limits, func(l *model.Limit) bool { return l.Flag == s.Flag })]

		// A ceiling is the highest value to which the owners of a workspace may set a limit.
		switch ceiling := *model.LimitIn(&w.Limits.Ceilings, l); {
		case by.isClusterAdmin():
		case s.Level == billing.ClusterLevel || l.IsForAdmins || ceiling != nil && *ceiling < min(amount, s.Limit+rate):
			needsClusterAdmin = true
		case ceiling != nil:
			amount = min(amount, *ceiling)
		}

		if flag := " --" + l.Flag + " " + words.FlagMoney(amount); s.Level == billing.ClusterLevel {
			ofCluster = "berth admin cluster set" + flag
		} else {
			ofWorkspace = cmp.Or(ofWorkspace, "berth workspace set "+w.Slug) + flag
		}
	}

	command := strings.Join(slices.DeleteFunc([]string{ofJob, ofWorkspace, ofCluster}, func(c string) bool { return c == "" }), " && ")
	switch {
	case needsClusterAdmin:
		return model.Fix{Command: command, Ask: "a cluster admin"}
	case command == ofJob || roleOf(m, by, w.ID).IsManager():
		return model.Fix{Command: command}
	}
	return model.Fix{Command: command, Ask: cmp.Or(m.nameManagers(w.ID), "a cluster admin")}
}

// nameManagers names a few of a workspace's owners and admins, such as "anna or bob".
func (m Costs) nameManagers(workspace string) string {
	var names []string
	for member := range m.Members(workspace) {
		if member.Role.IsManager() && len(names) < 3 {
			names = append(names, member.User)
		}
	}
	return strings.Join(names, " or ")
}

// warnOfBudgets warns a run's owner that a budget will stop the run. before and after are the run's meter around a
// lease renewal. The first warning comes model.BudgetWarningTime before the predicted stop. The second comes when a
// renewal is denied, and gives the exact time.
func (t runRules) warnOfBudgets(money Costs, before, after *billing.Meter) {
	switch after.DenialCode {
	case before.DenialCode: // still denied, or still paid
		t.moveWarning(after.Run, after.Lease.PaidUntil)
	case "":
		t.withdrawWarning(runs.Get(t, "id", after.Run), model.ReasonAnyBudget, "stop canceled: budget is available again")
	default: // a new denial
		n := *runs.Get(t, "id", after.Run)
		n.Warnings = n.Warnings.With(model.Warning{
			Reason: string(after.DenialCode),
			EndsAt: after.Lease.PaidUntil,
			Text:   message.Plain(after.DenialMessage),
		})
		n.IsBudgetEndAnnounced = true
		t.putWarned(&n, money.BudgetWarning(&n, callerOf(&n)))
	}

	if after.DenialCode != "" {
		return
	}

	left := time.Duration(math.MaxInt64) // no budget ends the run
	if all := money.ShortfallsOf(after.Run); len(all) > 0 {
		left = all[0].EndsAt.Sub(t.at)
	}

	switch n := *runs.Get(t, "id", after.Run); {
	case !n.IsBudgetEndAnnounced && left <= model.BudgetWarningTime:
		n.IsBudgetEndAnnounced = true
		t.putWarned(&n, money.BudgetWarning(&n, callerOf(&n)))
	case n.IsBudgetEndAnnounced && left > 2*model.BudgetWarningTime: // a forecast that moves a little causes no second event
		n.IsBudgetEndAnnounced = false
		t.put(&n)
	}
}

// callerOf returns a run's user as a Caller, who has the rights of their workspace membership.
func callerOf(run *model.Run) Caller { return Caller{Principal: run.User, Role: model.RoleMember} }

// moveWarning postpones the stop time in a run's budget warning to end. It does nothing if there is no such warning.
func (t runRules) moveWarning(run string, end time.Time) {
	old := runs.Get(t, "id", run)
	if w := old.Warnings.Of(model.ReasonAnyBudget); w != nil && end.After(w.EndsAt) {
		n := *old
		n.Warnings = n.Warnings.With(model.Warning{Reason: w.Reason, Text: w.Text, EndsAt: end})
		t.put(&n)
	}
}
