// Package daemon wires together berthd's components: cluster, leader, agent, API and metrics. The caller supplies the
// host (real in cmd/berthd, simulated in test/simrack) and calls Open, Attach, Run and Close, in that order. The demo
// has no Raft or agents, so it uses NewLeader and NewAPI instead.
package daemon

import (
	"context"
	"log/slog"
	"net"
	"slices"
	"sync/atomic"
	"time"

	"berth/agent"
	"berth/api"
	"berth/api/server"
	"berth/cluster"
	"berth/cluster/gpuhistory"
	"berth/cluster/leader"
	"berth/cluster/notify"
	"berth/cluster/notify/send"
	"berth/cluster/recovery"
	"berth/cluster/trust"
	"berth/metrics"
	"berth/model"
	"berth/state"
	"berth/state/snapshots"
)

// Config has the settings of a daemon. A worker ignores those for servers.
type Config struct {
	Dir      string // the data directory
	NodeID   string // see cluster.LoadNodeID
	Name     string // of the host
	Version  string // of this binary
	Log      *slog.Logger
	Now      func() time.Time     // the wall clock
	Boottime func() time.Duration // CLOCK_BOOTTIME

	// Cluster has the addresses, limits and timeouts of a server. Open adds the fields above and the other components.
	Cluster cluster.Config
	// LoadServerSettings is called only on a server, because a worker may lack the files that the settings need.
	LoadServerSettings func() (ServerSettings, error)
	// CheckPromotion returns why this worker couldn't start as a server.
	CheckPromotion func() error
	// Send delivers a notification; nil: ServerSettings.Sender delivers.
	Send func(ctx context.Context, url, signingSecret model.Secret, m send.Message) error
}

// Host has the parts of the components' settings that depend on the host: runtime, GPUs, guard, disks and addresses.
// Attach adds the fields of Config and the other components.
type Host struct {
	Agent   agent.Config
	API     api.Config
	Metrics metrics.Config
	// AddAddresses completes the status of a server with the addresses for clients. It may be nil.
	AddAddresses func(*api.ClusterStatus)
	// Warnings returns the problems of the host that no component knows. It may be nil.
	Warnings func() []model.StatusWarning
}

// Daemon is a server, which has the state, or a worker, which asks the servers.
type Daemon struct {
	Server *cluster.Cluster // nil on a worker
	Ready  <-chan struct{}  // closed once the state has all entries that were committed before the start

	// These fields are nil before Attach.
	Agent   *agent.Agent
	API     *server.API
	Metrics *metrics.Metrics

	config       Config
	worker       *cluster.Worker // nil on a server
	node         serverOrWorker
	view         func() state.View // returns the replicated state; on a worker, an empty state
	agentClient  agent.ClusterClient
	agentStopped chan struct{}
	hostWarnings func() []model.StatusWarning
	snapshots    *snapshots.Schedule
	notifier     notify.Notifier
	storeWriter  recovery.Writer
	backupDir    recovery.Directory

	// These fields are nil on a worker.
	settings   atomic.Pointer[ServerSettings]
	leader     *leader.Leader
	gpuHistory *gpuhistory.Store
}

// serverOrWorker has the methods that cluster.Cluster and cluster.Worker share.
type serverOrWorker interface {
	Run(context.Context) error
	SetAgent(model.NodeService)
}

// Open opens a host as a server or as a worker, as the membership file in its data directory says. A host without this
// file becomes the server of a new cluster.
func Open(c Config) (*Daemon, error) {
	if err := cluster.CheckJoinStateKept(c.Dir); err != nil {
		return nil, err
	}

	m, err := cluster.LoadJoinState(c.Dir)
	if err != nil {
		return nil, err
	}

	d := &Daemon{config: c, agentStopped: make(chan struct{})}
	open := d.openWorker
	if m.Role == trust.Server {
		open = d.openServer
	}
	if err := open(); err != nil {
		return nil, err
	}
	return d, nil
}

// Attach creates the metrics, the agent and the API. It is separate from Open, because the caller needs the result of
// Open to fill in Host: addresses and keys depend on the host's role and its cluster.
func (d *Daemon) Attach(h Host) error {
	d.hostWarnings = h.Warnings
	d.Metrics = d.newMetrics(h.Metrics, h.Agent.Devices.GPU)
	if err := d.openAgent(h.Agent); err != nil {
		return err
	}
	return d.openAPI(h.API, h.AddAddresses)
}

func (d *Daemon) openAgent(c agent.Config) (err error) {
	c.Node = d.config.NodeID
	c.BootID = c.Facts.BootID
	c.Dir = d.config.Dir
	c.Boottime = d.config.Boottime
	c.Cluster, c.IsOnlyHost, c.Warnings, c.Log = replayGate{d.agentClient, d}, d.isOnlyHost, d.warnings, d.logOf("agent")
	c.ServeAPI = func(ctx context.Context, run, owner string, l net.Listener) error {
		return d.API.ServeInside(ctx, run, owner, l)
	}

	c.Devices.GPU = d.Metrics.ObserveDriver(c.Devices.GPU)
	if d.Agent, err = agent.New(c); err == nil {
		d.node.SetAgent(d.Agent)
	}
	return err
}

// Close closes the files of the daemon. The parts of Host stay open.
func (d *Daemon) Close() error {
	if d.Server == nil {
		return nil
	}
	return d.Server.Close()
}

// isOnlyHost reports whether the cluster has no other host. On a worker the view has no nodes, so the result is false.
// That is correct, because a worker always has a server.
func (d *Daemon) isOnlyHost() bool { return len(slices.Collect(d.view().Nodes())) == 1 }

// HasOtherHosts reports whether the state has more than one node. A worker has no state.
func (d *Daemon) HasOtherHosts() bool { return len(slices.Collect(d.view().Nodes())) > 1 }

// ComponentLog returns a log whose lines name a component.
func ComponentLog(log *slog.Logger, name string) *slog.Logger { return log.With("component", name) }

func (d *Daemon) logOf(component string) *slog.Logger { return ComponentLog(d.config.Log, component) }
