package metrics

import (
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"berth/gpu"
	"berth/model"
	"berth/state"
	"berth/state/fit"
)

var (
	nodeCount  = gauge("nodes", "Number of nodes by status. Leader only.", "status")
	nodeReady  = gauge("node_ready", "Whether the node is ready, even if cordoned. Leader only.", "node")
	nodeFenced = gauge("node_fenced",
		"1 if an admin has fenced the node and it hasn't rebooted since, otherwise absent. Leader only.", "node")
	nodeHardwarePending = gauge("node_hardware_pending_approval",
		"1 if the worker has new or changed hardware that an admin must approve with 'berth admin node accept', "+
			"otherwise absent. Leader only.", "node")
	nodeNotReadyInfo = gauge("node_not_ready_info",
		"Reason the node isn't ready. Absent for ready nodes. Leader only.", "node", "reason")
	nodeReachable = gauge("node_reachable",
		"Whether the leader is receiving heartbeats from the node. Leader only.", "node", "node_name")

	deviceCount        = gauge("devices", "Number of devices by type and state. Leader only.", "type", "state")
	devicesUnhealthy   = gauge("devices_unhealthy", "Number of unhealthy or missing devices. Leader only.", "type")
	devicesUnavailable = gauge("devices_unavailable",
		"Number of devices that can't take new runs, e.g. because they're unhealthy, drained, excluded in the config "+
			"or on a cordoned node. Leader only.", "type")
	devicesHeld = gauge("devices_allocated",
		"Number of devices allocated to runs, including GPU fractions. Leader only.", "type")

	runsByPhase = gauge("runs",
		"Number of runs by kind and phase, including finished runs that haven't been deleted. Leader only.",
		"kind", "phase")
	runsPendingByReason = gauge("runs_pending_reason", "Number of pending runs by reason. Leader only.", "reason")
	runsOldestPending   = gauge("runs_oldest_pending_timestamp_seconds",
		"Unix time when the oldest pending run was created, or 0 if none. Leader only.")

	workspaceInfo = gauge("workspace_info",
		"Workspace slug, with a constant value of 1. Leader only.", "workspace", "slug")
	workspaceActiveRuns = gauge("workspace_active_runs",
		"Number of runs counted toward the workspace's concurrency limit. Leader only.", "workspace")
	workspacePendingRuns = gauge("workspace_pending_runs",
		"Number of pending runs in the workspace. Leader only.", "workspace")
	workspaceMaxConcurrentRuns = gauge("workspace_max_concurrent_runs",
		"Maximum number of concurrent runs in the workspace. Leader only.", "workspace")
)

// phases and kinds list the label values of the run metrics, so that a count of 0 is exported too.
var phases = []model.Phase{
	model.PhasePending, model.PhaseAssigned, model.PhasePulling, model.PhaseStarting,
	model.PhaseRunning, model.PhaseStopping, model.PhaseSucceeded, model.PhaseFailed,
	model.PhaseStopped, model.PhaseLost,
}

var kinds = []model.RunKind{model.KindInteractive, model.KindJob, model.KindExternal}

// collectCluster sends the cluster-wide metrics. Only the leader sends them, because other servers may lag behind.
func (m *Metrics) collectCluster(ch chan<- prometheus.Metric) {
	if !m.isLeader() {
		return
	}

	view := m.View()
	accepting := sendNodes(ch, view)
	sendDevices(ch, view, accepting)
	sendDeviceStatuses(ch, view)
	sendRuns(ch, view)
	sendArrays(ch, view)
	sendServices(ch, view, time.Now())
	sendBackups(ch, view, time.Now())

	if view.Cluster() != nil {
		costs := view.Costs(time.Now())
		sendBudgets(ch, view, costs, time.Now())
		m.sendStoredCounters(ch, view, costs)
		sendLeases(ch, costs)
		sendHistory(ch, view, m.History())
	}
}

