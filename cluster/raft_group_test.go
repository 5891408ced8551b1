package cluster

import (
	"context"
	"crypto/tls"
	"io"
	"log/slog"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"berth/cluster/link"
	"berth/cluster/nodeapi"
	"berth/cluster/trust"
	"berth/model"
	"berth/state"
	"berth/test/support/tier"
)

// listenAs opens a port with the certificate of a server in a Raft group, and returns its address.
func listenAs(t *testing.T, authority *trust.Authority, node string, group model.RaftGroup) string {
	t.Helper()
	identity, err := issueIdentity(authority.WithRaftGroup(group), nil, trust.Peer{Node: node, Role: trust.Server}, time.Now())
	if err != nil {
		t.Fatal(err)
	}
	port, err := link.Listen("127.0.0.1:0",
		link.Config{Identity: func() *trust.Identity { return identity }, Admit: func(trust.Peer, string) error { return nil }})
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	ended := make(chan error, 1)
	go func() {
		ended <- port.Run(ctx, http.NotFoundHandler(), func(s *link.Session) { _ = s.Serve(ctx, http.NotFoundHandler()) })
	}()
	t.Cleanup(func() {
		cancel()
		<-ended
	})
	return port.Addr().String()
}

// TestWorkerLeavesOldServers connects a worker to a server with the data from before a recovery, and then to the
// recovered server. The worker must leave the old server, and must refuse it also after a restart.
func TestWorkerLeavesOldServers(t *testing.T) {
	onMemnet(t, func(t *testing.T) {
		old, dir := startFirstServer(t), t.TempDir()
		i := old.invite(trust.Worker, 1)
		if _, err := joinWithLeader(JoinConfig{Dir: dir, Server: i.Address, Token: i.Token, Name: "worker"}); err != nil {
			t.Fatal(err)
		}
		w, err := OpenWorker(dir, slog.New(slog.DiscardHandler))
		if err != nil {
			t.Fatal(err)
		}
		w.SetAgent(nil)
		ctx, cancel := context.WithCancel(context.Background())
		ended := make(chan error, 1)
		go func() { ended <- w.Run(ctx) }()
		defer func() { cancel(); <-ended }()
		eventually(t, "a session with the old server", func() bool { return w.mesh.client(old.cfg.NodeID) != nil })

		address := listenAs(t, old.Authority(), "recovered", old.raftGroup.Successor("next"))
		w.updateJoinState(nodeapi.ClusterInfo{Servers: append(w.joinState.get().Servers, nodeapi.ServerAddress{Node: "recovered", Address: address})})
		eventually(t, "the old server is refused", func() bool {
			err := w.mesh.dialError(old.cfg.NodeID)
			return w.mesh.client(old.cfg.NodeID) == nil && err != nil && strings.Contains(err.Error(), "from before the cluster was recovered")
		})
		again, err := OpenWorker(dir, slog.New(slog.DiscardHandler))
		if err != nil {
			t.Fatal(err)
		}
		if err := again.checkRaftGroup(trust.Peer{Node: old.cfg.NodeID, Role: trust.Server}, old.raftGroup); err == nil {
			t.Error("after a restart the worker accepts the old server")
		}
	})
}

// TestTwoClustersFromOne starts a new cluster with the keys and the node id of a server, as an operator does who
// restores a snapshot after all servers were lost. A server of the old cluster then comes back. Neither cluster may
// change the other.
func TestTwoClustersFromOne(t *testing.T) {
	onMemnet(t, func(t *testing.T) {
		all := startThree(t)
		saved := all[0].savedState()
		var configs []Config
		for _, c := range all {
			c.stop()
			cfg := c.cfg
			cfg.Store, cfg.Listen = state.New(), c.Address()
			configs = append(configs, cfg)
		}
		fresh := configs[0]
		fresh.Dir = t.TempDir()
		keys, err := os.ReadFile(filepath.Join(configs[0].Dir, keysFile))
		if err == nil {
			err = os.WriteFile(filepath.Join(fresh.Dir, keysFile), keys, 0o600)
		}
		if err != nil {
			t.Fatal(err)
		}
		restored := startUnready(t, fresh)
		waitReady(t, restored.Cluster)
		restored.propose(&state.InitCluster{ID: "cluster-2", Name: "new", Workspace: "ws-new", Version: state.Version}, system)
		restored.restore(saved)
		restored.propose(createWorkspace("ws-restored"), admin)
		eventually(t, "the port is open", func() bool { return restored.Address() != "" })

		old := []*testServer{startUnready(t, configs[1]), startUnready(t, configs[2])}
		for _, c := range old {
			c.propose(createWorkspace("ws-"+c.cfg.Name), admin)
		}
		restored.propose(createWorkspace("ws-later"), admin)
		if v := restored.View(); v.Workspace("ws-restored") == nil || v.Workspace("ws-host-2") != nil {
			t.Error("the restored server has taken over data of the old cluster")
		}
		for _, c := range old {
			eventually(t, c.cfg.Name+" explains why it refuses the restored server", func() bool {
				return strings.Contains(c.refusals.get(fresh.NodeID), "Decide which data to keep")
			})
		}
	})
}

