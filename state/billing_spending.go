package state

import (
	"time"

	"berth/model"
	"berth/state/billing"
)

// WithSpending returns a copy of a workspace for the API, with two computed fields filled in: how much of the spending
// limit is used, and how many of the guaranteed GPUs are in use.
func (m Costs) WithSpending(w *model.Workspace) *model.Workspace {
	shown := *w
	shown.GuaranteeUsage = GuaranteeUsageOf(m, w)
	if limit := w.Limits.SpendingLimit; limit != nil {
		account := m.Account(w.ID)
		shown.Limits.Spending = &model.SpendingLimit{
			Amount:     *limit,
			Generation: w.Generation,
			Accrued:    account.GenerationSpent,
			Reserved:   account.GenerationReserved,
		}
	}
	return &shown
}

// Spending returns the costs and the forecast for the given workspaces, as user sees them. queue must list the queued
// runs of all workspaces.
func (m Costs) Spending(workspaces []*model.Workspace, user string, queue []*model.QueueEntry) *model.Spending {
	// Active runs cost money from now on. Each has a meter, which tracks the time that it has been charged for. A run
	// with a broken GPU isn't charged (see UnchargedGPU), so it's left out.
	var expenses []billing.Expense
	for meter := range billing.Meters.All(m) {
		run := m.Run(meter.Run)
		if run.Rate > 0 && m.UnchargedGPU(run) == nil {
			_, chargedRate := m.estimateLifetime(meter, m.at)
			expense := m.expenseOf(run, run.Rate, m.at)
			expense.IsCharging = chargedRate > 0
			expenses = append(expenses, expense)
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
	projected := *run
	if projected.Times.Running.IsZero() {
		projected.Times = model.RunTimes{Running: from}
		projected.ExpiresAt = time.Time{}
	}

	// Ignore the stop time in a budget warning, because the forecast computes when the budgets run out.
	projected.Warnings = projected.Warnings.Without(model.ReasonAnyBudget)

	// For a run that's being stopped, Until stays at from, so no further cost is forecast.
	e := billing.Expense{Workspace: run.Workspace, User: run.User, Rate: rate, From: from, Until: from}
	if inst := m.Instance(run.Instance); inst != nil && run.Desired == model.RunDesiredRunning {
		e.Until, _ = inst.EarliestEnd(&projected)
	}
	return e
}
