// Package cluster replicates the cluster state with Raft and connects the cluster's nodes to each other.
//
// A node is either a server, which has a copy of the Raft log and runs a Cluster, or a worker, which has none and runs
// a Worker. The state changes only through commands, each of which becomes an entry in the log. Any server accepts
// commands, serves reads and admits new nodes. Only the leader performs the leader's duties (see Config.RunLeader).
package cluster

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"berth/cluster/digest"
	"berth/cluster/keyring"
	"berth/cluster/nodeapi"
	"berth/cluster/raftstore"
	"berth/model"
	"berth/state"
)

// Cluster is one server's part of the cluster. Open reads the data directory, opens the cluster port (where other
// nodes connect) and starts Raft. Run performs the leader's duties whenever this server is the leader, and Close shuts
// everything down.
//
// A Cluster is safe for concurrent use.
type Cluster struct {
	*lifecycle
	Panics   *PanicLog
	cfg      Config
	log      *slog.Logger
	openedAt time.Time
	shutdown func() error // calls closeAll once

	stopRequested atomic.Bool // Run's context was canceled, so closeAll takes a snapshot

	// Open reads these fields from the data directory.
	*keyring.Keyring
	joinState    *savedJoinState // the contents of cluster.json
	stores       *raftstore.Store
	raftID       raft.ServerID
	raftGroup    model.RaftGroup   // identifies the servers that share this log; never changes while berthd runs
	savedServers map[string]string // the other servers' addresses at startup, keyed by node ID

	// These fields serve the cluster port, which opens before Raft starts.
	network  *network
	refusals refusals               // why other servers were rejected
	reports  nodeapi.RequestLimiter // limits the reports that agents send

	// These fields are Raft and the parts that depend on it.
	raft      *raft.Raft
	transport raft.Transport
	fsm       *fsm
	leaderCh  chan bool // true when this server becomes the leader, false when it loses leadership
	leader    *leaderClient
	*proposer
	*reader

	// These fields are nil until the daemon calls SetAgent, SetAPI and SetInputs.
	agent  atomic.Pointer[model.NodeService]
	api    atomic.Pointer[http.Handler]
	inputs atomic.Pointer[nodeapi.InputsFunc]

	autopilot atomic.Pointer[autopilotLoop] // nil unless this server is the leader
	termsLed  atomic.Uint64                 // how many terms this server has led since Open
}

// Open reads the latest snapshot and the log from cfg.Dir and starts Raft. If the directory is empty, it creates a
// cluster with this server as the only voter. If the files are corrupt, it fails and leaves them untouched.
//
// The caller must then call Run or Close.
func Open(cfg Config) (*Cluster, error) {
	if cfg.Dir == "" || cfg.NodeID == "" || cfg.Store == nil {
		return nil, errors.New("cluster: Config needs Dir, NodeID and Store")
	}

	cfg = cfg.withDefaults()
	c := &Cluster{
		lifecycle: newLifecycle(),
		cfg:       cfg,
		log:       cfg.Log,
		openedAt:  cfg.Now(),
		leaderCh:  make(chan bool, 8),
	}
	c.shutdown = sync.OnceValue(c.closeAll)
	c.fsm = &fsm{store: cfg.Store, fatal: c.fatal, digests: digest.NewDigester(cfg.Timers.DigestInterval, c.log)}
	c.Panics = newPanicLog(c.log)
	cfg.Store.OnPanic(c.Panics.Record)

	var err error
	c.joinState, err = openJoinState(cfg.Dir)
	if err != nil {
		return nil, err
	}
	c.raftID = c.joinState.value.raftID(cfg.Dir, cfg.NodeID)

	if err := c.openKeys(); err != nil {
		return nil, err
	}
	if err := c.openStores(); err != nil {
		return nil, c.joinState.withAdvice(err)
	}
	if err := c.openRaftGroup(); err != nil {
		return nil, errors.Join(c.joinState.withAdvice(err), c.stores.Close())
	}

	// Digests are checksums of the state that servers compare. InQuorum means that this server has shared its log with
	// others. A server that has always been alone has nobody to compare with.
	if c.joinState.get().InQuorum {
		c.fsm.digests.Enable()
	}

	c.network = c.newNetwork()
	if err := c.start(); err != nil {
		return nil, errors.Join(err, c.network.close(), c.stores.Close())
	}
	c.stopIfJoinStateLost()
	close(c.started)

	// Start the background tasks, which run until Close.
	c.tasks.Go(c.watchLeader)
	c.tasks.Go(c.registerWhenReady)
	c.tasks.Go(c.announceCommits)
	c.tasks.Go(c.snapshotAfterPanics)
	c.tasks.Go(c.snapshotNewVersions)
	if cfg.Listen != "" {
		c.tasks.Go(func() {
			c.network.mesh.renewIdentity(c.ctx, &c.network.identity, cfg.Now, c.network.renewIdentity)
		})
		c.tasks.Go(c.network.disconnectRemovedNodes)
		c.startMesh()
	}
	return c, nil
}

