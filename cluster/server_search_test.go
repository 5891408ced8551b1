package cluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"berth/cluster/trust"
	"berth/internal/retry"
	"berth/model"
	"berth/state"
	"berth/test/support/tier"
)

// testNames has the IP addresses of DNS names in tests.
var testNames sync.Map

func init() {
	lookupHost = func(ctx context.Context, host string) ([]string, error) {
		if ips, found := testNames.Load(host); found {
			return ips.([]string), nil
		}
		return net.DefaultResolver.LookupHost(ctx, host)
	}
}

// testWorker is a Worker with a running Run, which sends heartbeats.
type testWorker struct {
	*Worker
	id     string
	cancel context.CancelFunc
	ended  func() error // waits for the end of Run
}

// joinWorker joins a new host as a worker through an address, and returns the data directory of the host.
func (r *testServer) joinWorker(name, address string) string {
	r.t.Helper()
	dir, i := r.t.TempDir(), r.invite(trust.Worker, 1)
	if _, err := joinWithLeader(JoinConfig{Dir: dir, Server: cmp.Or(address, i.Address), Token: i.Token, Name: name}); err != nil {
		r.t.Fatal(err)
	}
	return dir
}

// startWorker starts a worker that would use the address listen as a server.
func startWorker(t testing.TB, dir, listen string) *testWorker {
	t.Helper()
	w, err := OpenWorker(dir, cmp.Or(testLog(t, "worker"), slog.New(slog.DiscardHandler)))
	if err != nil {
		t.Fatal(err)
	}
	w.SetAgent(nil)
	w.AllowPromotion(listen, "", func() error { return nil })
	ctx, cancel := context.WithCancel(context.Background())
	out := &testWorker{Worker: w, id: w.identity.Load().Peer().Node, cancel: cancel}
	var tasks sync.WaitGroup
	tasks.Go(func() {
		defer cancel()
		err = w.Run(ctx)
	})
	tasks.Go(func() {
		for retry.Sleep(ctx, 100*time.Millisecond, nil) {
			_ = w.Heartbeat(ctx, model.Heartbeat{Node: out.id}) // repeated
		}
	})
	out.ended = func() error {
		tasks.Wait()
		return err
	}
	t.Cleanup(func() {
		cancel()
		tasks.Wait()
	})
	return out
}

// waitForAddresses waits until the worker has a session with each server, and has saved the present addresses. The
// worker gets the addresses from Raft's configuration.
func (w *testWorker) waitForAddresses(t *testing.T, servers ...*testServer) {
	t.Helper()
	want := map[string]string{}
	for _, c := range servers {
		want[c.cfg.NodeID] = c.Address()
	}
	eventually(t, "the worker has the addresses of the servers", func() bool {
		m, err := LoadJoinState(w.dir)
		return err == nil && slices.Equal(m.Servers, sortedAddresses(want)) && len(w.ConnectedServers()) == len(servers)
	})
}

// moveServers restarts servers at other addresses. All servers stop before the first server starts.
func moveServers(t *testing.T, all []*testServer, addresses ...string) (moved []*testServer) {
	for _, c := range all {
		c.stop()
	}
	for i, c := range all {
		cfg := c.cfg
		cfg.Store, cfg.Listen = state.New(), addresses[i]
		moved = append(moved, startUnready(t, cfg))
	}
	return moved
}

// samePort returns unused addresses with one port, as the addresses of a DNS name have.
func samePort(t *testing.T, n int) (addresses, ips []string, port string) {
	_, port, _ = net.SplitHostPort(freePort(t))
	for range n {
		ip, _, _ := net.SplitHostPort(freePort(t))
		addresses, ips = append(addresses, net.JoinHostPort(ip, port)), append(ips, ip)
	}
	return addresses, ips, port
}

// All servers get new addresses at once, and all nodes find the servers by the DNS name in the settings of the cluster.
// The name also resolves to a server of another cluster.
func TestServersFoundByName(t *testing.T) {
	tier.Invariant(t)
	onMemnet(t, func(t *testing.T) {
		all := startThree(t)
		w := startWorker(t, all[0].joinWorker("gpu-1", ""), "")
		addresses, ips, port := samePort(t, 4)
		name := "servers-" + port + ".test"
		all[0].propose(&state.UpdateCluster{ServerAddresses: &[]string{strings.ToUpper(name) + ":" + port}}, admin)
		for _, dir := range []string{all[0].cfg.Dir, all[1].cfg.Dir, all[2].cfg.Dir, w.dir} {
			eventually(t, "the name is on the disk", func() bool {
				m, err := LoadJoinState(dir)
				return err == nil && slices.Equal(m.ServerAddresses, []string{name + ":" + port})
			})
		}
		w.waitForAddresses(t, all...)
		outsider := startFirstServer(t)
		outsider.invite(trust.Worker, 1)
		moveServers(t, []*testServer{outsider}, addresses[3])
		testNames.Store(name, ips[3:])
		all = moveServers(t, all, addresses...)
		eventually(t, "the worker says where it has searched", func() bool {
			text := fmt.Sprint(w.ConnectionError())
			return strings.Contains(text, name+" = "+addresses[3]+" (different cluster)") && strings.Contains(text, "berthd connect")
		})
		testNames.Store(name, ips)
		w.waitForAddresses(t, all...)
		all[2].propose(createWorkspace("ws-1"), admin)
	})
}

