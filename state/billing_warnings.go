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

// This file warns users before a budget stops their run.
//
// A run needs a lease, which is run time whose cost is reserved in the budgets. If a budget can't pay to renew the
// lease, the renewal is denied, and the run stops when the lease expires. A shortfall (billing.Shortfall) is a forecast
// of such a stop. Amounts are in micro-USD.

// BudgetWarning returns when a budget will stop an active run and what the caller can do about it, or nil if the
// budgets are sufficient. The time is only a forecast until a lease renewal has been denied.
func (m Costs) BudgetWarning(run *model.Run, by Caller) *model.Warning {
	shortfalls := m.ShortfallsOf(run.ID)
	denial := run.Warnings.Of(model.ReasonAnyBudget)
	if len(shortfalls) == 0 { // there is no forecast, but a renewal may have been denied already
		if denial == nil {
			return nil
		}
		return new(*denial)
	}

	// The first budget to run out stops the run. After a denied renewal, the stop time is exact instead of projected.
	earliest := shortfalls[0]
	w := &model.Warning{
		Reason: string(earliest.Code),
		EndsAt: earliest.EndsAt,
		Text:   message.Plain(earliest.Title + " is projected to run out"),
		Fix:    m.adviseRaise(m.Workspace(run.Workspace), run.Rate, shortfalls, by),
	}
	if denial != nil {
		w.EndsAt = denial.EndsAt
		w.Message = earliest.Title + " is running out"
	}

	w.Message += describeGrace(run, stopGrace(run))
	return w
}

// adviseRaise returns a command line that raises the budgets that would stop a run, and whom to ask if the caller can't
// run it. shortfalls lists those budgets, earliest first, and rate is the run's hourly price.
func (m Costs) adviseRaise(w *model.Workspace, rate int64, shortfalls []billing.Shortfall, by Caller) model.Fix {
	// A budget belongs to a job, a workspace or the cluster, and each of those has its own command.
	var jobCommand, workspaceCommand, clusterCommand string
	needsClusterAdmin := false

	for _, s := range shortfalls {
		amount := suggestedBudgetFor(s, rate)
		if s.Job != nil {
			jobCommand = "berth set " + s.Job.Name + " --budget " + words.FlagMoney(amount)
			continue
		}
		// Don't suggest raising a spending limit that runs out more than a day after the earliest budget does.
		if s.Kind == billing.SpendingLimit && s.EndsAt.Sub(shortfalls[0].EndsAt) > 24*time.Hour {
			continue
		}

		// Find the setting that holds this budget, and the ceiling up to which the workspace may raise it (nil if a
		// cluster admin hasn't set one).
		i := slices.IndexFunc(model.Limits, func(l *model.Limit) bool { return l.Flag == s.Flag })
		setting := model.Limits[i]
		ceiling := *model.LimitIn(&w.Limits.Ceilings, setting)

		if !by.isClusterAdmin() {
			adminsOnly := s.Level == billing.ClusterLevel || setting.IsForAdmins

			// A raise is only useful if it reaches the suggested amount or pays for one more hour of the run.
			leastUseful := min(amount, s.Limit+rate)
			ceilingTooLow := ceiling != nil && *ceiling < leastUseful
			if adminsOnly || ceilingTooLow {
				needsClusterAdmin = true
			} else if ceiling != nil {
				amount = min(amount, *ceiling)
			}
		}

		flag := " --" + setting.Flag + " " + words.FlagMoney(amount)
		if s.Level == billing.ClusterLevel {
			clusterCommand = "berth admin cluster set" + flag
			continue
		}
		if workspaceCommand == "" {
			workspaceCommand = "berth workspace set " + w.Slug
		}
		workspaceCommand += flag
	}

	commands := []string{jobCommand, workspaceCommand, clusterCommand}
	commands = slices.DeleteFunc(commands, func(c string) bool { return c == "" })
	command := strings.Join(commands, " && ")

	if needsClusterAdmin {
		return model.Fix{Command: command, Ask: "a cluster admin"}
	}
	onlyJobBudget := command == jobCommand
	if onlyJobBudget || roleOf(m, by, w.ID).IsManager() { // the caller can run the command
		return model.Fix{Command: command}
	}
	return model.Fix{Command: command, Ask: cmp.Or(m.nameManagers(w.ID), "a cluster admin")}
}

