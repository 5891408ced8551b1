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
	Dir    string       // data directory; log and snapshots are in its folder raft
	NodeID string       // of this server, see LoadNodeID; never changes
	Name   string       // of this server, shown to people
	Store  *state.Store // an empty store, which Open fills
	Log    *slog.Logger // default: nothing is logged

	// LogSpace is the disk space in bytes that is reserved for Raft's log, so that the server continues
	// while other files fill the disk. 0 reserves nothing.
	LogSpace int64

	Prepare Prepare // default: commands enter the log unchanged
	// RunLeader is the leader's work. It starts when the state holds everything committed by
	// earlier leaders, and ctx ends with the leadership. After an error the next server becomes
	// the leader; if no server can, RunLeader is called again after a pause. After a nil error
	// RunLeader isn't called again in the same term, unless the host's clock is set forward.
	RunLeader func(ctx context.Context, term uint64) error
	// OnHeartbeat gets the heartbeats of all nodes, on the leader. Default: heartbeats are
	// ignored.
	OnHeartbeat func(model.Heartbeat)
	// GPUHistory returns this server's history of GPU use on one day for another server, see Cluster.GPUHistoryOf. May be
	// nil.
	GPUHistory func(model.Day) (json.RawMessage, error)
	// OnEvents gets the events of each log entry when this server applies it, except for entries that a restart
	// replays. The next entry waits until it returns. May be nil.
	OnEvents func([]state.EventRecord)

	// Listen is the address (host:port) for other hosts. The port opens with the first join
	// token. Empty: this server stays alone.
	Listen string
	// Advertise is the address of this server for all hosts. Empty: the address of this host on
	// its default route. The default port is the port of Listen.
	Advertise string
	// WebCertificate opens the port at once and lets API clients and browsers use HTTPS there, see
	// Cluster.WebListener. It returns the certificate for such a client; nil: the node's certificate.
	WebCertificate func(*tls.ClientHelloInfo) (*tls.Certificate, error)
	// MaxConnections limits the connections of HTTPS clients with valid credentials; 0: no limit.
	MaxConnections int
	Version        string // of this binary, shown to people

	Now    func() time.Time // default time.Now
	Timers Timers
	// RaftMultiplier multiplies the default timeouts between servers, for slow servers and long
	// distances; 0 is 1.
	RaftMultiplier int

	simulated *simulated // nil in production
}

// Prepare completes a command just before the command enters the log, on the leader, for example with ids. One
// goroutine at a time calls Prepare. A command for the log of a later term is prepared again.
type Prepare func(view state.View, cmd state.Command)

// simulated replaces disk and network in tests with simulated time.
type simulated struct {
	log       raftstore.LogStore
	transport fullTransport
	contact   func(ctx context.Context, from *Cluster, to string) // see Cluster.contactServers
	wall      func() time.Time                                    // the wall clock; nil: Config.Now
}

// Timers are the timeouts and intervals between servers. A zero value gets its default.
// Config.RaftMultiplier multiplies the first five defaults.
type Timers struct {
	Heartbeat         time.Duration // a follower without contact to a leader starts an election; default 200 ms
	Election          time.Duration // a candidate without a majority starts another election; default 200 ms
	Lease             time.Duration // a leader without contact to a quorum steps down; default 150 ms
	TransportTimeout  time.Duration // for connecting to another server, and for each answer to Raft; default 2 s
	DiskTimeout       time.Duration // a server whose disk needs longer for one write can't lead; default 5 s
	AutopilotInterval time.Duration // between checks of all servers by the leader; default 1 s
	StabilizationTime time.Duration // a new server must be healthy this long before its first vote; default 10 s
	DigestInterval    time.Duration // between comparisons of the servers' states; default 10 s, longer for large states
}

func (cfg Config) withDefaults() Config {
	if cfg.Log == nil {
		cfg.Log = slog.New(slog.DiscardHandler)
	}
	if cfg.Now == nil {
		cfg.Now = time.Now
	}
	if cfg.Prepare == nil {
		cfg.Prepare = func(state.View, state.Command) {}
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
	maxBatch          = 512 // log entries in one write
	snapshotInterval  = 15 * time.Second
	snapshotThreshold = 4096 // new log entries before the next snapshot
	trailingLogs      = 4096 // log entries kept before a snapshot, for slow servers
)

// raftConfig returns Raft's configuration. Raft sends true to leaderCh when this server
// becomes the leader, and false when it no longer is.
func (cfg Config) raftConfig(leaderCh chan<- bool) *raft.Config {
	conf := raft.DefaultConfig()
	conf.LocalID = raft.ServerID(cfg.NodeID)
	conf.HeartbeatTimeout = cfg.Timers.Heartbeat
	conf.ElectionTimeout = cfg.Timers.Election
	conf.LeaderLeaseTimeout = cfg.Timers.Lease
	conf.CommitTimeout = cfg.Timers.Heartbeat / 4 // an idle leader sends its commit index after one to two times this time
	conf.BatchApplyCh = true
	conf.MaxAppendEntries = maxBatch
	conf.SnapshotInterval = snapshotInterval
	conf.SnapshotThreshold = snapshotThreshold
	conf.TrailingLogs = trailingLogs
	conf.NotifyCh = leaderCh
	conf.Logger = raftLogger(cfg.Log)
	return conf
}
