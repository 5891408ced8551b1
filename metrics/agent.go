package metrics

import (
	"time"

	"github.com/prometheus/client_golang/prometheus"
)

// Agent holds statistics about this node's agent, the part of berthd that starts and stops the containers of the runs
// assigned to the node. Counters start at zero when the daemon starts.
type Agent struct {
	Starts    uint64 // containers started
	Adoptions uint64 // existing containers taken over
	Ends      uint64 // containers that ended
	Kills     uint64 // containers killed
	Reaped    uint64 // containers removed because they had no assigned run

	GoAheads       uint64 // requests to the leader for permission to start a run
	Reports        uint64 // report batches that the cluster recorded
	ReportFailures uint64 // report batches that failed

	Runs    int // runs the agent is currently managing
	Orphans int // quarantined containers, which belong to no known run and are left running

	Pulls    uint64        // completed pulls of images that runs were waiting for
	PullTime time.Duration // total duration of those pulls
}

var (
	agentContainers = counter("agent_containers_total",
		"Total number of actions the agent has taken on containers, such as starting or killing one.", "action")
	agentStartRequests = counter("agent_start_requests_total",
		"Total number of times the agent asked the leader for permission to start a run.")
	agentReports = counter("agent_reports_total",
		"Total number of times the agent sent status reports to the cluster, by result (recorded or failed).", "result")
	agentRuns    = gauge("agent_runs", "Number of runs the agent is managing.")
	agentOrphans = gauge("agent_quarantined_containers",
		"Number of containers quarantined because they don't belong to a known run.")
	agentPulls = counter("agent_image_pulls_total",
		"Total number of times the agent pulled an image for a run. Runs whose image was already on the node don't count.")
	agentPullTime = counter("agent_image_pull_seconds_total", "Total time the agent spent on those image pulls.")
)

func (m *Metrics) collectAgent(ch chan<- prometheus.Metric) {
	a := m.Agent()

	agentContainers.send(ch, float64(a.Starts), "started")
	agentContainers.send(ch, float64(a.Adoptions), "adopted")
	agentContainers.send(ch, float64(a.Ends), "ended")
	agentContainers.send(ch, float64(a.Kills), "killed")
	agentContainers.send(ch, float64(a.Reaped), "reaped")

	agentStartRequests.send(ch, float64(a.GoAheads))
	agentReports.send(ch, float64(a.Reports), "recorded")
	agentReports.send(ch, float64(a.ReportFailures), "failed")
	agentRuns.send(ch, float64(a.Runs))
	agentOrphans.send(ch, float64(a.Orphans))
	agentPulls.send(ch, float64(a.Pulls))
	agentPullTime.send(ch, a.PullTime.Seconds())
}