// suggestedBudgetFor returns the amount to raise a budget to, for a run whose hourly price is rate.
func suggestedBudgetFor(s billing.Shortfall, rate int64) int64 {
	const usd = 1_000_000

	// Add a minute's cost to cover the shortest lease, and round up to the next whole dollar.
	needed := max(s.Needed, s.Limit) + rate/60
	return min(needed/usd+1, model.MaxMoney/usd) * usd
}

// nameManagers names a few of a workspace's owners and admins, such as "anna or bob".
func (m Costs) nameManagers(workspace string) string {
	const maxNames = 3
	var names []string
	for member := range m.Members(workspace) {
		if member.Role.IsManager() && len(names) < maxNames {
			names = append(names, member.User)
		}
	}
	return strings.Join(names, " or ")
}

// warnOfBudgets updates a run's budget warning after an attempt to renew its lease. before and after are the run's
// billing meter before and after the attempt.
//
// The owner is warned twice: model.BudgetWarningTime ahead of the predicted stop, and again with the exact time when a
// renewal is denied.
func (t runRules) warnOfBudgets(costs Costs, before, after *billing.Meter) {
	run := runs.Get(t, "id", after.Run)
	denied := after.DenialCode != ""
	if after.DenialCode == before.DenialCode {
		// If the run is still denied, its stop time may have moved. Otherwise it has no warning to move.
		t.moveWarning(run, after.Lease.PaidUntil)
	} else if !denied {
		t.withdrawWarning(run, model.ReasonAnyBudget, "stop canceled: budget is available again")
	} else {
		// The denial is new, or has a new cause.
		warned := *run
		warned.Warnings = warned.Warnings.With(model.Warning{
			Reason: string(after.DenialCode),
			EndsAt: after.Lease.PaidUntil,
			Text:   message.Plain(after.DenialMessage),
		})
		warned.IsBudgetEndAnnounced = true
		t.putWarned(&warned, costs.BudgetWarning(&warned, callerOf(&warned)))
	}

	if !denied {
		t.warnOfBudgetForecast(costs, after.Run)
	}
}

// warnOfBudgetForecast gives the early warning, if a run whose lease was just renewed is predicted to run out of budget
// soon. Run.IsBudgetEndAnnounced keeps it from warning at every renewal.
func (t runRules) warnOfBudgetForecast(costs Costs, runID string) {
	left := time.Duration(math.MaxInt64) // unlimited, unless there is a shortfall
	if shortfalls := costs.ShortfallsOf(runID); len(shortfalls) > 0 {
		left = shortfalls[0].EndsAt.Sub(t.at)
	}

	updated := *runs.Get(t, "id", runID)
	switch {
	case !updated.IsBudgetEndAnnounced && left <= model.BudgetWarningTime:
		updated.IsBudgetEndAnnounced = true
		t.putWarned(&updated, costs.BudgetWarning(&updated, callerOf(&updated)))
	case updated.IsBudgetEndAnnounced && left > 2*model.BudgetWarningTime:
		// The stop is far off again, so allow a new warning. Requiring twice the warning time keeps small changes in
		// the forecast from causing repeated warnings.
		updated.IsBudgetEndAnnounced = false
		t.put(&updated)
	}
}

// callerOf returns a run's user as a Caller with no rights beyond those of their role in the workspace.
func callerOf(run *model.Run) Caller { return Caller{Principal: run.User, Role: model.RoleMember} }

// moveWarning postpones the stop time in a run's budget warning to end. It does nothing if there is no such warning.
func (t runRules) moveWarning(run *model.Run, end time.Time) {
	if w := run.Warnings.Of(model.ReasonAnyBudget); w != nil && end.After(w.EndsAt) {
		updated := *run
		updated.Warnings = updated.Warnings.With(model.Warning{Reason: w.Reason, Text: w.Text, EndsAt: end})
		t.put(&updated)
	}
}
