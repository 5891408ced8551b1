package cluster

import (
	"context"
	"errors"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/raft"
	"golang.org/x/sys/unix"

	"berth/cluster/raftstore"
	"berth/cluster/trust"
	"berth/model"
	"berth/state"
	"berth/test/support/need"
	"berth/test/support/tier"
)

// rejoinConfig returns the configuration with which a stopped server rejoins.
func rejoinConfig(cfg Config) JoinConfig { return JoinConfig{Dir: cfg.Dir, Listen: cfg.Listen} }

// damageLog makes the Raft log of a stopped server unreadable.
func damageLog(t *testing.T, cfg Config) {
	t.Helper()
	path := filepath.Join(cfg.Dir, raftSubdir, logFile)
	content, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	for i := range content[:len(content)/2] {
		content[i] ^= 0x55
	}
	if err := os.WriteFile(path, content, 0o600); err != nil {
		t.Fatal(err)
	}
}

// removeLog deletes the Raft log of a stopped server. If the folder is a mount point, the empty folder stays.
func removeLog(cfg Config) error {
	if err := os.RemoveAll(filepath.Join(cfg.Dir, raftSubdir)); !errors.Is(err, unix.EBUSY) {
		return err
	}
	return nil
}

// rejoin rejoins with a stopped server and starts the server.
func rejoin(t *testing.T, cfg Config) *testServer {
	t.Helper()
	got, err := Rejoin(t.Context(), rejoinConfig(cfg))
	if err != nil {
		t.Fatal(err)
	}
	if _, err := os.Stat(filepath.Join(got.MovedTo, joinStateFile)); err != nil || got.Role != trust.Server || got.Cluster != "test" {
		t.Errorf("rejoined: %+v, %v", got, err)
	}
	cfg.Store = state.New()
	r := startUnready(t, cfg)
	waitReady(t, r.Cluster)
	return r
}

// awaitVoters waits until exactly these servers vote, each with its present id in Raft.
func awaitVoters(t *testing.T, all ...*testServer) {
	t.Helper()
	want := map[raft.ServerID]bool{}
	for _, c := range all {
		want[c.raftID] = true
	}
	for _, c := range all {
		eventually(t, "the voters on "+c.cfg.Name, func() bool {
			known := c.raft.GetConfiguration().Configuration().Servers
			for _, s := range known {
				if !want[s.ID] || s.Suffrage != raft.Voter {
					return false
				}
			}
			return len(known) == len(want)
		})
	}
}

// A server with a lost, damaged or diverged log gets a vote again under its node id and with a new id in Raft. It has
// all acknowledged writes. That works again and again.
func TestRejoin(t *testing.T) {
	tier.Gate(t)
	need.Root(t)
	onMemnet(t, func(t *testing.T) {
		all := startThree(t)
		for name, harm := range map[string]func(Config) error{
			"damaged": func(cfg Config) error { damageLog(t, cfg); return nil },
			"lost":    removeLog,
			"diverged": func(cfg Config) error {
				return (&JoinState{Role: trust.Server, InQuorum: true, Diverged: "test", Servers: sortedAddresses(all[0].otherServers())}).save(cfg.Dir)
			},
			"secret.key lost":    func(cfg Config) error { return os.Remove(filepath.Join(cfg.Dir, keysFile)) },
			"secret.key damaged": func(cfg Config) error { return os.WriteFile(filepath.Join(cfg.Dir, keysFile), nil, 0o600) },
			"damaged on a disk of its own": func(cfg Config) error {
				dir := filepath.Join(cfg.Dir, raftSubdir)
				t.Cleanup(func() { _ = unix.Unmount(dir, unix.MNT_DETACH) })
				return errors.Join(unix.Mount("test", dir, "tmpfs", 0, "size=64m"), os.WriteFile(filepath.Join(dir, logFile), []byte("damaged"), 0o600))
			},
			"all but node.pem lost": func(cfg Config) error {
				return errors.Join(removeLog(cfg), os.Remove(filepath.Join(cfg.Dir, keysFile)), os.Remove(filepath.Join(cfg.Dir, nodeIDFile)))
			},
			"node.pem damaged, and node-id lost": func(cfg Config) error {
				damageLog(t, cfg)
				return errors.Join(os.WriteFile(filepath.Join(cfg.Dir, identityFile), []byte("damaged"), 0o600), os.Remove(filepath.Join(cfg.Dir, nodeIDFile)))
			},
			"node.pem lost": func(cfg Config) error { damageLog(t, cfg); return os.Remove(filepath.Join(cfg.Dir, identityFile)) },
		} {
			id := "ws-" + strings.NewReplacer(" ", "-", ".", "-", ",", "").Replace(name)
			all[1].propose(createWorkspace(id), admin)
			cfg, before := all[0].restartConfig(), all[0].raftID
			all[0].stop()
			if err := harm(cfg); err != nil {
				t.Fatal(err)
			}
			if _, err := os.Stat(filepath.Join(cfg.Dir, nodeIDFile)); err == nil {
				if _, err := Open(cfg); err == nil || !strings.Contains(err.Error(), "berthd rejoin") {
					t.Fatalf("%s: the server starts, or doesn't say how to go on: %v", name, err)
				}
			}
			r := rejoin(t, cfg)
			if _, err := raftstore.Open(filepath.Join(cfg.Dir, raftSubdir), string(before), raftLogger(slog.New(slog.DiscardHandler)), newFatalError()); err == nil {
				t.Errorf("%s: the new log can be used with the old id: %v", name, err)
			}
			if r.raftID == before || NodeOf(r.raftID) != cfg.NodeID {
				t.Errorf("%s: the id in Raft was %s and is %s", name, before, r.raftID)
			}
			if view, err := r.Consistent(t.Context()); err != nil || view.Workspace(id) == nil {
				t.Errorf("%s: an acknowledged write is gone: %v", name, err)
			}
			all = []*testServer{all[1], all[2], r}
			awaitVoters(t, all...)
		}
		if listed, err := all[0].Servers(t.Context()); err != nil || len(listed) != 3 {
			t.Errorf("the cluster lists %+v, %v", listed, err)
		}
	})
}

