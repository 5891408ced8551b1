package cluster

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"berth/cluster/link"
	"berth/cluster/trust"
	"berth/model"
	"berth/state"
	"berth/test/support/tier"
)

// askForRole sends the request for the files of a role with the identity in a data directory.
func askForRole(t *testing.T, dir string, c *testServer) (answer joinAnswer, own *trust.Identity, err error) {
	own, err = trust.LoadIdentity(filepath.Join(dir, identityFile))
	if err != nil {
		t.Fatal(err)
	}
	request := roleRequest{joinRequest: joinRequest{Address: "127.0.0.1:1", Version: state.Version, Now: c.cfg.Now()}}
	err = withLeader(func() error {
		return link.Call(t.Context(), link.JoinClient(c.Address(), c.AuthorityHash(), own), pathRole, request, &answer)
	})
	return answer, own, err
}

// waitForRestart waits until a node has ended with ErrRestart.
func waitForRestart(t *testing.T, end *fatalError, ended func() error) {
	t.Helper()
	eventually(t, "the node ends", func() bool { return end.Get() != nil })
	if err := ended(); !errors.Is(err, ErrRestart) {
		t.Fatalf("the node ended with %v", err)
	}
}

func (r *testServer) waitForDemotion(t *testing.T) {
	t.Helper()
	waitForRestart(t, r.fatal, func() error { return <-r.ended })
}

// startPromoted starts a worker as a server, as soon as the worker has the files of a server.
func startPromoted(t *testing.T, w *testWorker, listen string) *testServer {
	t.Helper()
	waitForRestart(t, w.fatal, w.ended)
	c := startUnready(t, Config{Dir: w.dir, NodeID: w.id, Listen: listen, Log: testLog(t, listen), Timers: fastTimers, RaftMultiplier: testMultiplier})
	waitReady(t, c.Cluster)
	return c
}

// The only server and a worker swap roles twice. A second worker is off during the first swap, and finds the new server
// after berthd connect.
func TestRolesSwap(t *testing.T) {
	tier.Invariant(t)
	onMemnet(t, func(t *testing.T) {
		first, listen := startFirstServer(t), freePort(t)
		w, absent := startWorker(t, first.joinWorker("gpu-1", ""), listen), first.joinWorker("gpu-2", "")
		first.propose(createWorkspace("ws-1"), admin)
		first.propose(&state.SetNodeRole{Node: w.id, Role: trust.Server}, admin)
		second := startPromoted(t, w, listen)
		oldCertificate := first.network.mesh.link
		second.propose(&state.SetNodeRole{Node: first.cfg.NodeID, Role: trust.Worker}, admin)
		first.waitForDemotion(t)

		oldFiles, err := NewOldFilesDir(first.cfg.Dir, "rejoin")
		if err != nil || os.WriteFile(filepath.Join(oldFiles, keysFile), first.FileContent(), 0o600) != nil {
			t.Fatal("can't keep the keys as berthd rejoin does:", err)
		}
		listen = freePort(t)
		w = startWorker(t, first.cfg.Dir, listen)
		w.waitForAddresses(t, second)
		for _, name := range []string{raftSubdir, keysFile, filepath.Join(filepath.Base(oldFiles), keysFile)} {
			if _, err := os.Stat(filepath.Join(w.dir, name)); !errors.Is(err, fs.ErrNotExist) {
				t.Errorf("the former server still has %s: %v", name, err)
			}
		}
		oldCertificate.Admit = admitServers
		if err := tryHandshake(t.Context(), second.Address(), oldCertificate); !errors.Is(err, link.ErrRefused) ||
			!strings.Contains(err.Error(), "is now a worker") {
			t.Errorf("Raft with the certificate of the former server: %v", err)
		}
		eventually(t, "berthd connect", func() bool {
			_, err := Connect(t.Context(), absent, []string{second.Address()})
			return err == nil
		})
		startWorker(t, absent, "").waitForAddresses(t, second)

		second.propose(&state.SetNodeRole{Node: w.id, Role: trust.Server}, admin)
		first = startPromoted(t, w, listen)
		first.propose(&state.SetNodeRole{Node: second.cfg.NodeID, Role: trust.Worker}, admin)
		second.waitForDemotion(t)
		first.propose(createWorkspace("ws-2"), admin)
		if first.View().Workspace("ws-1") == nil {
			t.Error("the state is lost")
		}
	})
}

