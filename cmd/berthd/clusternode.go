package main

import (
	"context"
	"fmt"
	"log/slog"
	"net"
	"slices"

	"berth/agent"
	"berth/api"
	"berth/api/access"
	"berth/api/dialects"
	"berth/api/server"
	"berth/cluster"
	"berth/cluster/trust"
	"berth/metrics"
	"berth/model"
	"berth/scheduler"
	"berth/state"
	"berth/state/backup"
	"berth/web"
)

// clusterNode is this host as a server, which has the state, or as a worker, which asks the
// servers.
type clusterNode struct {
	server *cluster.Cluster // nil on a worker
	worker *cluster.Worker  // nil on a server

	serverOrWorker
	view        func() state.View   // returns the replicated state; on a worker, an empty state
	ready       <-chan struct{}     // closed once the view has all entries that were committed before the start
	agentClient agent.ClusterClient // for this host's agent
}

// serverOrWorker has the methods that cluster.Cluster and cluster.Worker share.
type serverOrWorker interface {
	Run(context.Context) error
	SetAgent(model.NodeService)
}

// openClusterNode opens the host as a server or as a worker, by its stored membership.
func (p *components) openClusterNode() error {
	if err := cluster.CheckMembershipKept(p.config.DataDir); err != nil {
		return err
	}
	m, err := cluster.LoadMembership(p.config.DataDir)
	if err != nil {
		return err
	}
	if m.Role == trust.Server {
		return p.openServer()
	}
	if p.config.TLS.API || p.config.Proxy.URL != "" {
		p.log.Warn("tls.api and [proxy] have no effect on a worker: only servers serve the API to other hosts")
	}
	w, err := cluster.OpenWorker(p.config.DataDir, componentLog(p.log, "cluster"))
	ready := make(chan struct{})
	close(ready)
	p.cluster = clusterNode{worker: w, serverOrWorker: w, view: state.New().View, ready: ready, agentClient: w}
	p.snapshots = &backup.Schedule{} // a worker has no state to save
	return err
}

// isOnlyHost reports whether the cluster has no other host. On a worker the view has no nodes, so the result is false.
// That is correct, because a worker always has a server.
func (m *clusterNode) isOnlyHost() bool { return len(slices.Collect(m.view().Nodes())) == 1 }

func (m *clusterNode) raftMetrics(node string) metrics.Raft {
	if m.worker != nil {
		return metrics.Raft{HasLeader: len(m.worker.ConnectedServers()) > 0}
	}
	s := m.server.Status()
	return metrics.Raft{Leader: s.Leader == node, HasLeader: s.Leader != "", Term: s.Term, TermsLed: s.TermsLed,
		CommitIndex: s.CommitIndex, AppliedIndex: s.AppliedIndex, SnapshotIndex: s.LastSnapshotIndex, SinceLeader: s.SinceLeader}
}

// publishAddress returns the address for the published ports of this host:
// network.publish_address, else the address that other nodes use, else 127.0.0.1.
func publishAddress(c Config) (string, error) {
	if c.Network.PublishAddress != "" {
		return c.Network.PublishAddress, nil
	}
	m, err := cluster.LoadMembership(c.DataDir)
	if err != nil || m.Address == "" {
		return "127.0.0.1", err
	}
	host, _, err := net.SplitHostPort(m.Address)
	if err != nil || net.ParseIP(host) == nil {
		return "", fmt.Errorf("other nodes know this host as %s, which is no IP address for published ports: set network.publish_address", m.Address)
	}
	return host, nil
}

// workerOverview is the answer of a worker's control socket to `berth status`.
func (p *components) workerOverview() model.Overview {
	stats, connected, err := p.agent.Stats(), p.cluster.worker.ConnectedServers(), p.cluster.worker.ConnectionError()
	o := model.Overview{Server: p.node, Version: version, Role: trust.Worker, Runs: map[string]int{"here": stats.Runs}, Warnings: []model.StatusWarning{}}
	if len(connected) == 0 {
		message := "no server can be reached: runs on this host go on, but no new ones start"
		if err != nil {
			message += fmt.Sprintf(" (%v)", err)
		}
		o.Warnings = append(o.Warnings, model.StatusWarning{Severity: model.SeverityError, Kind: "cluster", Message: message})
	}
	if command := p.agent.AcceptCommand(); command != "" {
		o.Warnings = append(o.Warnings, model.StatusWarning{Severity: model.SeverityWarning, Kind: "node", ID: p.node, Command: command,
			Message: "new or changed hardware of this host gets no runs until a cluster admin accepts it: run " + command + " on a server"})
	}
	if problem := p.agent.Facts().GangNetworkProblem(); problem != "" {
		o.Warnings = append(o.Warnings, model.StatusWarning{Severity: model.SeverityInfo, Kind: "node", ID: p.node, Message: problem})
	}
	return o
}

// newAPIConfig returns the settings of the API that depend on neither the configuration nor the host.
func newAPIConfig(log *slog.Logger) api.Config {
	planner := scheduler.NewPlanner() // the leader has another planner, so that requests don't delay placements
	return api.Config{
		Version: version, Log: componentLog(log, "api"), Explain: explainRun, Dialects: dialects.All(), Config: access.Config{Page: web.Handler()},
		DescribeWait: planner.DescribeWait, Forecaster: planner, CanMove: planner.CanMove, DryRun: newDryRun(planner),
	}
}

func (p *components) newAPI() (err error) {
	config := newAPIConfig(p.log)
	config.NodeID, config.Metrics, config.Observe, config.Sender, config.GPUHistory = p.node, p.metrics.Handler(), p.metrics.Observe, p.sender, p.gpuHistory
	config.RequestsPerSecond, config.LocalURL, config.PublicURL = int(p.config.Limits.RequestsPerSecond), p.config.localURL(), p.config.publicURL()
	if p.cluster.worker != nil {
		config.WorkerStatus, config.ServerTransport = p.workerOverview, p.cluster.worker.APITransport
	} else {
		gateway, err := p.describeSSHGateway()
		if err != nil {
			return err
		}
		config.Cluster = apiCluster{p.cluster.server, p.leader, p.snapshots, p.config.TLS, configuredCertificates(p.config), gateway, p.config.Proxy.address()}
		if config.Proxy, err = p.config.Proxy.load(); err != nil {
			return err
		}
		if err := p.config.Auth.configure(&config); err != nil {
			return fmt.Errorf("[auth]: %w", err)
		}
	}
	if p.api, err = server.New(config); err == nil && p.cluster.server != nil {
		p.cluster.server.SetAPI(p.api.ForwardedHandler())
	}
	return err
}
