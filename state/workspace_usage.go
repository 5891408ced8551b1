package state

import (
	"fmt"

	"berth/model"
	"berth/state/billing"
)

// WorkspaceUsage returns how much of each limit a workspace has used, or nil if the workspace doesn't exist.
func (m Costs) WorkspaceUsage(id string) *model.WorkspaceUsage {
	w := m.Workspace(id)
	if w == nil {
		return nil
	}

	account := m.Account(id)
	month := model.Month(m.at)
	u := &model.WorkspaceUsage{
		Workspace:   id,
		Slug:        w.Slug,
		At:          m.at,
		Spent:       account.Spent,
		Reserved:    account.Reserved,
		Concurrency: m.concurrencyUsage(w),
		DeniedToday: m.Denials(id, model.DayOf(m.at)),
		Budgets:     m.BudgetUsages(w),
		MonthlyRuns: model.MonthlyUsage{
			Month:    month,
			Limit:    monthlyLimit(w),
			ResetsAt: monthEnd(m.at),
			Runs:     m.MonthlyRuns(id),
		},
	}

	// Warn about budgets and limits that have less effect than the operator would expect.
	if m.HasBudget(id, "") && !billing.HasPrices(m) {
		u.Warnings = []string{fmt.Sprintf(
			"workspace %s has a budget but no prices are set, so only external runs count against it. "+
				"To set a price: berth admin price set gpu TYPE AMOUNT", w.Slug)}
	}
	u.Warnings = append(u.Warnings, m.LimitGaps(id)...)

	switch {
	case m.Cluster().KillSwitch:
		u.KillSwitch = "cluster"
	case w.KillSwitch:
		u.KillSwitch = "workspace"
	}
	return u
}

// concurrencyUsage returns w's limit on concurrent runs, along with the runs that count against it.
func (m Costs) concurrencyUsage(w *model.Workspace) model.ConcurrencyUsage {
	u := model.ConcurrencyUsage{
		Limit:   w.Limits.MaxConcurrentRuns,
		Waiting: int(runCountOf(m, w.ID, RunsWaiting)),
		Holders: []model.ConcurrencyHolder{},
	}

	for r := range m.ActiveRuns(w.ID) {
		h := model.ConcurrencyHolder{
			Run:      r.ID,
			Instance: r.Instance,
			User:     r.User,
			Kind:     r.Kind,
			Phase:    r.Phase,
			Node:     r.Node,
			Since:    r.Times.Assigned,
			Rate:     r.Rate,
		}
		if inst := m.Instance(r.Instance); inst != nil {
			h.Name = inst.Name
		}
		if r.Kind == model.KindExternal {
			h.Since = r.Times.Running // it runs outside the cluster, so it was never assigned to a node
		}

		// The lease is the run's prepaid time. Its end is only worth showing if the node will stop the run then.
		if meter := m.Meter(r.ID); meter != nil && meter.Lease.IsDeadline {
			h.PaidUntil = meter.Lease.PaidUntil
		}
		u.Holders = append(u.Holders, h)
	}

	u.Active = len(u.Holders)
	return u
}
