package daemon

import (
	"context"

	"berth/gpu"
	"berth/metrics"
	"berth/model"
)

// newMetrics adds the components as sources. The agent doesn't exist yet, because it needs the metrics, so it is read
// through functions.
func (d *Daemon) newMetrics(c metrics.Config, gpus gpu.Driver) *metrics.Metrics {
	c.Version = d.config.Version
	c.Node = d.config.NodeID
	c.Host = d.config.Name
	c.GPU = gpus
	c.View = d.view
	c.Ready = d.Ready
	c.Raft = d.raftMetrics
	c.Warnings = d.warnings
	c.History = d.historyMetrics
	c.Snapshots = d.snapshotMetrics
	c.Deliveries = d.deliveryMetrics
	c.Agent = func() metrics.Agent { return metrics.Agent(d.Agent.Stats()) }
	c.RunSamples = func() []model.RunSample {
		samples, _ := d.Agent.RunSamples(context.Background()) // from the agent's memory, which can't fail
		return samples
	}

	c.GPUSamples = func() []gpu.Sample { return d.Agent.LatestSamples() }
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

// historyMetrics is called on the leader only, so d.leader is never nil.
func (d *Daemon) historyMetrics() metrics.History {
	return metrics.History{Retention: d.settings.Load().History.Retention, Failed: d.leader.HistoryError() != nil}
}

func (d *Daemon) snapshotMetrics() metrics.Snapshots {
	latest, err := d.snapshots.Status()
	return metrics.Snapshots{Latest: latest, Failed: err != nil}
}

func (d *Daemon) deliveryMetrics() map[string]metrics.DeliveryCount {
	all := map[string]metrics.DeliveryCount{}
	for service, count := range d.notifier.Counts() {
		all[service] = metrics.DeliveryCount(count)
	}
	return all
}