// A host crashes after each step of a promotion, and of a demotion. The demotions are ordered while the host is off.
func TestRoleChangeAfterCrashes(t *testing.T) {
	onMemnet(t, func(t *testing.T) {
		c := startFirstServer(t)
		dir := c.joinWorker("gpu-1", "")
		node, _ := LoadNodeID(dir)
		crashAfter := func(steps int, role string) {
			c.propose(&state.SetNodeRole{Node: node, Role: role}, admin)
			eventually(t, "the demotion", func() bool { return c.View().Node(node).NextRole != trust.Worker })
			answer, own, err := askForRole(t, dir, c)
			if err != nil || len(answer.Keys) > 0 != (role == trust.Server) {
				t.Fatalf("a %s got %d bytes of keys: %v", role, len(answer.Keys), err)
			}
			files, err := newNodeFiles(dir, own, &answer, true)
			if err != nil {
				t.Fatal(err)
			}
			if err := runSteps(files.writeSteps()[:steps]); err != nil {
				t.Fatal(err)
			}
		}
		for steps := range 3 { // the third step writes the same node id again, and the fourth completes the change
			listen := freePort(t)
			crashAfter(steps, trust.Server)
			server := startPromoted(t, startWorker(t, dir, listen), listen)
			server.stop()
			crashAfter(steps, trust.Worker)
			cfg := server.cfg
			cfg.Store = state.New()
			startUnready(t, cfg).waitForDemotion(t)
			w := startWorker(t, dir, "")
			w.waitForAddresses(t, c)
			w.cancel()
			if err := w.ended(); err != nil {
				t.Fatal(err)
			}
		}
	})
}

// Only the host with the key of a node that an admin has chosen gets the keys of the cluster.
func TestWhoMayBecomeServer(t *testing.T) {
	tier.Invariant(t)
	onMemnet(t, func(t *testing.T) {
		c, other := startFirstServer(t), startFirstServer(t)
		hostile, chosen := c.joinWorker("hostile", ""), c.joinWorker("chosen", "")
		node, _ := LoadNodeID(chosen)
		c.propose(&state.SetNodeRole{Node: node, Role: trust.Server}, admin)
		// Two more certificates name the chosen node: the first has another key, and the second is from another authority.
		refused := []string{hostile}
		for _, authority := range []*trust.Authority{c.Authority(), other.Authority()} {
			identity, err := issueIdentity(authority, nil, trust.Peer{Node: node, Role: trust.Worker}, c.cfg.Now())
			if refused = append(refused, t.TempDir()); err != nil || identity.Save(filepath.Join(refused[len(refused)-1], identityFile)) != nil {
				t.Fatal(err)
			}
		}
		// A third certificate names a node that is a server already, so no command of the state checks the key.
		identity, err := issueIdentity(c.Authority(), nil, trust.Peer{Node: c.cfg.NodeID, Role: trust.Worker}, c.cfg.Now())
		if refused = append(refused, t.TempDir()); err != nil || identity.Save(filepath.Join(refused[len(refused)-1], identityFile)) != nil {
			t.Fatal(err)
		}
		for i, dir := range refused {
			if answer, _, err := askForRole(t, dir, c); model.CodeOf(err) != model.CodeDenied || len(answer.Keys) > 0 {
				t.Errorf("host %d got %d bytes of keys: %v", i, len(answer.Keys), err)
			}
		}

		startWorker(t, chosen, c.Address())
		eventually(t, "a host whose port is in use stays a worker", func() bool {
			n := c.View().Node(node)
			return n.Role == trust.Worker && n.NextRole == "" && strings.Contains(n.RoleProblem, "address already in use")
		})
		if _, err := os.Stat(filepath.Join(chosen, keysFile)); err == nil {
			t.Error("the worker has the keys")
		}
	})
}

