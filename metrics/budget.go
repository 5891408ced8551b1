package metrics

import (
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
		"All money that the workspace has ever spent; absent before the first reservation; sent by the leader.", "workspace")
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

func sendBudgets(ch chan<- prometheus.Metric, view state.View, money state.Money) {
	killSwitch.send(ch, boolValue(view.Cluster().KillSwitch), "cluster", "")
	for _, b := range money.Gauges("") {
		sendBudget(ch, "", &b)
	}
	for w := range view.Workspaces("") {
		sendWorkspaceMoney(ch, w, money)
	}
}

func sendBudget(ch chan<- prometheus.Metric, workspace string, b *billing.Gauge) {
	budgetLimit.send(ch, usd(b.Limit), workspace, b.Budget)
	budgetSpent.send(ch, usd(b.Spent), workspace, b.Budget)
	budgetReserved.send(ch, usd(b.Reserved), workspace, b.Budget)
}

func sendWorkspaceMoney(ch chan<- prometheus.Metric, w *model.Workspace, money state.Money) {
	a := money.Account(w.ID)
	if a.Spent != 0 || a.Reserved != 0 { // the series starts at 0 when money is first reserved
		workspaceSpent.send(ch, usd(a.Spent), w.ID)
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
