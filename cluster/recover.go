package cluster

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"maps"
	"os"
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

// Recovery is a cluster's state as read from one server's files, used to recover a cluster that has lost a majority of
// its servers. berthd must not be running on that server.
type Recovery struct {
	View   state.View // includes every entry in the log, acknowledged or not
	Index  uint64     // the last log entry's index
	Term   uint64     // the last log entry's term
	Voters []raft.ServerID
	NodeID string        // this server's node ID
	RaftID raft.ServerID // this server's Raft ID

	// Replaced is set if the cluster was already recovered from another server, which disabled this one. It holds the
	// explanation for the operator.
	Replaced string

	dir           string
	raftGroup     model.RaftGroup // identifies the servers that shared the log before this recovery
	configuration raft.Configuration
	store         *state.Store     // the replicated state, rebuilt in memory
	stores        *raftstore.Store // the Raft log and snapshots on disk
	log           *slog.Logger
}

// OpenRecovery reads the latest snapshot and the log from the data directory dir, without changing anything. nodeID is
// the server's ID. If it's empty, the ID is read from dir. The caller must hold the directory's lock, and call Close
// when done.
func OpenRecovery(dir, nodeID string, log *slog.Logger) (_ *Recovery, err error) {
	raftDir := filepath.Join(dir, raftSubdir)
	if !raftstore.Exists(raftDir) {
		return nil, message.Errorf("no cluster found in %s", dir).Advise("Specify a server's data directory")
	}

	if nodeID == "" {
		nodeID, err = LoadNodeID(dir)
		if err != nil {
			return nil, err
		}
	}

	js, err := LoadJoinState(dir)
	if err != nil {
		return nil, err
	}

	r := &Recovery{NodeID: nodeID, RaftID: js.raftID(dir, nodeID), dir: dir, store: state.New(), log: log}
	r.store.OnPanic(newPanicLog(log).Record)
	r.stores, err = raftstore.Open(raftDir, string(r.RaftID), raftLogger(log), newFatalError())
	if err != nil {
		return nil, message.Errorf("%w", err).
			Advise("Nothing was changed. Try recovering on another server").
			Advise(restoreAdvice)
	}

	if err := raftstore.RecoverFaults(r.load); err != nil {
		if !isNewerData(err) {
			err = message.Errorf("can't read the cluster state in %s: %w", dir, err).
				Advise("Nothing was changed. Recover on another server, or restore a snapshot into a new cluster")
		}
		return nil, errors.Join(err, r.Close())
	}

	r.View = r.store.View()
	r.raftGroup = js.latestRaftGroup(r.View.Cluster().RaftGroup)
	if js.Successor.Group.HasReplaced(r.raftGroup) {
		r.Replaced = js.Successor.Reason
	}
	return r, nil
}

// Close closes the Raft log.
func (r *Recovery) Close() error { return r.stores.Close() }

// load applies the newest snapshot and all later log entries.
func (r *Recovery) load() error {
	history, err := readRaftHistory(r.stores, r.store.Restore, func(entry *raft.Log) error {
		_, err := r.store.ApplyInTerm(entry.Index, entry.Term, entry.Data)
		return err
	})
	if err != nil {
		return err
	}
	if r.store.View().Cluster() == nil {
		return errors.New("no cluster state found in the Raft log")
	}

	r.Index = history.index
	r.Term = history.term
	r.Voters = votersOf(history.configuration)
	r.configuration = history.configuration
	return nil
}

// IsOnlyVoter reports whether this server is the only voter. If so, the cluster has lost nothing and needs no recovery.
func (r *Recovery) IsOnlyVoter() bool { return slices.Equal(r.Voters, []raft.ServerID{r.RaftID}) }