// start brings up the network and then Raft. In between, it asks the other servers whether berthd recover has rebuilt
// the cluster without this server, in which case Raft must not start.
func (c *Cluster) start() error {
	if err := c.network.open(); err != nil {
		return err
	}
	if err := c.contactServers(); err != nil {
		return err
	}
	return c.startRaft()
}

// startMesh starts the tasks that stay connected to the other servers, find servers whose address has changed, and
// watch for this server's demotion to a worker.
func (c *Cluster) startMesh() {
	search := &serverSearch{
		mesh:        c.network.mesh,
		joinState:   c.joinState,
		listed:      c.listAndSaveServers,
		lacksLeader: func() bool { return c.leader.route().leader == "" },
	}

	role := &roleWatcher{
		mesh:          c.network.mesh,
		joinState:     c.joinState,
		isPromoted:    func() bool { return false }, // only a worker can be promoted
		serverAddress: func() (string, error) { return c.Address(), nil },
	}

	c.tasks.Go(func() { c.network.mesh.maintain(c.ctx, search.serversToDial) })
	c.tasks.Go(func() { search.run(c.ctx) })
	c.tasks.Go(func() { role.run(c.ctx, c.fatal) })
}

// openStores opens the Raft log and the snapshot store.
func (c *Cluster) openStores() (err error) {
	logger := raftLogger(c.log)
	if sim := c.cfg.simulated; sim != nil {
		c.stores, err = raftstore.New(c.cfg.Dir, sim.log, logger, c.fatal)
		return err
	}

	if err := c.joinState.checkUsable(); err != nil {
		return err
	}
	c.stores, err = raftstore.Open(filepath.Join(c.cfg.Dir, raftSubdir), string(c.raftID), logger, c.fatal)
	if err != nil {
		return err
	}

	if c.cfg.LogSpace > 0 {
		if err := c.stores.ReserveLogSpace(c.cfg.LogSpace); err != nil {
			c.log.Warn("failed to reserve disk space for the Raft log; this server may stop if the disk fills up",
				"error", err)
		}
	}
	return nil
}

// startRaft starts Raft and creates the parts of the Cluster that depend on it.
func (c *Cluster) startRaft() error {
	c.transport = c.newRaftTransport()
	conf := c.cfg.raftConfig(c.leaderCh)
	conf.LocalID = c.raftID

	joined := c.joinState.get().Joined
	if joined {
		if err := c.stores.MarkOwner(string(c.raftID)); err != nil {
			return err
		}
		// This must come after MarkOwner. checkUsable takes InQuorum without an owner to mean that the log was lost, so
		// in the opposite order, a crash between the two writes would keep the server from starting.
		if err := c.markInQuorum(); err != nil {
			return err
		}
	}

	err := raftstore.RecoverFaults(func() error {
		// Create the initial Raft configuration. A server that has joined a cluster gets it from the leader instead.
		if !joined {
			if err := c.stores.Bootstrap(conf, c.transport); err != nil {
				return err
			}
		}

		if err := c.observeNewEvents(); err != nil {
			return err
		}

		// Cache the latest entries, because replication reads them next.
		cachedLog, err := raft.NewLogCache(maxBatch, c.stores)
		if err != nil {
			return err
		}
		c.raft, err = raft.NewRaft(conf, c.fsm, cachedLog, c.stores, c.stores.Snapshots(), c.transport)
		return err
	})
	if err != nil {
		return c.explainRaftStartError(err)
	}

	c.leader = &leaderClient{nodeID: c.cfg.NodeID, raft: c.raft, mesh: c.network.mesh}
	c.proposer = &proposer{
		onPanic:   c.Panics.Record,
		lifecycle: c.lifecycle,
		leader:    c.leader,
		raft:      c.raft,
		fsm:       c.fsm,
		prepare:   c.cfg.Prepare,
		queue:     make(chan *proposal),
	}
	c.reader = newReader(c)
	return nil
}