// A server that has lost cluster.json, but not its log, stops and names the command with an address. That works also
// after the server has rejoined.
func TestServerWithoutJoinStateFile(t *testing.T) {
	onMemnet(t, func(t *testing.T) {
		all := startThree(t)
		c := without(all, leader(t, all))[0]
		rest := without(all, c)
		for range 2 {
			cfg := c.restartConfig()
			c.stop()
			if err := os.Remove(filepath.Join(cfg.Dir, joinStateFile)); err != nil {
				t.Fatal(err)
			}
			err := <-startUnready(t, cfg).ended
			if err == nil {
				t.Fatal("the server runs, although no leader can reach it")
			}
			_, address, found := strings.Cut(err.Error(), "berthd rejoin ")
			if !found {
				t.Fatal(err)
			}
			j := rejoinConfig(cfg)
			j.Server = address
			if _, err := Rejoin(t.Context(), j); err != nil {
				t.Fatal(err)
			}
			cfg.Store = state.New()
			c = startUnready(t, cfg)
			awaitVoters(t, append(rest, c)...)
		}
	})
}

// A server that has lost its vote never votes again under the same id: a message for the old id doesn't reach the new
// server.
func TestRejoinedServerHasNoOldVote(t *testing.T) {
	tier.Invariant(t)
	onMemnet(t, func(t *testing.T) {
		all := startThree(t)
		c := without(all, leader(t, all))[0]
		rest := without(all, c)
		cfg, old := c.restartConfig(), c.raftID
		c.stop()
		damageLog(t, cfg)
		if _, err := Rejoin(t.Context(), rejoinConfig(cfg)); err != nil {
			t.Fatal(err)
		}
		for _, one := range rest { // so that no leader tells the new server of the term
			one.stop()
		}
		cfg.Store = state.New()
		again := startUnready(t, cfg)
		candidate := rest[0].restartConfig()
		candidate.Store = state.New()
		from := startUnready(t, candidate)
		ask := func(id raft.ServerID) (bool, error) {
			var out raft.RequestVoteResponse
			err := from.transport.RequestVote(id, raft.ServerAddress(again.Address()), &raft.RequestVoteRequest{
				RPCHeader: raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte("stale"), Addr: []byte("stale")}, Term: 1000,
			}, &out)
			return out.Granted, err
		}
		if granted, err := ask(old); err == nil || granted || !strings.Contains(err.Error(), "wrong Raft server") {
			t.Errorf("the vote of the lost log was given again: %v, %v", granted, err)
		}
		if granted, err := ask(again.raftID); err != nil || !granted {
			t.Errorf("the test shows nothing, because the server gives no vote at all: %v, %v", granted, err)
		}
	})
}