// The cluster has no DNS name. First a single server moves, then the servers swap addresses. At last all servers move,
// and berthd connect runs on the first server and on the worker.
func TestServersFoundWithoutName(t *testing.T) {
	onMemnet(t, func(t *testing.T) {
		all := startThree(t)
		w := startWorker(t, all[0].joinWorker("gpu-1", ""), "")
		w.waitForAddresses(t, all...)
		all[2] = moveServers(t, all[2:], freePort(t))[0]
		w.waitForAddresses(t, all...)

		all = moveServers(t, all, all[1].Address(), all[2].Address(), all[0].Address())
		w.waitForAddresses(t, all...)

		old := all[1].Address()
		all = moveServers(t, all, freePort(t), freePort(t), freePort(t))
		eventually(t, "a server says where it has searched", func() bool {
			return strings.Contains(all[0].ExplainNoLeader(), old+" (connection refused)")
		})
		for _, wrong := range []string{old, all[0].Address(), "10.0.0.256"} {
			if _, err := Connect(t.Context(), all[0].cfg.Dir, []string{wrong}); err == nil {
				t.Errorf("%s was accepted as the address of another server", wrong)
			}
		}
		for dir, addresses := range map[string][]string{all[0].cfg.Dir: {all[1].Address(), all[2].Address()}, w.dir: {all[1].Address()}} {
			eventually(t, "berthd connect", func() bool {
				_, err := Connect(t.Context(), dir, addresses)
				return err == nil
			})
		}
		w.waitForAddresses(t, all...)
		all[2].propose(createWorkspace("ws-1"), admin)
	})
}

// A worker finds the only server again by the name with which the worker has joined.
func TestOnlyServerFoundByNameOfJoin(t *testing.T) {
	tier.Gate(t)
	t.Parallel()
	c := startFirstServer(t)
	_, port, _ := net.SplitHostPort(c.invite(trust.Worker, 1).Address)
	w := startWorker(t, c.joinWorker("gpu-1", "localhost:"+port), "")
	w.waitForAddresses(t, c)
	ip, _, _ := net.SplitHostPort(freePort(t))
	testNames.Store("localhost", []string{ip})
	defer testNames.Delete("localhost")
	w.waitForAddresses(t, moveServers(t, []*testServer{c}, net.JoinHostPort(ip, port))...)
}

// newTestSearch returns the search of a worker that doesn't run, with a list of servers and with further addresses.
func newTestSearch(t *testing.T, dir string, listed map[string]string, lacksLeader *bool, addresses ...string) *serverSearch {
	w, err := OpenWorker(dir, slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	return &serverSearch{
		mesh: w.mesh, joinState: &savedJoinState{dir: dir, value: JoinState{ServerAddresses: addresses}},
		listed: func() map[string]string { return maps.Clone(listed) }, lacksLeader: func() bool { return *lacksLeader },
	}
}

// A server answers at two addresses. A search that took the addresses in turn would log a new address each second.
func TestServerWithTwoAddressesIsFoundOnce(t *testing.T) {
	onMemnet(t, func(t *testing.T) {
		c := startFirstServer(t)
		dir := c.joinWorker("gpu-1", "")
		ip, port, _ := net.SplitHostPort(c.Address())
		s := newTestSearch(t, dir, map[string]string{}, new(true), c.Address(), net.JoinHostPort("::ffff:"+ip, port))
		eventually(t, "a search in which both addresses answer", func() bool {
			s.searchOnce(t.Context())
			return s.mesh.addresses.advice() == connectAdvice
		})
		eventually(t, "such a search finds nothing new", func() bool {
			return !s.searchOnce(t.Context()) && s.mesh.addresses.advice() == connectAdvice
		})
	})
}

// A removed or demoted server may still answer with a valid certificate. Only a node without a leader dials a server that
// isn't listed.
func TestUnlistedServerIsOnlyForNodesWithoutLeader(t *testing.T) {
	onMemnet(t, func(t *testing.T) {
		c, lacksLeader := startFirstServer(t), false
		s := newTestSearch(t, c.joinWorker("gpu-1", ""), map[string]string{}, &lacksLeader, c.Address())
		if s.searchOnce(t.Context()) {
			t.Error("a node with a leader has saved the address")
		}
		lacksLeader = true
		eventually(t, "the stranded node dials the server", func() bool {
			s.searchOnce(t.Context())
			return s.serversToDial()[c.cfg.NodeID] == c.Address()
		})
		lacksLeader = false
		if dialed, found := s.serversToDial(), s.mesh.addresses.copyFound(); len(dialed)+len(found) > 0 {
			t.Errorf("with a leader again, the node dials %v and keeps %v", dialed, found)
		}
	})
}

// Fifty hosts with the same IP address and the same token join at the same time, through all servers.
func TestFiftyJoinsAtOnce(t *testing.T) {
	onMemnet(t, func(t *testing.T) {
		const hosts = 50
		all := startThree(t, withLongTimeouts)
		i, errs := all[0].invite(trust.Worker, hosts), make([]error, hosts+1)
		var joins sync.WaitGroup
		for n := range errs {
			j := JoinConfig{Dir: t.TempDir(), Server: all[n%3].Address(), Token: i.Token, Name: fmt.Sprint("gpu-", n)}
			joins.Go(func() {
				_, errs[n] = joinWithLeader(j)
			})
		}
		joins.Wait()
		if errs = slices.DeleteFunc(errs, func(err error) bool { return err == nil }); len(errs) != 1 || !strings.Contains(errs[0].Error(), "no uses left") {
			t.Errorf("want one host too many for the token: %v", errors.Join(errs...))
		}
	})
}
