package metrics

import (
	"context"

	"github.com/prometheus/client_golang/prometheus"
)

// Agent has the counts of this node's agent since the daemon started.
type Agent struct {
	Starts, Adoptions, Ends, Kills, Reaped uint64 // containers
	GoAheads                               uint64 // permissions to start that the agent has asked the leader for
	Reports, ReportFailures                uint64 // batches of reports to the cluster
	Runs                                   int    // managed by the agent now
	Orphans                                int    // containers that belong to no known run and are left running
}

var (
	agentContainers = counter("agent_containers_total",
		"Containers that the agent has started, adopted, ended, killed or reaped, since the daemon started.", "action")
	agentGoAheads = counter("agent_go_aheads_total", "Permissions to start a run that the agent has asked the leader for.")
	agentReports  = counter("agent_reports_total", "Batches of reports sent to the cluster.", "result")
	agentRuns     = gauge("agent_runs", "Runs that the agent manages now.")
	agentOrphans  = gauge("agent_quarantined_containers", "Containers in quarantine: no run that the cluster knows belongs to them.")
)

func (m *Metrics) collectAgent(ch chan<- prometheus.Metric) {
	a := m.Agent()
	agentContainers.send(ch, float64(a.Starts), "started")
	agentContainers.send(ch, float64(a.Adoptions), "adopted")
	agentContainers.send(ch, float64(a.Ends), "ended")
	agentContainers.send(ch, float64(a.Kills), "killed")
	agentContainers.send(ch, float64(a.Reaped), "reaped")
	agentGoAheads.send(ch, float64(a.GoAheads))
	agentReports.send(ch, float64(a.Reports), "recorded")
	agentReports.send(ch, float64(a.ReportFailures), "failed")
	agentRuns.send(ch, float64(a.Runs))
	agentOrphans.send(ch, float64(a.Orphans))
}

// Guard is the status of this host's guard: the process that ends runs at their deadlines, even without berthd.
type Guard struct {
	Entries  int  // number of deadlines that the guard enforces
	HasError bool // the guard has had an error since it started
}

// guardStatus is the answer of a guard, or the lack of an answer.
type guardStatus struct {
	Guard
	isUp bool
}

var (
	guardUp        = gauge("guard_up", "Whether this host's guard, which ends runs at their deadlines, answers: 1 or 0.")
	guardEntries   = gauge("guard_entries", "Deadlines that the guard has.")
	guardLastError = gauge("guard_last_error", "Whether the guard has had an error since it started: 1 or 0. The guard's log has the error.")
)

// readGuard returns no error: a guard that doesn't answer is a valid reading.
func (m *Metrics) readGuard(ctx context.Context) (*guardStatus, error) {
	g, err := m.Guard(ctx)
	return &guardStatus{Guard: g, isUp: err == nil}, nil
}

// collectGuard sends nothing before the guard was asked for the first time.
func (m *Metrics) collectGuard(ch chan<- prometheus.Metric) {
	g := m.guard.get(maxReadingAge)
	if g == nil {
		return
	}
	guardUp.send(ch, boolValue(g.isUp))
	if g.isUp {
		guardEntries.send(ch, float64(g.Entries))
		guardLastError.send(ch, boolValue(g.HasError))
	}
}
