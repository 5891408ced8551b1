package cluster

import (
	"cmp"
	"context"
	"crypto/tls"
	"encoding/json"
	"log/slog"
	"time"

	"github.com/hashicorp/raft"

	"berth/cluster/raftstore"
	"berth/model"
	"berth/state"
)

// Config configures a Cluster. Dir, NodeID and Store are required.
type Config struct {
	Dir    string       // the data directory; the log and snapshots are in its raft subdirectory
	NodeID string       // this server's permanent ID, from LoadNodeID
	Name   string       // this server's display name
	Store  *state.Store // an empty store, which Open fills
	Log    *slog.Logger // if nil, nothing is logged

	// LogSpace is how many bytes of disk space to reserve for the Raft log, so that the server keeps running when
	// other files fill the disk. If it's zero, nothing is reserved.
	LogSpace int64

	// Prepare completes each command on the leader. If it's nil, commands enter the log unchanged.
	Prepare Prepare

	// RunLeader performs the leader's duties, the work that only one server may do at a time. It's called once the
	// state includes everything that earlier leaders committed, and ctx is canceled when leadership is lost.
	//
	// If it returns an error, leadership moves to another server. If none can take over, RunLeader is called again
	// after a pause. If it returns nil, it isn't called again in the same term, unless the clock jumps forward.
	RunLeader func(ctx context.Context, term uint64) error

	// OnHeartbeat, if set, is called on the leader with every node's heartbeats.
	OnHeartbeat func(model.Heartbeat)

	// GPUHistory, if set, returns this server's GPU usage history for one day. Other servers request it with
	// Cluster.GPUHistoryOf.
	GPUHistory func(model.Day) (json.RawMessage, error)

	// OnEvents, if set, is called with the events of each log entry that this server applies, except for entries
	// that are replayed after a restart. The next entry isn't applied until it returns.
	OnEvents func([]state.EventRecord)

	// Listen is the address (host:port) to listen on for other nodes. The port opens when the first join token is
	// created. If Listen is empty, no other node can join.
	Listen string

	// Advertise is the address at which other nodes reach this server. It defaults to the machine's address on its
	// default route, and the port defaults to that of Listen.
	Advertise string

	// WebCertificate, if set, opens the port at startup and lets API clients and browsers use HTTPS on it, through
	// Cluster.WebListener. It returns the certificate to show such a client, or nil to use the node's own.
	WebCertificate func(*tls.ClientHelloInfo) (*tls.Certificate, error)

	// MaxConnections limits the number of connections from authenticated HTTPS clients. Zero means no limit.
	MaxConnections int

	Version string           // this binary's version, as shown to users
	Now     func() time.Time // defaults to time.Now
	Timers  Timers

	// RaftMultiplier scales the default timeouts between servers, for servers that are slow or far apart. Zero is
	// treated as 1.
	RaftMultiplier int

	// isDraft keeps the cluster version from rising. A Draft doesn't know yet which nodes the cluster has.
	isDraft bool

	simulated *simulated // nil in production
}

// Prepare completes a command (a change to the state) on the leader just before it enters the log, for example by
// assigning IDs. It's never called concurrently. A command that's proposed again in a later term is prepared again.
type Prepare func(view state.View, by state.Caller, cmd state.Command)

// simulated replaces the disk and the network in tests that use simulated time.
type simulated struct {
	log       raftstore.LogStore
	transport fullTransport

	// contact replaces the TLS handshake that a starting server performs with each of the others.
	contact func(ctx context.Context, from *Cluster, to string)

	// wall is the wall clock. If it's nil, Config.Now is used.
	wall func() time.Time
}

// Timers holds the timeouts and intervals between servers. Fields that are zero get their defaults.
// Config.RaftMultiplier scales the defaults of the first five fields, which are the timeouts.
type Timers struct {
	// Heartbeat is how long a follower goes without hearing from a leader before it starts an election. The default
	// is 200ms.
	Heartbeat time.Duration

	// Election is how long a candidate waits for a majority before it starts another election. The default is 200ms.
	Election time.Duration

	// Lease is how long a leader goes without hearing from a quorum before it steps down. The default is 150ms.
	Lease time.Duration

	// TransportTimeout limits connecting to another server, and waiting for each Raft response. The default is 2s.
	TransportTimeout time.Duration

	// DiskTimeout is the longest that one disk write may take before the server is unfit to lead. The default is 5s.
	DiskTimeout time.Duration

	// AutopilotInterval is how often the leader checks all servers. The default is 1s.
	AutopilotInterval time.Duration

	// StabilizationTime is how long a new server must be healthy before it becomes a voter. The default is 10s.
	StabilizationTime time.Duration

	// DigestInterval is how often the servers compare their states. The default is 10s. Large states are compared
	// less often.
	DigestInterval time.Duration
}

func (cfg Config) withDefaults() Config {
	if cfg.Log == nil {
		cfg.Log = slog.New(slog.DiscardHandler)
	}
	if cfg.Now == nil {
		cfg.Now = time.Now
	}
	if cfg.Prepare == nil {
		cfg.Prepare = func(state.View, state.Caller, state.Command) {}
	}
	if cfg.RunLeader == nil {
		cfg.RunLeader = func(context.Context, uint64) error { return nil }
	}
	if cfg.OnHeartbeat == nil {
		cfg.OnHeartbeat = func(model.Heartbeat) {}
	}

	t := &cfg.Timers
	multiplier := time.Duration(max(cfg.RaftMultiplier, 1))
	t.Heartbeat = cmp.Or(t.Heartbeat, 200*time.Millisecond*multiplier)
	t.Election = cmp.Or(t.Election, 200*time.Millisecond*multiplier)
	t.Lease = cmp.Or(t.Lease, 150*time.Millisecond*multiplier)
	t.TransportTimeout = cmp.Or(t.TransportTimeout, raftTimeout*multiplier)
	t.DiskTimeout = cmp.Or(t.DiskTimeout, 5*time.Second*multiplier)
	t.AutopilotInterval = cmp.Or(t.AutopilotInterval, time.Second)
	t.StabilizationTime = cmp.Or(t.StabilizationTime, 10*time.Second)
	t.DigestInterval = cmp.Or(t.DigestInterval, 10*time.Second)
	return cfg
}

const (
	maxBatch          = 512 // the most log entries in one write
	snapshotInterval  = 15 * time.Second
	snapshotThreshold = 4096 // how many new log entries trigger a snapshot
	trailingLogs      = 4096 // how many entries a snapshot leaves in the log, so that slow servers can catch up
)

// raftConfig returns the configuration for Raft. Raft sends true on leaderCh when this server becomes the leader, and
// false when it loses leadership.
func (cfg Config) raftConfig(leaderCh chan<- bool) *raft.Config {
	conf := raft.DefaultConfig()
	conf.LocalID = raft.ServerID(cfg.NodeID)
	conf.HeartbeatTimeout = cfg.Timers.Heartbeat
	conf.ElectionTimeout = cfg.Timers.Election
	conf.LeaderLeaseTimeout = cfg.Timers.Lease
	// An idle leader sends its commit index after one to two times CommitTimeout.
	conf.CommitTimeout = cfg.Timers.Heartbeat / 4
	conf.BatchApplyCh = true
	conf.MaxAppendEntries = maxBatch
	conf.SnapshotInterval = snapshotInterval
	conf.SnapshotThreshold = snapshotThreshold
	conf.TrailingLogs = trailingLogs
	conf.NotifyCh = leaderCh
	conf.Logger = raftLogger(cfg.Log)
	return conf
}
