package health

import (
	"maps"
	"slices"
	"time"

	"berth/api"
	"berth/internal/message"
	"berth/internal/words"
	"berth/model"
)

// These thresholds match the alerts in packaging/prometheus/alerts.yml.
const (
	minLeaseLeft     = 10 * time.Minute // a lease is run time that has been paid for in advance
	maxDenials       = 30               // per workspace, day and error code
	nearlyAllPercent = 90               // applies to budgets and to a node's storage
)

// checkBudgets warns about overdue lease renewals, nearly exhausted budgets, and workspaces with many denied starts.
func (f *findings) checkBudgets(v *api.View) {
	costs := v.CachedCosts()
	leases := costs.LeaseGauges()
	if leases.Overdue > 0 && leases.OverdueLeft < minLeaseLeft {
		f.add(aboutCluster(model.SeverityWarning, codeLeaseOverdue, "berth events"),
			message.New("couldn't reserve more budget for %s in time; the first will be stopped in %s",
				words.Count(leases.Overdue, "run"), words.Duration(max(leases.OverdueLeft, 0))).
				Advise("Check for an exhausted budget or an unreachable node"))
	}

	checkSpending := func(workspace, owner string, about model.StatusWarning) {
		for _, b := range costs.Gauges(workspace) {
			used := b.Spent + b.Reserved
			if b.Limit > 0 && used >= b.Limit/100*nearlyAllPercent {
				about.Reason = b.Budget
				f.add(about, message.New("%s has spent or reserved %s of its %s budget (%s)",
					owner, words.Money(used), words.Money(b.Limit), words.Reason(b.Budget)).
					Advise("Runs are stopped when the limit is reached"))
			}
		}
	}

	cluster := aboutCluster(model.SeverityWarning, "budget_nearly_used", "berth admin cluster get")
	checkSpending("", "the cluster", cluster)

	for w := range v.VisibleWorkspaces() {
		if w.IsArchived() {
			continue
		}

		about := model.StatusWarning{
			Severity: model.SeverityWarning,
			Code:     "budget_nearly_used",
			Kind:     "workspace",
			ID:       w.ID,
			Name:     w.Slug,
			More:     "berth workspace usage " + w.Slug,
		}
		checkSpending(w.ID, "workspace "+w.Slug, about)

		denials := costs.Denials(w.ID, model.DayOf(v.Now()))
		for _, code := range slices.Sorted(maps.Keys(denials)) {
			hasOwnWarning := code == model.CodeKillSwitch || code == model.CodeCostTooHigh
			if denials[code] > maxDenials && !hasOwnWarning {
				about.Severity = model.SeverityInfo
				about.Code = "starts_denied"
				about.Reason = string(code)
				f.add(about, message.New("%d start requests were denied or delayed in workspace %s today (%s)",
					denials[code], w.Slug, words.Reason(string(code))).
					Advise("To see the limit: `%s`", about.More))
			}
		}
	}
}
