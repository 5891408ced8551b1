package daemon

import (
	"context"

	"berth/gpu"
	"berth/metrics"
	"berth/model"
)

// newMetrics returns the metrics, with the daemon's components as their sources.
func (d *Daemon) newMetrics(c metrics.Config, gpus gpu.Driver) *metrics.Metrics {
	c.Version = d.config.Version
	c.Node = d.config.NodeID
	c.NodeName = d.config.Name
	c.GPU = gpus
	c.View = d.view
	c.Ready = d.Ready
	c.Raft = d.raftMetrics
	c.Warnings = d.warnings
	c.History = d.historyMetrics
	c.Snapshots = d.snapshotMetrics
	c.Deliveries = d.deliveryMetrics

	// The agent is created after the metrics, so d.Agent is still nil. These closures look it up when they're called.
	c.Agent = func() metrics.Agent { return metrics.Agent(d.Agent.Stats()) }
	c.GPUSamples = func() []gpu.Sample { return d.Agent.LatestSamples() }
	c.RunSamples = func() []model.RunSample {
		samples, _ := d.Agent.RunSamples(context.Background()) // only reads memory, so it can't fail
		return samples
	}

	return metrics.New(c)
}

func (d *Daemon) raftMetrics() metrics.Raft {
	if d.worker != nil {
		return metrics.Raft{IsWorker: true, ConnectedServers: len(d.worker.ConnectedServers())}
	}

	s := d.Server.Status()
	return metrics.Raft{
		Leader:        s.Leader == d.config.NodeID,
		HasLeader:     s.Leader != "",
		Term:          s.Term,
		TermsLed:      s.TermsLed,
		CommitIndex:   s.CommitIndex,
		AppliedIndex:  s.AppliedIndex,
		SnapshotIndex: s.LastSnapshotIndex,
		SinceLeader:   s.SinceLeader,
	}
}

// historyMetrics reports on the pruning of old runs. It must only be called on the leader, and would panic on a worker,
// where d.leader is nil.
func (d *Daemon) historyMetrics() metrics.History {
	return metrics.History{Retention: d.settings.Load().History.Retention, Failed: d.leader.HistoryError() != nil}
}

func (d *Daemon) snapshotMetrics() metrics.Snapshots {
	latest, err := d.snapshots.Status()
	return metrics.Snapshots{Latest: latest, Failed: err != nil}
}

// deliveryMetrics returns the counts of notification deliveries, keyed by the service that they were sent to.
func (d *Daemon) deliveryMetrics() map[string]metrics.DeliveryCount {
	counts := map[string]metrics.DeliveryCount{}
	for service, count := range d.notifier.Counts() {
		counts[service] = metrics.DeliveryCount(count)
	}
	return counts
}
