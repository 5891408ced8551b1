package metrics

import (
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"berth/model"
	"berth/state"
	"berth/state/billing"
)

// Metrics report money as floating-point USD. All other packages use integer micro-USD.
var (
	budgetLimit = gauge("budget_limit_usd",
		"Budget limit in USD, if one is set. Leader only.", "workspace", "budget")
	budgetSpent = gauge("budget_spent_usd",
		"Amount of the budget spent, in USD. Leader only.", "workspace", "budget")
	budgetReserved = gauge("budget_reserved_usd",
		"Amount of the budget reserved for active runs but not yet spent, in USD. Leader only.", "workspace", "budget")
	budgetExhaustedUsers = gauge("budget_exhausted_users",
		"Number of users who have exhausted their daily budget. Absent if the workspace has no per-user budget. Leader only.",
		"workspace")
	workspaceSpent = counter("workspace_spent_usd_total",
		"Total amount the workspace has spent in USD, updated every minute. Leader only.", "workspace")
	workspaceCostRate = gauge("workspace_cost_rate_usd_per_hour",
		"Current hourly cost of the workspace's runs in USD. Excludes LLM and tool calls reported by apps outside the "+
			"cluster. Absent until the workspace's first charge or lease. Leader only.", "workspace")
	workspaceReserved = gauge("workspace_reserved_usd",
		"Amount reserved for the workspace's active runs but not yet spent, in USD. Absent until the workspace's first "+
			"charge or lease. Leader only.", "workspace")
	workspaceIdleGPUs = counter("workspace_idle_gpu_seconds_total",
		"Total idle GPU time billed to the workspace. Leader only.", "workspace")
	workspaceIdleSpent = counter("workspace_idle_usd_total",
		"Total amount spent on idle GPUs, in USD. Leader only.", "workspace")
	workspaceMonthlyRuns = gauge("workspace_monthly_runs",
		"Number of runs counted toward the workspace's monthly run limit. Absent if zero. Leader only.", "workspace")
	admissionDenials = counter("admission_denials_total",
		"Total number of times a limit prevented or delayed the start of a run. The code label identifies the limit. Leader only.",
		"workspace", "code")
	workspaceCreated = gauge("workspace_created_timestamp_seconds",
		"Unix time when the workspace was created, which is when its counters were 0. Leader only.", "workspace")
	killSwitch = gauge("kill_switch",
		"Whether the kill switch, which stops all runs in a workspace or the cluster, is on. Absent for workspaces "+
			"where it's off. Leader only.", "scope", "workspace")
)

const microUSD = 1e6

func usd(micro int64) float64 { return float64(micro) / microUSD }

// sendBudgets sends the budget, cost and kill switch gauges for the cluster and for each workspace.
func sendBudgets(ch chan<- prometheus.Metric, view state.View, costs state.Costs, now time.Time) {
	// An empty workspace ID stands for the whole cluster, both in labels and in costs.Gauges.
	const wholeCluster = ""
	killSwitch.send(ch, boolValue(view.Cluster().KillSwitch), "cluster", wholeCluster)
	for _, budget := range costs.Gauges(wholeCluster) {
		sendBudget(ch, wholeCluster, &budget)
	}

	for w := range view.Workspaces("") {
		sendWorkspaceCosts(ch, w, costs, costRate(view, w.ID, now))
	}
}

// costRate returns the current cost of a workspace's runs in micro-USD per hour. Prometheus can't derive this rate from
// the amount spent: runs are charged once a minute, so a short window contains either no charge or a full minute's.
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

// sendStoredCounters sends every workspace's counters, which are stored in the cluster state. It sends nothing while
// the Raft log is being replayed, because Prometheus would mistake an old, lower count for a counter reset.
func (m *Metrics) sendStoredCounters(ch chan<- prometheus.Metric, view state.View, costs state.Costs) {
	if !m.isReady() {
		return
	}
	for w := range view.Workspaces("") {
		sendWorkspaceCounters(ch, w, costs)
	}
}

// sendWorkspaceCounters sends one workspace's counters, including those that are still 0.
func sendWorkspaceCounters(ch chan<- prometheus.Metric, w *model.Workspace, costs state.Costs) {
	workspaceCreated.send(ch, unixSeconds(w.CreatedAt), w.ID)

	account := costs.Account(w.ID)
	workspaceSpent.send(ch, usd(account.Spent), w.ID)
	workspaceIdleGPUs.send(ch, float64(account.IdleGPUMS)/1000, w.ID)
	workspaceIdleSpent.send(ch, usd(account.IdleSpent), w.ID)

	// A deleted workspace can't request runs, so omit its denial counters that are still 0. They would only bloat the
	// scrape.
	deleted := !w.DeletedAt.IsZero()
	const allDays = 0
	denials := costs.Denials(w.ID, allDays)
	for _, code := range model.AdmissionCodes {
		if denials[code] > 0 || !deleted {
			admissionDenials.send(ch, float64(denials[code]), w.ID, string(code))
		}
	}
}

// sendWorkspaceCosts sends one workspace's gauges. Unlike its counters, they're omitted when they don't apply. rate is
// the workspace's costRate.
func sendWorkspaceCosts(ch chan<- prometheus.Metric, w *model.Workspace, costs state.Costs, rate int64) {
	account := costs.Account(w.ID)
	if account.Spent != 0 || account.Reserved != 0 {
		workspaceCostRate.send(ch, usd(rate), w.ID)
		workspaceReserved.send(ch, usd(account.Reserved), w.ID)
	}

	if runs := costs.MonthlyRuns(w.ID); runs != 0 {
		workspaceMonthlyRuns.send(ch, float64(runs), w.ID)
	}

	for _, budget := range costs.Gauges(w.ID) {
		sendBudget(ch, w.ID, &budget)
	}

	if limit := w.Limits.UserDailyBudget; limit != nil {
		budgetExhaustedUsers.send(ch, float64(costs.ExhaustedUsers(w.ID, *limit)), w.ID)
	}
	if w.KillSwitch {
		killSwitch.send(ch, 1, "workspace", w.ID)
	}
}