// The files of an interrupted Rejoin never let the server start, and another Rejoin completes them.
func TestInterruptedRejoin(t *testing.T) {
	onMemnet(t, func(t *testing.T) {
		all := startThree(t)
		c := all[2]
		rest := all[:2]
		cfg := c.restartConfig()
		c.stop()
		damageLog(t, cfg)
		j := rejoinConfig(cfg)
		for done := 0; ; done++ {
			identity, err := j.nodeIdentity()
			if err != nil {
				t.Fatal(err)
			}
			answer, err := j.askToRejoin(t.Context(), identity)
			if err != nil {
				t.Fatal(err)
			}
			r, err := j.newNodeFiles(identity, &answer, true)
			if err != nil {
				t.Fatal(err)
			}
			steps := r.rejoinSteps()
			if done == len(steps) {
				break
			}
			for _, step := range steps[:done] {
				if err := step(); err != nil {
					t.Fatal(err)
				}
			}
			cfg.Store = state.New()
			if _, err := Open(cfg); err == nil || !strings.Contains(err.Error(), "berthd rejoin") {
				t.Fatalf("after %d of %d steps, the server starts: %v", done, len(steps), err)
			}
		}
		awaitVoters(t, append(rest, rejoin(t, cfg))...)
	})
}

// Two servers have acknowledged a write, and one of them loses its log. As long as only the third server runs, which
// lacks the write, the server can't rejoin: they could go on without the write.
func TestRejoinNeedsMajority(t *testing.T) {
	onMemnet(t, func(t *testing.T) {
		all := startThree(t)
		a := leader(t, all)
		b, c := without(all, a)[0], without(all, a)[1]
		cfgA, cfgB, cfgC := a.restartConfig(), b.restartConfig(), c.restartConfig()
		eventually(t, "the address of the newest server on the disk of another", func() bool {
			m, err := LoadJoinState(cfgB.Dir)
			return err == nil && slices.Contains(m.knownAddresses(cfgB.Dir), c.Address())
		})
		c.stop()
		a.propose(createWorkspace("ws-1"), admin)
		b.stop()
		damageLog(t, cfgB)
		a.stop()
		c = startUnready(t, cfgC)
		refused := func(j JoinConfig) {
			t.Helper()
			ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
			defer cancel()
			_, err := Rejoin(ctx, j)
			if err == nil || !strings.Contains(err.Error(), "Start berthd on "+cfgA.Name) || !strings.Contains(err.Error(), "berthd recover on "+cfgC.Name) {
				t.Errorf("without a majority: %v", err)
			}
		}
		refused(rejoinConfig(cfgB))
		named := rejoinConfig(cfgB)
		named.Server = c.Address()
		refused(named)
		if found, err := filepath.Glob(filepath.Join(cfgB.Dir, "before-rejoin-*")); err != nil || len(found) > 0 {
			t.Errorf("a refused server has moved its files to %v, %v", found, err)
		}
		a = startUnready(t, cfgA)
		b = rejoin(t, cfgB)
		awaitVoters(t, a, b, c)
		for _, one := range []*testServer{a, b, c} {
			if view, err := one.Consistent(t.Context()); err != nil || view.Workspace("ws-1") == nil {
				t.Errorf("%s lacks an acknowledged write: %v", one.cfg.Name, err)
			}
		}
	})
}

// After a recovery, the two other servers rejoin at the same time with their old data.
func TestRejoinAfterRecovery(t *testing.T) {
	onMemnet(t, func(t *testing.T) {
		all := startThree(t)
		all[0].propose(createWorkspace("ws-1"), admin)
		var configs []Config
		for _, c := range all {
			configs = append(configs, c.restartConfig())
		}
		for _, c := range all {
			c.stop()
		}
		r := openRecovery(t, configs[0].Dir, configs[0].NodeID)
		if err := errors.Join(r.Recover(time.Now()), r.Close()); err != nil {
			t.Fatal(err)
		}
		first := startUnready(t, configs[0])
		waitReady(t, first.Cluster)
		again := []*testServer{first, rejoin(t, configs[1]), rejoin(t, configs[2])}
		awaitVoters(t, again...)
		if again[2].View().Workspace("ws-1") == nil {
			t.Error("the state is gone")
		}
	})
}

