package metrics

import (
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"berth/model"
	"berth/state"
	"berth/state/billing"
)

// Metrics show money in USD, as floats. All other packages count micro-USD in integers.
var (
	budgetLimit          = gauge("budget_limit_usd", "Limit of the budget; absent without a budget; sent by the leader.", "workspace", "budget")
	budgetSpent          = gauge("budget_spent_usd", "Spent money of the budget; sent by the leader.", "workspace", "budget")
	budgetReserved       = gauge("budget_reserved_usd", "Money of the budget that is reserved for live runs; sent by the leader.", "workspace", "budget")
	budgetExhaustedUsers = gauge("budget_exhausted_users",
		"Users who have used up their daily budget; absent without such a budget; sent by the leader.", "workspace")
	workspaceSpent = counter("workspace_spent_usd_total",
		"All money that the workspace has ever spent; grows once a minute; absent before the first reservation; sent by the leader.", "workspace")
	workspaceCostRate = gauge("workspace_cost_rate_usd_per_hour",
		"What the workspace's runs cost now, without steps of external runs; absent before the first reservation; sent by the leader.", "workspace")
	workspaceReserved = gauge("workspace_reserved_usd",
		"Money that is reserved for the workspace's live runs; absent before the first reservation; sent by the leader.", "workspace")
	workspaceIdleGPUs = counter("workspace_idle_gpu_seconds_total",
		"GPU time in which runs of the workspace held idle GPUs, as far as the time is charged; "+
			"absent without such time; sent by the leader.", "workspace")
	workspaceIdleSpent = counter("workspace_idle_usd_total", "Part of the spent money for idle GPUs; absent without such time; sent by the leader.", "workspace")
	monthRuns          = gauge("runs_month", "Runs that count for the workspace's monthly limit; absent without such runs; sent by the leader.", "workspace")
	admissionDenials   = counter("admission_denials_total",
		"Starts that admission has refused or delayed, by the limit that was reached; sent by the leader.", "workspace", "code")
	killSwitch = gauge("kill_switch",
		"Whether the kill switch is on: 1 or 0; for a workspace absent while off; sent by the leader.", "scope", "workspace")
)

const microUSD = 1e6

func usd(micro int64) float64 { return float64(micro) / microUSD }

func sendBudgets(ch chan<- prometheus.Metric, view state.View, money state.Money, now time.Time) {
	killSwitch.send(ch, boolValue(view.Cluster().KillSwitch), "cluster", "")
	for _, b := range money.Gauges("") {
		sendBudget(ch, "", &b)
	}
	for w := range view.Workspaces("") {
		sendWorkspaceMoney(ch, w, money, costRate(view, w.ID, now))
	}
}

// costRate returns what the runs of a workspace cost now, in micro-USD an hour. Prometheus can't derive this rate from
// the spent money: runs are charged once a minute, so a short window has sometimes no charge, and sometimes a whole one.
func costRate(view state.View, workspace string, now time.Time) (sum int64) {
	for run := range view.ActiveRuns(workspace) {
		_, rate := view.UnchargedCost(run.ID, now)
		sum += rate
	}
	return sum
}

func sendBudget(ch chan<- prometheus.Metric, workspace string, b *billing.Gauge) {
	budgetLimit.send(ch, usd(b.Limit), workspace, b.Budget)
	budgetSpent.send(ch, usd(b.Spent), workspace, b.Budget)
	budgetReserved.send(ch, usd(b.Reserved), workspace, b.Budget)
}

func sendWorkspaceMoney(ch chan<- prometheus.Metric, w *model.Workspace, money state.Money, rate int64) {
	a := money.Account(w.ID)
	if a.Spent != 0 || a.Reserved != 0 { // the series starts at 0 when money is first reserved
		workspaceSpent.send(ch, usd(a.Spent), w.ID)
		workspaceCostRate.send(ch, usd(rate), w.ID)
		workspaceReserved.send(ch, usd(a.Reserved), w.ID)
	}
	if a.IdleGPUMS != 0 {
		workspaceIdleGPUs.send(ch, float64(a.IdleGPUMS)/1000, w.ID)
		workspaceIdleSpent.send(ch, usd(a.IdleSpent), w.ID)
	}
	if n := money.MonthlyRuns(w.ID); n != 0 {
		monthRuns.send(ch, float64(n), w.ID)
	}
	for _, b := range money.Gauges(w.ID) {
		sendBudget(ch, w.ID, &b)
	}
	if limit := w.Limits.UserDailyBudget; limit != nil {
		budgetExhaustedUsers.send(ch, float64(money.ExhaustedUsers(w.ID, *limit)), w.ID)
	}
	for denial, n := range money.Denials(w.ID, 0) {
		admissionDenials.send(ch, float64(n), w.ID, reasonCode(string(denial)))
	}
	if w.KillSwitch {
		killSwitch.send(ch, 1, "workspace", w.ID)
	}
}
