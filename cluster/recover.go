package cluster

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"berth/cluster/keyring"
	"berth/cluster/link"
	"berth/cluster/raftstore"
	"berth/cluster/trust"
	"berth/internal/message"
	"berth/model"
	"berth/state"
)

// Recovery is the state of a cluster in the files of one server, for a cluster that has lost the
// majority of its servers. berthd must not run on this server.
type Recovery struct {
	View   state.View // all entries of the log, acknowledged or not
	Index  uint64     // of the last log entry
	Term   uint64     // of the last log entry
	Voters []raft.ServerID
	NodeID string        // of this server
	RaftID raft.ServerID // of this server

	Replaced string // why this server has stopped for good after another recovery; empty: it hasn't

	dir           string
	raftGroup     model.RaftGroup
	configuration raft.Configuration
	store         *state.Store
	stores        *raftstore.Store
	log           *slog.Logger
}

// OpenRecovery reads the newest snapshot and the log in a data directory, and changes
// nothing. nodeID is the id of the server; empty: the id in the data directory. The caller
// must hold the lock of the directory, and calls Close.
func OpenRecovery(dir, nodeID string, log *slog.Logger) (_ *Recovery, err error) {
	raftDir := filepath.Join(dir, raftFolder)
	if !raftstore.Exists(raftDir) {
		return nil, message.Errorf("no cluster found in %s", dir).Advise("Specify a server's data directory")
	}

	if nodeID == "" {
		if nodeID, err = LoadNodeID(dir); err != nil {
			return nil, err
		}
	}

	m, err := LoadJoinState(dir)
	if err != nil {
		return nil, err
	}

	r := &Recovery{NodeID: nodeID, RaftID: m.raftID(dir, nodeID), dir: dir, store: state.New(), log: log}
	r.store.OnPanic(newPanicLog(log).Record)
	if r.stores, err = raftstore.Open(raftDir, string(r.RaftID), raftLogger(log), newFatalError()); err != nil {
		return nil, message.Errorf("%w", err).Advise("Nothing was changed. Try recovering on another server").Advise(restoreAdvice)
	}

	if err := raftstore.RecoverFaults(r.load); isNewerData(err) {
		return nil, errors.Join(err, r.Close())
	} else if err != nil {
		return nil, errors.Join(message.Errorf("can't read the cluster state in %s: %w", dir, err).
			Advise("Nothing was changed. Recover on another server, or restore a snapshot into a new cluster"), r.Close())
	}

	r.View = r.store.View()
	r.raftGroup = m.latestRaftGroup(r.View.Cluster().RaftGroup)
	if m.Successor.Group.HasReplaced(r.raftGroup) {
		r.Replaced = m.Successor.Reason
	}
	return r, nil
}

// Close closes the files.
func (r *Recovery) Close() error { return r.stores.Close() }

// load applies the newest snapshot and all later log entries.
func (r *Recovery) load() error {
	h, err := readRaftHistory(r.stores, r.store.Restore, func(entry *raft.Log) error {
		_, err := r.store.ApplyInTerm(entry.Index, entry.Term, entry.Data)
		return err
	})
	if err == nil && r.store.View().Cluster() == nil {
		return errors.New("no cluster state found in the Raft log")
	}
	r.Index, r.Term, r.Voters, r.configuration = h.index, h.term, votersOf(h.configuration), h.configuration
	return err
}

// IsOnlyVoter reports whether this server is the only voter. Then the cluster has lost
// nothing and needs no recovery.
func (r *Recovery) IsOnlyVoter() bool { return slices.Equal(r.Voters, []raft.ServerID{r.RaftID}) }