// TestRecoveryWhileOthersRun checks that a recovery isn't possible while berthd answers on another server.
func TestRecoveryWhileOthersRun(t *testing.T) {
	onMemnet(t, func(t *testing.T) {
		all := startThree(t)
		all[0].stop()
		r := openRecovery(t, all[0].cfg.Dir, all[0].cfg.NodeID)
		if err := r.CheckOthersStopped(t.Context()); err == nil || !strings.Contains(err.Error(), "still running on host-2 ("+all[1].Address()+") and host-3 (") {
			t.Errorf("while two servers run: %v", err)
		}
		all[1].stop()
		all[2].stop()
		if err := r.CheckOthersStopped(t.Context()); err != nil {
			t.Errorf("after their end: %v", err)
		}
	})
}

// TestRecoveryWithoutKeys checks that a server that has lost its keys doesn't make up new ones. The other servers
// wouldn't answer to those, so they would seem to be stopped.
func TestRecoveryWithoutKeys(t *testing.T) {
	onMemnet(t, func(t *testing.T) {
		all := startThree(t)
		all[0].stop()
		keys := filepath.Join(all[0].cfg.Dir, keysFile)
		if err := os.Remove(keys); err != nil {
			t.Fatal(err)
		}

		r := openRecovery(t, all[0].cfg.Dir, all[0].cfg.NodeID)
		if err := r.CheckOthersStopped(t.Context()); err == nil || !strings.Contains(err.Error(), "is missing") {
			t.Errorf("while two servers run: %v", err)
		}
		if _, err := os.Stat(keys); err == nil {
			t.Error("the check created new keys")
		}
	})
}

// TestForgedRecovery connects with a certificate that says that a recovery has replaced the server's Raft group, but
// that isn't from the cluster's authority. The server must go on.
func TestForgedRecovery(t *testing.T) {
	tier.Invariant(t)
	onMemnet(t, func(t *testing.T) {
		c := startFirstServer(t)
		address := c.invite(trust.Worker, 1).Address
		authority, err := trust.NewAuthority(time.Now())
		if err != nil {
			t.Fatal(err)
		}
		forged, err := issueIdentity(authority.WithRaftGroup(c.raftGroup.Successor("forged")), nil, trust.Peer{Node: "attacker", Role: trust.Server}, time.Now())
		if err != nil {
			t.Fatal(err)
		}
		raw, err := link.DefaultNetwork.Dial(t.Context(), "attacker", address)
		if err != nil {
			t.Fatal(err)
		}
		conn := tls.Client(raw, &tls.Config{InsecureSkipVerify: true, NextProtos: []string{"berth-raft"}, Certificates: []tls.Certificate{
			{Certificate: [][]byte{forged.Certificate().Raw, forged.Authority().Raw}, PrivateKey: forged.Key()}}})
		defer conn.Close()
		if answer, err := io.ReadAll(conn); err != nil || !strings.Contains(string(answer), "isn't signed by this cluster's CA") {
			t.Errorf("the server answers %q, %v", answer, err)
		}
		if err := c.fatal.Get(); err != nil {
			t.Errorf("the server has stopped: %v", err)
		}
	})
}

// A server that has just started can refuse a node before the server has read the node's name from its log. The advice
// for the operator must have the name nevertheless.
func TestRefusalBeforeNameIsKnown(t *testing.T) {
	onMemnet(t, func(t *testing.T) {
		c := startFirstServer(t)
		if c.checkRaftGroup(trust.Peer{Node: "late", Role: trust.Server}, model.RaftGroup{ID: "another"}) == nil {
			t.Fatal("a server of another Raft group may connect")
		}
		c.propose(&state.CreateToken{ID: "t1", Role: model.NodeWorker, Hash: "h"}, system)
		c.propose(&state.AdmitNode{Token: "t1", Secret: "h", Node: "late", Name: "host-2", Role: model.NodeWorker, Key: "k"}, system)
		if reasons := c.RefusedServers(); len(reasons) != 1 || !strings.HasPrefix(reasons[0], "host-2 ") {
			t.Errorf("%q", reasons)
		}
	})
}
