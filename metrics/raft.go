package metrics

import (
	"time"

	"github.com/prometheus/client_golang/prometheus"
)

// Raft is this node's Raft status. A worker isn't a Raft member, so it sets only IsWorker and ConnectedServers.
type Raft struct {
	IsWorker         bool
	ConnectedServers int // number of servers that the worker is connected to

	Leader        bool // this server is the leader
	HasLeader     bool // this server knows who the leader is
	Term          uint64
	TermsLed      uint64 // terms this server has led since the daemon started
	CommitIndex   uint64
	AppliedIndex  uint64
	SnapshotIndex uint64
	SinceLeader   time.Duration // time since the last message from a leader, or 0 on the leader
}

var (
	connectedServers = gauge("worker_connected_servers", "Number of servers this worker is connected to. Workers only.")
	raftLeader       = gauge("raft_leader", "Whether this server is the leader.")
	raftHasLeader    = gauge("raft_has_leader", "Whether this server sees a leader.")
	raftTerm         = gauge("raft_term", "Current Raft term.")
	raftTermsLed     = counter("raft_terms_led_total",
		"Total number of Raft terms in which this server was the leader. Sum across servers to count leader changes.")
	raftCommitIndex   = gauge("raft_commit_index", "Highest committed Raft index known to this server.")
	raftAppliedIndex  = gauge("raft_applied_index", "Highest applied Raft index.")
	raftSnapshotIndex = gauge("raft_snapshot_index", "Raft index of the latest snapshot, or 0 if none.")
	raftWithoutLeader = gauge("raft_without_leader_seconds",
		"Seconds since last contact with a leader (0 on the leader).")
	stateIndex = gauge("state_index", "Raft index of the last entry applied to this server's cluster state.")
)

func (m *Metrics) collectRaft(ch chan<- prometheus.Metric) {
	r := m.Raft()
	if r.IsWorker {
		connectedServers.send(ch, float64(r.ConnectedServers))
		return
	}

	raftLeader.send(ch, boolValue(r.Leader))
	raftHasLeader.send(ch, boolValue(r.HasLeader))
	raftTerm.send(ch, float64(r.Term))
	raftTermsLed.send(ch, float64(r.TermsLed))
	raftCommitIndex.send(ch, float64(r.CommitIndex))
	raftAppliedIndex.send(ch, float64(r.AppliedIndex))
	raftSnapshotIndex.send(ch, float64(r.SnapshotIndex))
	raftWithoutLeader.send(ch, r.SinceLeader.Seconds())
	stateIndex.send(ch, float64(m.View().Index()))
}
