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
	// minLeaseLeft is how close to expiring an overdue lease must be to cause a warning. A lease is run time that has
	// been reserved from a budget in advance. It's overdue if it has missed a renewal.
	minLeaseLeft = 10 * time.Minute

	// maxDenials is how many starts can be denied without a warning, per workspace, day and error code.
	maxDenials = 30

	// nearlyAllPercent is the usage at which a budget or a node's storage counts as nearly exhausted.
	nearlyAllPercent = 90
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

	// checkSpending warns about each nearly exhausted budget of a workspace, or of the cluster if workspace is empty.
	// owner names that workspace or the cluster in the message, and about supplies the warning's other fields.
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