// explainRaftStartError returns the error to report when Raft fails to start with err. It blames the files in the data
// directory (raftstore.Untrusted), unless a fatal error gives another cause, such as a full disk.
func (c *Cluster) explainRaftStartError(err error) error {
	if fatal := c.fatal.Get(); fatal != nil {
		blamesFiles := errors.Is(fatal, raftstore.ErrUntrusted)
		if !blamesFiles {
			return fatal
		}
		err = fatal
	}
	err = fmt.Errorf("start Raft from %s: %w", c.stores.Dir(), err)
	return c.joinState.withAdvice(raftstore.Untrusted(err))
}

// observeNewEvents passes the events of future log entries to Config.OnEvents. It must be called before Raft starts.
//
// Raft applies the stored log again after every start, and doesn't record how far the previous process got. So the
// events of all stored entries are skipped. No event is ever repeated, but events are lost if the previous process had
// stored an entry without applying it.
func (c *Cluster) observeNewEvents() error {
	if c.cfg.OnEvents == nil {
		return nil
	}

	lastStored, err := c.stores.LastIndex()
	if err != nil {
		return err
	}

	c.cfg.Store.OnEvents(func(logIndex uint64, events []state.EventRecord) {
		if logIndex > lastStored {
			c.cfg.OnEvents(events)
		}
	})
	return nil
}

// Run performs the leader's duties whenever this server is the leader. It returns nil once ctx is canceled, and
// ErrRestart if this node has become a worker. Any other error, such as a log that can't be written or applied, means
// that the daemon must exit.
//
// Before it returns, Run rejects new commands, stops the leader's duties, stops Raft and closes the files, in that
// order. If ctx was canceled and nothing has failed, it takes a snapshot after Raft has stopped.
func (c *Cluster) Run(ctx context.Context) error {
	terms := newTermRunner(ctx, c.runTerm)
	for done := false; !done; {
		select {
		case <-ctx.Done():
			c.stopRequested.Store(true)
			done = true
		case <-c.fatal.Done():
			done = true
		case <-c.closed:
			done = true
		case isLeader := <-c.leaderCh:
			terms.setLeading(isLeader)
		}
	}

	c.stop()
	c.waitUnlessFatal(terms.end())
	c.transferLeadership()

	err := errors.Join(c.fatal.Get(), c.Close())
	return finishRoleChange(err)
}

// transferLeadership hands leadership to another server before this one shuts down. Otherwise the others would only
// notice the missing leader after a timeout.
func (c *Cluster) transferLeadership() {
	if c.fatal.Get() != nil || c.raft.State() != raft.Leader || len(c.otherServers()) == 0 {
		return
	}
	if err := c.raft.LeadershipTransfer().Error(); err != nil {
		c.log.Info("failed to transfer leadership; the remaining servers will hold an election", "error", err)
	}
}

// fatalWait is how long a server waits for the leader's duties to stop after a fatal error.
const fatalWait = time.Second

// waitUnlessFatal waits until done is closed, but no longer than fatalWait after a fatal error. The leader's duties
// call Raft, which may never answer after such an error: Raft's main goroutine may have exited, or this server may
// remain the leader with an unreadable log.
func (c *Cluster) waitUnlessFatal(done <-chan struct{}) {
	if finished := waitFor(c.fatal, done, nil); !finished { // c.fatal is a context that ends with a fatal error
		waitFor(context.Background(), done, time.After(fatalWait))
	}
}

// Close stops Raft and closes the files. Run calls it before returning. All acknowledged writes are already on disk, so
// Close by itself takes no snapshot.
func (c *Cluster) Close() error { return c.shutdown() }

func (c *Cluster) closeAll() error {
	c.stop()
	err := c.raft.Shutdown().Error()
	if t, ok := c.transport.(raft.WithClose); ok {
		err = errors.Join(err, t.Close())
	}

	err = errors.Join(err, c.network.close())
	c.fsm.digests.Stop()

	// After a fatal error, the state may not be the one that the log gives.
	if c.stopRequested.Load() && c.fatal.Get() == nil {
		if err := c.snapshotAtStop(); err != nil {
			c.log.Warn("failed to take a snapshot while stopping; the next start will replay the Raft log", "error", err)
		}
	}

	err = errors.Join(err, c.stores.Close())
	close(c.closed)
	if err != nil {
		return fmt.Errorf("close cluster: %w", err)
	}
	return nil
}

// View returns an immutable snapshot of this server's current state. It may lag behind the leader's if this server is
// a follower or has just started.
func (c *Cluster) View() state.View { return c.fsm.view() }
