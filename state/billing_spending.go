package state

import (
	"time"

	"berth/model"
	"berth/state/billing"
)

// WithSpending returns a workspace as the API shows it: with the money that counts for the spending limit, and with the
// use of the GPUs that are guaranteed to the workspace.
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

// Spending returns the costs of some workspaces with their forecast, as a user sees them. queue has the waiting runs of
// all workspaces.
func (m Costs) Spending(workspaces []*model.Workspace, user string, queue []*model.QueueEntry) *model.Spending {
	var expenses []billing.Expense
	for meter := range billing.Meters.All(m) {
		if run := m.Run(meter.Run); run.Rate > 0 && m.UnchargedGPU(run) == nil {
			_, rate := m.estimateLifetime(meter, m.at)
			e := m.expenseOf(run, run.Rate, m.at)
			e.IsCharging = rate > 0
			expenses = append(expenses, e)
		}
	}

	for _, e := range queue {
		if run := m.Run(e.Run); run != nil && !e.StartsAt.IsZero() {
			quote := quoteFor(m, &run.Resources, &Suggestion{Node: e.Node, Devices: e.Devices})
			expenses = append(expenses, m.expenseOf(run, quote.Rate, e.StartsAt))
		}
	}
	return m.Forecast(expenses).Spending(workspaces, user)
}

// expenseOf returns what a run will cost from a time on, until its earliest known end. A run without a process starts at that time.
func (m Costs) expenseOf(run *model.Run, rate int64, from time.Time) billing.Expense {
	e := billing.Expense{Workspace: run.Workspace, User: run.User, Rate: rate, From: from, Until: from}
	n := *run
	if n.Times.Running.IsZero() {
		n.Times = model.RunTimes{Running: from}
		n.ExpiresAt = time.Time{}
	}
	n.Warnings = n.Warnings.Without(model.ReasonAnyBudget) // the forecast finds the end of a budget by itself
	if inst := m.Instance(run.Instance); inst != nil && run.Desired == model.RunDesiredRunning {
		e.Until, _ = inst.EarliestEnd(&n)
	}
	return e
}