// Recover makes this server the cluster's only server and keeps its state. It increments the incarnation (the count of
// restores and recoveries) and starts a new Raft group. Servers in different groups reject each other, so the other
// servers can't carry on with their old data.
//
// All of this is written as one snapshot, so Recover either succeeds completely or changes nothing.
func (r *Recovery) Recover(now time.Time) error {
	if r.IsOnlyVoter() {
		return errors.New("nothing to recover: this server is already the only voter")
	}

	raise := &state.RaiseIncarnation{RaftGroup: r.raftGroup.Successor(rand.Text())}
	entry, err := state.Encode(raise, state.Caller{Role: model.RoleSystem, Principal: r.NodeID}, now)
	if err != nil {
		return err
	}

	res, err := r.store.Recover(entry)
	if err != nil {
		return err
	}
	if res.Err != nil {
		return res.Err
	}

	// Keep the address that this server has in the old configuration.
	transport := newInmemTransport(string(r.RaftID))
	self := raft.Server{ID: r.RaftID, Address: transport.LocalAddr()}
	for _, s := range r.configuration.Servers {
		if s.ID == self.ID {
			self.Address = s.Address
		}
	}

	// Write the state as a snapshot whose Raft configuration lists only this server. It gets the index after the log's
	// last, because the snapshot of a clean stop may have the last. Raft orders snapshots with the same index by the
	// wall clock, which may have been set back since.
	recovered := raftHistory{
		index:              r.Index + 1,
		term:               r.Term,
		configuration:      raft.Configuration{Servers: []raft.Server{self}},
		configurationIndex: r.Index + 1,
	}
	if err := writeSnapshot(context.Background(), r.stores, recovered, transport, r.store.Snapshot()); err != nil {
		return fmt.Errorf("make this server the only voter: %w", err)
	}

	// Servers that join later must get the snapshot, because the log doesn't contain the recovery.
	if err := r.stores.Compact(recovered.index, 0); err != nil {
		return fmt.Errorf("delete the old Raft log: %w", err)
	}
	return nil
}

// recoveryContactTimeout is how long CheckOthersStopped waits for the other servers to answer.
const recoveryContactTimeout = 3 * time.Second

// CheckOthersStopped returns an error if berthd is running on another of the cluster's servers. That server may have
// newer data, and a recovery would stop it permanently.
func (r *Recovery) CheckOthersStopped(ctx context.Context) error {
	others := addressesOf(r.configuration, r.NodeID)
	if len(others) == 0 {
		return nil
	}

	// Check for the file first. keyring.Open would create it with a new certificate authority, which running servers
	// wouldn't recognize.
	keysPath := filepath.Join(r.dir, keysFile)
	if _, err := os.Stat(keysPath); errors.Is(err, fs.ErrNotExist) {
		return message.Errorf("%s is missing", keysPath).
			Advise("Nothing was changed. Copy the file from another server or a backup, or recover on another server")
	}

	keys, err := keyring.Open(keysPath)
	if err != nil {
		return err
	}

	// Issue a temporary certificate to connect with.
	authority := keys.Authority().WithRaftGroup(r.raftGroup)
	self, err := issueIdentity(authority, nil, trust.Peer{Node: r.NodeID, Role: trust.Server}, time.Now())
	if err != nil {
		return err
	}

	ctx, cancel := context.WithTimeout(ctx, recoveryContactTimeout)
	defer cancel()

	var mu sync.Mutex
	running := map[string]bool{}
	markRunning := func(node, address string) {
		mu.Lock()
		defer mu.Unlock()
		server := fmt.Sprintf("%s (%s)", nameOf(r.View, node), address)
		running[server] = true
	}

	// Try the addresses in the Raft configuration. A server that rejects the handshake is running too.
	config := link.Config{Identity: func() *trust.Identity { return self }, Admit: admitServers}
	var contacts sync.WaitGroup
	for id, address := range others {
		contacts.Go(func() {
			err := tryHandshake(ctx, address, config)
			if err == nil || errors.Is(err, link.ErrRefused) {
				markRunning(id, address)
			}
		})
	}

	// Servers may have moved, so try every other known address as well.
	js, _ := LoadJoinState(r.dir) // OpenRecovery has already read the file successfully
	for _, p := range probeAll(ctx, self, js.knownAddresses(r.dir), nil) {
		configuredAddress, isOther := others[p.Node]
		if p.Err == nil && isOther && configuredAddress != p.Address {
			markRunning(p.Node, p.Address)
		}
	}

	contacts.Wait()
	if len(running) == 0 {
		return nil
	}

	servers := slices.Sorted(maps.Keys(running))
	return message.Errorf("can't recover: berthd is still running on %s and may have newer data",
		strings.Join(servers, " and ")).
		Advise("If you can start a majority of the servers, do that instead").
		Advise("Otherwise, find the most up-to-date server (INDEX in `berth admin cluster status`), stop berthd on all servers, and recover on that one")
}