// A worker with an order to become a server has an invalid address, an old berthd or a wrong clock. The node stays a worker,
// and gets no keys.
func TestFailedPromotionGivesNoKeys(t *testing.T) {
	tier.Invariant(t)
	onMemnet(t, func(t *testing.T) {
		c := startFirstServer(t)
		own, err := trust.LoadIdentity(filepath.Join(c.joinWorker("gpu-1", ""), identityFile))
		if err != nil {
			t.Fatal(err)
		}
		for problem, request := range map[string]joinRequest{
			"a DNS name": {Address: "no address", Version: state.Version, Now: c.cfg.Now()},
			"too old":    {Address: "127.0.0.1:1", Version: state.Version - 1, Now: c.cfg.Now()},
			"clock skew": {Address: "127.0.0.1:1", Version: state.Version, Now: c.cfg.Now().AddDate(0, 0, 1)},
		} {
			c.propose(&state.SetNodeRole{Node: own.Peer().Node, Role: trust.Server}, admin)
			var answer joinAnswer
			err = withLeader(func() error {
				return link.Call(t.Context(), link.JoinClient(c.Address(), c.AuthorityHash(), own), pathRole, roleRequest{joinRequest: request}, &answer)
			})
			if n := c.View().Node(own.Peer().Node); err == nil || len(answer.Keys)+len(answer.Chain) > 0 ||
				n.Role != trust.Worker || !strings.Contains(n.RoleProblem, problem) {
				t.Fatalf("%s: a %s with the problem %q got %d bytes of keys: %v", problem, n.Role, n.RoleProblem, len(answer.Keys), err)
			}
		}
	})
}

// A cluster from an old snapshot lists a server as a worker. The server must not delete the Raft log with the newer state.
func TestOtherRaftGroupDemotesNobody(t *testing.T) {
	onMemnet(t, func(t *testing.T) {
		c := startFirstServer(t)
		dir := c.joinWorker("gpu-1", "")
		worker, err := trust.LoadIdentity(filepath.Join(dir, identityFile))
		if err != nil {
			t.Fatal(err)
		}
		for group, demoted := range map[string]bool{c.raftGroup.ID: true, "other": false} {
			server, err := issueIdentity(c.Authority().WithRaftGroup(model.RaftGroup{ID: group}),
				worker, trust.Peer{Node: worker.Peer().Node, Role: trust.Server}, c.cfg.Now())
			if err != nil {
				t.Fatal(err)
			}
			w := roleWatcher{
				mesh:      &mesh{link: link.Config{Identity: func() *trust.Identity { return server }}},
				joinState: &savedJoinState{dir: dir, value: JoinState{Role: trust.Server}}, serverAddress: func() (string, error) { return "", nil },
			}
			var files *nodeFiles
			eventually(t, "an answer", func() bool {
				files, err = w.fetchRole(t.Context(), c.Address())
				return err == nil || strings.Contains(err.Error(), "berthd rejoin")
			})
			if (files != nil) != demoted {
				t.Errorf("group %s: demoted: %t, %v", group, files != nil, err)
			}
		}
	})
}

// A server without a leader misses promotions and joins, and must accept unknown servers, because an unknown server may be
// the leader. Servers that the state has as demoted or removed are still refused.
func TestServerWithoutLeaderAcceptsNewServers(t *testing.T) {
	onMemnet(t, func(t *testing.T) {
		all := startThree(t)
		c, ids := all[0], map[string]string{"joined": "unknown"}
		for _, name := range []string{"promoted", "demoted", "removed"} {
			ids[name], _ = LoadNodeID(c.joinWorker(name, ""))
		}
		c.propose(&state.RemoveNode{Node: ids["removed"]}, admin)
		c.propose(&state.SetNodeRole{Node: ids["demoted"], Role: trust.Server}, admin)
		c.propose(&state.PromoteNode{Node: ids["demoted"], Key: c.View().Node(ids["demoted"]).Key, Address: "127.0.0.1:1"}, system)
		c.propose(&state.SetNodeRole{Node: ids["demoted"], Role: trust.Worker}, admin)
		eventually(t, "the demotion", func() bool { return c.View().Node(ids["demoted"]).Role == trust.Worker })
		all[1].stop()
		all[2].stop()
		eventually(t, "the leader is lost", func() bool { return c.hasLostLeader() })
		for name, accepted := range map[string]bool{"joined": true, "promoted": true, "demoted": false, "removed": false} {
			if err := c.checkPeer(trust.Peer{Node: ids[name], Role: trust.Server}, ""); (err == nil) != accepted {
				t.Errorf("%s: %v", name, err)
			}
		}
	})
}
