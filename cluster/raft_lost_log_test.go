package cluster

import (
	"errors"
	"net/http"
	"os"
	"path/filepath"
	"testing"

	"berth/cluster/nodeapi"
	"berth/cluster/trust"
	"berth/model"
)

// TestOnlyServerLosesItsLog checks that the only server of a cluster with a worker starts without its Raft log, so
// that an operator can restore a snapshot there.
func TestOnlyServerLosesItsLog(t *testing.T) {
	onMemnet(t, func(t *testing.T) {
		c := startFirstServer(t)
		i := c.invite(trust.Worker, 1)
		if _, err := joinWithLeader(JoinConfig{Dir: t.TempDir(), Server: i.Address, Token: i.Token, Name: "gpu-1"}); err != nil {
			t.Fatal(err)
		}
		eventually(t, "Raft has the address of the server", func() bool {
			servers := c.raft.GetConfiguration().Configuration().Servers
			return len(servers) == 1 && string(servers[0].Address) == c.Address()
		})
		c.stop()
		if err := os.RemoveAll(filepath.Join(c.cfg.Dir, raftSubdir)); err != nil {
			t.Fatal(err)
		}
		again := startServer(t, "host-1", c.cfg.Dir)
		waitReady(t, again.Cluster)
		again.stop()
	})
}

// TestPortOpensForKnownNodes checks that a server whose state has other nodes opens its port, although nothing in
// its data directory says so. This is the situation after the restore of a snapshot on a new disk.
func TestPortOpensForKnownNodes(t *testing.T) {
	onMemnet(t, func(t *testing.T) {
		c := startFirstServer(t)
		i := c.invite(trust.Worker, 1)
		if _, err := joinWithLeader(JoinConfig{Dir: t.TempDir(), Server: i.Address, Token: i.Token, Name: "gpu-1"}); err != nil {
			t.Fatal(err)
		}
		c.stop()
		if err := os.Remove(filepath.Join(c.cfg.Dir, joinStateFile)); err != nil {
			t.Fatal(err)
		}
		again := startServer(t, "host-1", c.cfg.Dir)
		eventually(t, "the port is open", func() bool { return again.Address() != "" })
		again.stop()
	})
}

// TestConnectionError checks that a worker names the refusal of a server rather than a broken connection.
func TestConnectionError(t *testing.T) {
	joinState, err := openJoinState(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	if err := joinState.update(func(m *JoinState) {
		m.Servers = []nodeapi.ServerAddress{{Node: "s1"}, {Node: "s2"}, {Node: "s3"}}
	}); err != nil {
		t.Fatal(err)
	}
	w, removed := &Worker{joinState: joinState, mesh: &mesh{notifier: &notifier{}}}, model.Errorf(model.CodeDenied, "it was removed")
	w.mesh.dialErrors.Store("s1", errors.New("connection refused"))
	w.mesh.dialErrors.Store("s2", removed)
	w.mesh.dialErrors.Store("s3", errors.New("connection refused"))
	if err := w.ConnectionError(); !errors.Is(err, removed) {
		t.Errorf("%v, want the refusal", err)
	}
	defer w.mesh.add("s1", &peerConn{client: &http.Client{}})()
	if err := w.ConnectionError(); err != nil {
		t.Errorf("with a session: %v", err)
	}
}