// sendNodes sends the metrics of all nodes. It returns whether each node accepts new runs, keyed by node ID.
func sendNodes(ch chan<- prometheus.Metric, view state.View) map[string]bool {
	accepting := map[string]bool{}
	countByStatus := map[string]int{"ready": 0, "not_ready": 0, "unreachable": 0}
	for n := range view.Nodes() {
		switch {
		case !n.Reachable:
			countByStatus["unreachable"]++
		case !n.Ready:
			countByStatus["not_ready"]++
		default:
			countByStatus["ready"]++
		}

		nodeReady.send(ch, boolValue(n.Ready), n.ID)
		if !n.Ready {
			nodeNotReadyInfo.send(ch, 1, n.ID, reasonCode(n.Reason))
		}

		nodeReachable.send(ch, boolValue(n.Reachable), n.ID, n.Name)
		if !n.FencedAt.IsZero() {
			nodeFenced.send(ch, 1, n.ID)
		}
		if n.HasWaitingHardware() {
			nodeHardwarePending.send(ch, 1, n.ID)
		}

		// NodeStatus returns a bitmask of the problems that keep new runs off the node.
		accepting[n.ID] = fit.NodeStatus(n) == 0
	}

	for status, count := range countByStatus {
		nodeCount.send(ch, float64(count), status)
	}
	return accepting
}

// deviceTotals holds the totals for all devices of one type.
type deviceTotals struct {
	byState     map[gpu.State]int
	unhealthy   int
	unavailable int // devices that can't take new runs, for any reason
	heldMilli   int // amount allocated to runs, in thousandths of a device
}

// sendDevices sends the cluster's device totals by type. accepting is the result of sendNodes.
func sendDevices(ch chan<- prometheus.Metric, view state.View, accepting map[string]bool) {
	totals := map[string]*deviceTotals{}
	for d := range view.Devices() {
		total := totals[d.Type]
		if total == nil {
			total = &deviceTotals{byState: map[gpu.State]int{}}
			totals[d.Type] = total
		}

		// A node that's excluded from scheduling (NoRuns) adds no free capacity.
		node := view.Node(d.Node)
		if d.State == gpu.Free && node != nil && node.NoRuns {
			total.byState[gpu.Unavailable]++
		} else {
			total.byState[d.State]++
		}

		total.heldMilli += d.HeldMilli()
		if !isHealthy(d) {
			total.unhealthy++
		}
		if !isHealthy(d) || isDisabled(d) || !accepting[d.Node] {
			total.unavailable++
		}
	}

	for deviceType, total := range totals {
		for _, s := range deviceStates {
			deviceCount.send(ch, float64(total.byState[s]), deviceType, string(s))
		}
		devicesUnhealthy.send(ch, float64(total.unhealthy), deviceType)
		devicesUnavailable.send(ch, float64(total.unavailable), deviceType)
		devicesHeld.send(ch, float64(total.heldMilli)/gpu.MilliPerDevice, deviceType)
	}
}

func sendRuns(ch chan<- prometheus.Metric, view state.View) {
	// Count all runs by kind and phase.
	type kindAndPhase struct{ kind, phase string }
	counts := map[kindAndPhase]int{}
	for w := range view.Workspaces("") {
		for c := range view.RunCounts(w.ID) {
			counts[kindAndPhase{string(c.Kind), c.Status}] += c.Count
		}
	}

	for _, kind := range kinds {
		for _, phase := range phases {
			key := kindAndPhase{string(kind), string(phase)}
			runsByPhase.send(ch, float64(counts[key]), key.kind, key.phase)
		}
	}

	// Summarize the queue.
	pendingByReason := map[string]int{}
	pendingByWorkspace := map[string]int{}
	var oldest time.Time
	for run := range view.PendingRuns() {
		pendingByReason[reasonCode(run.Reason)]++
		pendingByWorkspace[run.Workspace]++
		if oldest.IsZero() || run.Times.Created.Before(oldest) {
			oldest = run.Times.Created
		}
	}

	for reason, n := range pendingByReason {
		runsPendingByReason.send(ch, float64(n), reason)
	}
	runsOldestPending.send(ch, unixSeconds(oldest))

	// Send each workspace's run counts. Skip a deleted workspace unless it still has active runs.
	for w := range view.Workspaces("") {
		workspaceInfo.send(ch, 1, w.ID, w.Slug)

		active := state.CountRuns(view, state.RunScope{Workspace: w.ID}, state.RunsActive).Runs
		if active == 0 && !w.DeletedAt.IsZero() {
			continue
		}

		workspaceActiveRuns.send(ch, float64(active), w.ID)
		workspacePendingRuns.send(ch, float64(pendingByWorkspace[w.ID]), w.ID)
		if limit := w.Limits.MaxConcurrentRuns; limit != nil {
			workspaceMaxConcurrentRuns.send(ch, float64(*limit), w.ID)
		}
	}
}