// A worker has lost its key. After an admin has reset the key, the worker joins as the same node.
func TestWorkerJoinsWithNewKey(t *testing.T) {
	tier.Invariant(t)
	onMemnet(t, func(t *testing.T) {
		c := startFirstServer(t)
		i, dir := c.invite(trust.Worker, 2), t.TempDir()
		j := JoinConfig{Dir: dir, Server: i.Address, Token: i.Token, Name: "gpu-1"}
		if _, err := joinWithLeader(j); err != nil {
			t.Fatal(err)
		}
		node, err := LoadNodeID(dir)
		if err := errors.Join(err, os.Remove(filepath.Join(dir, identityFile))); err != nil {
			t.Fatal(err)
		}
		if _, err := joinWithLeader(j); err == nil || !strings.Contains(err.Error(), "berth admin node reset-key gpu-1") {
			t.Errorf("without a reset: %v", err)
		}
		c.propose(&state.ResetNodeKey{Node: node}, admin)
		if _, err := joinWithLeader(j); err != nil {
			t.Fatal(err)
		}
		identity, err := trust.LoadIdentity(filepath.Join(dir, identityFile))
		if err != nil || identity.Peer().Node != node || c.checkPeer(identity.Peer(), trust.KeyHash(identity.Key().Public())) != nil {
			t.Errorf("the worker is %+v, %v; it was node %s", identity.Peer(), err, node)
		}
	})
}

// Only a member of the cluster can rejoin, only while it is stopped, and a worker gets no keys.
func TestWhoMayRejoin(t *testing.T) {
	tier.Invariant(t)
	onMemnet(t, func(t *testing.T) {
		all := startThree(t)
		c := all[0]
		if _, err := Rejoin(t.Context(), rejoinConfig(all[1].restartConfig())); model.CodeOf(err) != model.CodeConflict ||
			!strings.Contains(err.Error(), "Stop berthd first") {
			t.Errorf("a running server rejoins: %v", err)
		}
		i, dir := c.invite(trust.Worker, 1), t.TempDir()
		if _, err := joinWithLeader(JoinConfig{Dir: dir, Server: i.Address, Token: i.Token, Name: "gpu-1"}); err != nil {
			t.Fatal(err)
		}
		if err := errors.Join(CheckJoinStateKept(dir), CheckJoinStateKept(c.cfg.Dir), os.Remove(filepath.Join(dir, joinStateFile))); err != nil {
			t.Fatal(err)
		}
		if err := CheckJoinStateKept(dir); err == nil || !strings.Contains(err.Error(), "berthd rejoin ADDRESS") {
			t.Errorf("a worker without its addresses would create a cluster: %v", err)
		}
		if _, err := Rejoin(t.Context(), JoinConfig{Dir: dir}); err == nil || !strings.Contains(err.Error(), "berthd rejoin ADDRESS") {
			t.Errorf("a host that knows no server: %v", err)
		}
		j := JoinConfig{Dir: dir, Server: c.Address()}
		if got, err := Rejoin(t.Context(), j); err != nil || got.Role != trust.Worker {
			t.Errorf("a worker without its addresses: %+v, %v", got, err)
		}
		if m, err := LoadJoinState(dir); err != nil || m.Role != trust.Worker || len(m.Servers) != 3 {
			t.Errorf("the worker knows %+v, %v", m, err)
		}
		if _, err := os.Stat(filepath.Join(dir, keysFile)); !errors.Is(err, fs.ErrNotExist) {
			t.Errorf("a worker has the cluster's keys: %v", err)
		}
		node, err := LoadNodeID(dir)
		if err != nil {
			t.Fatal(err)
		}
		c.propose(&state.RemoveNode{Node: node}, admin)
		before := c.raft.LastIndex()
		if _, err := Rejoin(t.Context(), j); model.CodeOf(err) != model.CodeDenied || !strings.Contains(err.Error(), "was removed") {
			t.Errorf("a removed host: %v", err)
		}
		if c.raft.LastIndex() != before {
			t.Error("a removed host has caused an entry in the log")
		}
		outsider := startFirstServer(t)
		cfg := outsider.restartConfig()
		outsider.stop()
		if _, err := Rejoin(t.Context(), JoinConfig{Dir: cfg.Dir, Server: c.Address(), Listen: cfg.Listen}); !errors.Is(err, trust.ErrUnknownAuthority) {
			t.Errorf("a server of another cluster: %v", err)
		}
	})
}