// Recover makes this server the only server of the cluster, keeps its state, raises the incarnation (the counter of
// restores and recoveries), and begins a new Raft group. Servers of different groups refuse each other, so the other
// servers can't go on with their old data. One snapshot holds all of that, so Recover succeeds completely or changes
// nothing.
func (r *Recovery) Recover(now time.Time) error {
	if r.IsOnlyVoter() {
		return errors.New("nothing to recover: this server is already the only voter")
	}

	entry, err := state.Encode(&state.RaiseIncarnation{RaftGroup: r.raftGroup.Successor(rand.Text())},
		state.Caller{Role: model.RoleSystem, Principal: r.NodeID}, now)
	if err != nil {
		return err
	}

	if res, err := r.store.Recover(entry); err != nil {
		return err
	} else if res.Err != nil {
		return res.Err
	}

	transport := newInmemTransport(string(r.RaftID))
	self := raft.Server{ID: r.RaftID, Address: transport.LocalAddr()}
	for _, s := range r.configuration.Servers {
		if s.ID == self.ID {
			self.Address = s.Address
		}
	}

	conf := Config{NodeID: r.NodeID, Log: r.log}.withDefaults().raftConfig(nil)
	conf.LocalID = r.RaftID
	err = raftstore.RecoverFaults(func() error {
		return raft.RecoverCluster(conf, recoveredFSM{r.store}, r.stores, r.stores, r.stores.Snapshots(), transport,
			raft.Configuration{Servers: []raft.Server{self}})
	})

	if err != nil {
		return fmt.Errorf("make this server the only voter: %w", err)
	}
	return nil
}

// recoveredFSM lets raft.RecoverCluster write the state from Recovery.load. It ignores the log
// entries from RecoverCluster, because RecoverCluster ignores errors of Apply.
type recoveredFSM struct{ store *state.Store }

func (recoveredFSM) Apply(*raft.Log) any { return nil }

func (recoveredFSM) Restore(r io.ReadCloser) error { return r.Close() }

func (r recoveredFSM) Snapshot() (raft.FSMSnapshot, error) {
	return fsmSnapshot{Snapshot: r.store.Snapshot()}, nil
}

// recoveryContactTimeout is how long CheckOthersStopped waits for an answer of the other servers.
const recoveryContactTimeout = 3 * time.Second

// CheckOthersStopped returns an error if berthd answers on another server of the cluster. Its data may be newer, and
// after a recovery that server would stop for good.
func (r *Recovery) CheckOthersStopped(ctx context.Context) error {
	others := addressesOf(r.configuration, r.NodeID)
	if len(others) == 0 {
		return nil
	}

	keys, err := keyring.Open(filepath.Join(r.dir, keysFile))
	if err != nil {
		return err
	}

	self, err := issueIdentity(keys.Authority().WithRaftGroup(r.raftGroup), nil, trust.Peer{Node: r.NodeID, Role: trust.Server}, time.Now())
	if err != nil {
		return err
	}

	ctx, cancel := context.WithTimeout(ctx, recoveryContactTimeout)
	defer cancel()

	config := link.Config{Identity: func() *trust.Identity { return self }, Admit: admitServers}
	var mu sync.Mutex
	var contacts sync.WaitGroup
	running := map[string]bool{}
	for id, address := range others {
		contacts.Go(func() {
			if err := tryHandshake(ctx, address, config); err == nil || errors.Is(err, link.ErrRefused) {
				mu.Lock()
				defer mu.Unlock()
				running[fmt.Sprintf("%s (%s)", nameOf(r.View, id), address)] = true
			}
		})
	}

	m, _ := LoadJoinState(r.dir)                                          // OpenRecovery has read the file
	for _, p := range probeAll(ctx, self, m.knownAddresses(r.dir), nil) { // servers may have new addresses
		if address, isOther := others[p.Node]; p.Err == nil && isOther && address != p.Address {
			mu.Lock()
			running[fmt.Sprintf("%s (%s)", nameOf(r.View, p.Node), p.Address)] = true
			mu.Unlock()
		}
	}

	contacts.Wait()
	if len(running) == 0 {
		return nil
	}

	return message.Errorf("can't recover: berthd is still running on %s and may have newer data",
		strings.Join(slices.Sorted(maps.Keys(running)), " and ")).
		Advise("If you can start a majority of the servers, do that instead").
		Advise("Otherwise, find the most up-to-date server (INDEX in `berth admin cluster status`), stop berthd on all servers, and recover on that one")
}
