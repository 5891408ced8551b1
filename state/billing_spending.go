package state

import (
	"time"

	"berth/model"
	"berth/state/billing"
)

// WithSpending returns a copy of a workspace for the API, with two computed fields filled in: how much of the spending
// limit is used, and how many of the guaranteed GPUs are in use.
func (m Costs) WithSpending(w *model.Workspace) *model.Workspace {
	n := *w
	n.GuaranteeUsage = GuaranteeUsageOf(m, w)
	if limit := w.Limits.SpendingLimit; limit != nil {
		a := m.Account(w.ID)
		n.Limits.Spending = &model.SpendingLimit{
			Amount:     *limit,
			Generation: w.Generation,
			Accrued:    a.GenerationSpent,
			Reserved:   a.GenerationReserved,
		}
	}
	return &n
}

// Spending returns the costs and the forecast for the given workspaces, as user sees them. queue must list the queued
// runs of all workspaces.
func (m Costs) Spending(workspaces []*model.Workspace, user string, queue []*model.QueueEntry) *model.Spending {
	// Active runs cost money from now on. Each has a meter, which tracks the time that it has been charged for.
	var expenses []billing.Expense
	for meter := range billing.Meters.All(m) {
		run := m.Run(meter.Run)
		if run.Rate > 0 && m.UnchargedGPU(run) == nil {
			_, rate := m.estimateLifetime(meter, m.at)
			e := m.expenseOf(run, run.Rate, m.at)
			e.IsCharging = rate > 0
			expenses = append(expenses, e)
		}
	}

	// Queued runs cost money from their expected start.
	for _, e := range queue {
		if run := m.Run(e.Run); run != nil && !e.StartsAt.IsZero() {
			quote := quoteFor(m, &run.Resources, &Suggestion{Node: e.Node, Devices: e.Devices})
			expenses = append(expenses, m.expenseOf(run, quote.Rate, e.StartsAt))
		}
	}
	return m.Forecast(expenses).Spending(workspaces, user)
}

// expenseOf returns what a run will cost between from and its earliest known end. A run that hasn't started yet is
// assumed to start at from.
func (m Costs) expenseOf(run *model.Run, rate int64, from time.Time) billing.Expense {
	n := *run
	if n.Times.Running.IsZero() {
		n.Times = model.RunTimes{Running: from}
		n.ExpiresAt = time.Time{}
	}
	n.Warnings = n.Warnings.Without(model.ReasonAnyBudget) // the forecast works out for itself when a budget runs out

	e := billing.Expense{Workspace: run.Workspace, User: run.User, Rate: rate, From: from, Until: from}
	if inst := m.Instance(run.Instance); inst != nil && run.Desired == model.RunDesiredRunning {
		e.Until, _ = inst.EarliestEnd(&n)
	}
	return e
}
