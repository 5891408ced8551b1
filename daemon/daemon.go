// Package daemon wires together berthd's components: the cluster (Raft and the connections between nodes), the leader
// (scheduling), the agent (this node's containers), the API and the metrics.
//
// The caller supplies the host, which is real in cmd/berthd and simulated in test/simrack, and calls Open, Attach, Run
// and Close, in that order. The demo has no Raft or agents, so it uses NewLeader and NewAPI instead.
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
	"berth/internal/retry"
	"berth/metrics"
	"berth/model"
	"berth/state"
	"berth/state/snapshots"
)

// Config holds a daemon's settings. A worker ignores the ones that only apply to servers.
type Config struct {
	Dir      string // the data directory
	NodeID   string // as returned by cluster.LoadNodeID
	Name     string // the node's name
	Version  string // berthd's version
	Log      *slog.Logger
	Now      func() time.Time     // reads the wall clock
	Boottime func() time.Duration // reads CLOCK_BOOTTIME

	// Failures counts the failures that are logged to Log, which must come from Failures.Watch.
	Failures *retry.Failures

	// Cluster holds a server's addresses, limits and timeouts. Open fills in the rest from the fields above and from
	// the other components.
	Cluster cluster.Config

	// LoadServerSettings returns the initial ServerSettings. It's only called on a server, because a worker may lack
	// the files that the settings refer to.
	LoadServerSettings func() (ServerSettings, error)

	// CheckPromotion returns an error if this worker couldn't start as a server.
	CheckPromotion func() error

	// Send delivers a notification. If it's nil, ServerSettings.Sender is used.
	Send func(ctx context.Context, url, signingSecret model.Secret, m send.Message) error
}

// Host holds the component settings that depend on the machine, such as its container runtime, GPUs, disks and
// addresses. Attach fills in the rest from Config and from the other components.
type Host struct {
	Agent   agent.Config
	API     api.Config
	Metrics metrics.Config

	// AddAddresses, if not nil, adds the addresses that clients should use to a server's status.
	AddAddresses func(*api.ClusterStatus)

	// Warnings, if not nil, returns host problems that no component knows about.
	Warnings func() []model.StatusWarning
}

// Daemon is a running node. It's either a server, which holds a replica of the state, or a worker, which relies on the
// servers.
type Daemon struct {
	// Server is nil on a worker.
	Server *cluster.Cluster

	// Ready is closed once the state includes every Raft log entry that was committed before the daemon started.
	Ready <-chan struct{}

	// These fields are nil until Attach is called.
	Agent   *agent.Agent
	API     *server.API
	Metrics *metrics.Metrics

	config       Config
	worker       *cluster.Worker   // nil on a server
	node         serverOrWorker    // Server or worker, whichever isn't nil
	view         func() state.View // returns the replicated state, which is empty on a worker
	agentClient  agent.ClusterClient
	agentStopped chan struct{}
	hostWarnings func() []model.StatusWarning
	snapshots    *snapshots.Schedule // saves snapshots of the state on this server
	notifier     notify.Notifier
	storeWriter  recovery.Writer    // writes snapshots of the state to the backup store
	backupDir    recovery.Directory // watches the backups.dir directory

	// These fields are nil on a worker.
	settings   atomic.Pointer[ServerSettings]
	leader     *leader.Leader
	gpuHistory *gpuhistory.Store
}

// serverOrWorker is implemented by both cluster.Cluster and cluster.Worker.
type serverOrWorker interface {
	Run(context.Context) error
	SetAgent(model.NodeService)
}

// Open opens the node as a server or a worker, depending on the join state in its data directory, which records the
// node's role in its cluster. If there is no join state, the node becomes the server of a new cluster.
func Open(c Config) (*Daemon, error) {
	// A worker that has lost its join state must not start a new cluster.
	if err := cluster.CheckJoinStateKept(c.Dir); err != nil {
		return nil, err
	}

	joinState, err := cluster.LoadJoinState(c.Dir)
	if err != nil {
		return nil, err
	}

	d := &Daemon{config: c, agentStopped: make(chan struct{})}
	open := d.openWorker
	if joinState.Role == trust.Server {
		open = d.openServer
	}
	if err := open(); err != nil {
		return nil, err
	}
	return d, nil
}

// Attach creates the metrics, the agent and the API. It's separate from Open because the caller needs Open's result to
// fill in Host: addresses and keys depend on the node's role and cluster.
func (d *Daemon) Attach(h Host) error {
	d.hostWarnings = h.Warnings
	d.Metrics = d.newMetrics(h.Metrics, h.Agent.Devices.GPU)
	if err := d.openAgent(h.Agent); err != nil {
		return err
	}
	if err := d.openAPI(h.API, h.AddAddresses); err != nil {
		return err
	}

	d.node.SetAgent(trackedAgent{d.Agent, &d.API.Responses})
	return nil
}

// openAgent completes c with the daemon's components and sets d.Agent.
func (d *Daemon) openAgent(c agent.Config) (err error) {
	c.Node = d.config.NodeID
	c.BootID = c.Facts.BootID
	c.Dir = d.config.Dir
	c.Boottime = d.config.Boottime
	c.Cluster = replayGate{d.agentClient, d}
	c.IsOnlyNode = d.isOnlyNode
	c.Warnings = d.warnings
	c.Log = d.componentLog("agent")
	c.Devices.GPU = d.Metrics.ObserveDriver(c.Devices.GPU)

	// The agent serves the API inside containers. d.API doesn't exist yet, so the closure looks it up when it's called.
	c.ServeAPI = func(ctx context.Context, run, owner string, l net.Listener) error {
		return d.API.ServeInside(ctx, run, owner, l)
	}

	d.Agent, err = agent.New(c)
	return err
}

// Close closes the daemon's files. It doesn't close anything that was passed to Attach.
func (d *Daemon) Close() error {
	if d.Server == nil {
		return nil
	}
	return d.Server.Close()
}

// isOnlyNode reports whether this is the cluster's only node. On a worker, the state is empty and the result is false.
// That's correct, because a worker's cluster always includes a server too.
func (d *Daemon) isOnlyNode() bool { return d.nodeCount() == 1 }

// HasOtherNodes reports whether the state contains more than one node. It's false on a worker, whose state is empty.
func (d *Daemon) HasOtherNodes() bool { return d.nodeCount() > 1 }

func (d *Daemon) nodeCount() int {
	nodes := slices.Collect(d.view().Nodes())
	return len(nodes)
}

// ComponentLog returns a logger that tags each line with a component's name.
func ComponentLog(log *slog.Logger, name string) *slog.Logger { return log.With("component", name) }

func (d *Daemon) componentLog(component string) *slog.Logger {
	return ComponentLog(d.config.Log, component)
}
