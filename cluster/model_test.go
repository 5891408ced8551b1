package cluster

import (
	"bytes"
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"runtime/debug"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"berth/state"
	"berth/test/support/tier"
)

// TestModel runs real servers in simulated time, on a network that fails again and again around
// the leader. Clients write to all servers and read from all servers all the time. The test
// fails if an acknowledged write is lost, if a consistent read shows an older value than an
// earlier read, if two servers do the leader's work at the same time, or if the states of the
// servers differ.

// simScale multiplies the timeouts of the simulated servers. With real timeouts, most of the
// simulation would be heartbeats.
const simScale = 5

var simTimers = Timers{Heartbeat: simScale * 200 * time.Millisecond, Election: simScale * 200 * time.Millisecond,
	Lease: simScale * 150 * time.Millisecond, DigestInterval: time.Hour}

// slowRecovery is the time in which a cluster accepts a write after 99 of 100 faults: with real timeouts, 2 s. There is
// no limit for all faults, because elections have random timeouts, and each split vote leads to one more election.
const slowRecovery = 2 * simScale * time.Second

// simResult counts what happened in one simulation or in several.
type simResult struct {
	time       time.Duration // simulated
	isolations map[string]int
	writes     int
	retried    int // writes with an unknown outcome at first
	reads      int
	refused    int // consistent reads that no server could answer
	terms      int // with work of a leader
	restarts   int
	waited     int           // messages on a cut connection
	longest    time.Duration // time until the first write after a fault
	slow       int           // faults after which a write took longer than slowRecovery
	snapshots  int           // servers that needed a snapshot of the leader
	wrong      []string
}

func (f *simResult) add(o *simResult) {
	f.time += o.time
	for kind, n := range o.isolations {
		f.isolations[kind] += n
	}
	f.writes, f.retried, f.reads, f.refused = f.writes+o.writes, f.retried+o.retried, f.reads+o.reads, f.refused+o.refused
	f.terms, f.restarts, f.waited, f.snapshots = f.terms+o.terms, f.restarts+o.restarts, f.waited+o.waited, f.snapshots+o.snapshots
	f.longest, f.slow = max(f.longest, o.longest), f.slow+o.slow
	f.wrong = append(f.wrong, o.wrong...)
}

// simWorld is one simulation.
type simWorld struct {
	t      *testing.T
	seed   int
	timers Timers
	began  time.Time
	ids    []string
	net    *simNet
	logs   map[string]simLog
	dirs   map[string]string
	step   atomic.Int64 // by which the wall clocks were set forward
	// runLeader is the leader's work; default: lead.
	runLeader func(ctx context.Context, id string, term uint64) error

	mu        sync.Mutex
	rng       *rand.Rand
	servers   map[string]*simRunning
	leading   string // server and term whose leader's work runs
	registers []*simRegister
	found     simResult
}

// simRunning is a running server.
type simRunning struct {
	*Cluster
	wire   *simRaftTransport
	cancel context.CancelFunc
	ended  chan error
	done   chan struct{} // closed after Run has returned
}

// testThreeServers runs a test with a cluster of three servers in simulated time. At the end, the test fails if
// the cluster has broken a rule of the simulation.
func testThreeServers(t *testing.T, test func(t *testing.T, w *simWorld)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		w := newSimWorld(t, 0, 3, simTimers)
		w.setUp(t.Context())
		test(t, w)
		w.end(t.Context())
		for _, message := range w.found.wrong {
			t.Error(message)
		}
	})
}

func newSimWorld(t *testing.T, seed, servers int, timers Timers) *simWorld {
	w := &simWorld{t: t, seed: seed, timers: timers, began: time.Now(), net: newSimNet(), logs: map[string]simLog{}, dirs: map[string]string{},
		rng: rand.New(rand.NewPCG(uint64(seed), 0)), servers: map[string]*simRunning{}, found: simResult{isolations: map[string]int{}}} // #nosec G115 -- small
	w.runLeader = w.lead
	var all raft.Configuration
	for i := range servers {
		id := fmt.Sprintf("node-%d", i)
		w.ids = append(w.ids, id)
		all.Servers = append(all.Servers, raft.Server{ID: raft.ServerID(id), Address: simAddress(id)})
	}
	for _, id := range w.ids {
		w.logs[id], w.dirs[id] = simLog{raft.NewInmemStore(), make(chan struct{}, 1)}, t.TempDir()
		conf := Config{NodeID: id}.withDefaults().raftConfig(nil)
		_, trans := raft.NewInmemTransport(simAddress(id))
		if err := raft.BootstrapCluster(conf, w.logs[id], w.logs[id], raft.NewInmemSnapshotStore(), trans, all); err != nil {
			t.Fatal(err)
		}
	}
	for _, id := range w.ids {
		w.start(id)
	}
	return w
}

func (w *simWorld) others(id string) (ids []string) {
	for _, other := range w.ids {
		if other != id {
			ids = append(ids, other)
		}
	}
	return ids
}

// start starts a server with the log and the snapshots from before.
func (w *simWorld) start(id string) {
	if err := w.tryStart(id); err != nil {
		w.t.Fatal(err)
	}
}

// tryStart is start for a server that may refuse to start.
func (w *simWorld) tryStart(id string) error {
	done := make(chan struct{})
	wire := w.net.wire(id, w.others(id), done)
	c, err := Open(Config{Dir: w.dirs[id], NodeID: id, Store: state.New(), Timers: w.timers, Log: testLog(w.t, id),
		RunLeader: func(ctx context.Context, term uint64) error { return w.runLeader(ctx, id, term) },
		simulated: &simulated{log: w.logs[id], transport: wire, contact: w.net.contact, wall: func() time.Time {
			return time.Now().Round(0).Add(time.Duration(w.step.Load()))
		}}})
	if err != nil {
		close(done)
		return err
	}
	ctx, cancel := context.WithCancel(context.Background())
	r := &simRunning{Cluster: c, wire: wire, cancel: cancel, ended: make(chan error, 1), done: done}
	w.net.start(id, c, wire, w.others(id))
	w.mu.Lock()
	w.servers[id] = r
	w.mu.Unlock()
	go func() {
		r.ended <- c.Run(ctx)
		close(done)
	}()
	return nil
}

func (w *simWorld) isRunning(id string) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.servers[id] != nil
}

// stop ends a server in order, or as if the process was killed.
func (w *simWorld) stop(id string, killed bool) {
	w.mu.Lock()
	r := w.servers[id]
	delete(w.servers, id)
	w.mu.Unlock()
	if killed {
		w.net.stop(id)
		if err := r.Close(); err != nil {
			w.fail("%s can't be closed: %v", id, err)
		}
	}
	r.cancel()
	if err := <-r.ended; err != nil {
		w.fail("%s ended with %v", id, err)
	}
	w.net.stop(id)
}

// lead is the leader's work. It fails the test if two servers run it at the same time.
func (w *simWorld) lead(ctx context.Context, id string, term uint64) error {
	w.mu.Lock()
	now := fmt.Sprintf("%s in term %d", id, term)
	before := w.leading
	w.leading = now
	w.found.terms++
	w.mu.Unlock()
	if before != "" {
		w.fail("the work of %s began while that of %s went on", now, before)
	}
	<-ctx.Done()
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.leading == now {
		w.leading = ""
	}
	return nil
}

func (w *simWorld) fail(format string, args ...any) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.found.wrong = append(w.found.wrong, fmt.Sprintf("seed %d, %s: ", w.seed, time.Since(w.began).Round(time.Millisecond))+fmt.Sprintf(format, args...))
}

func (w *simWorld) between(low, high time.Duration) time.Duration {
	w.mu.Lock()
	defer w.mu.Unlock()
	return low + time.Duration(w.rng.Int64N(int64(high-low)+1))
}

func (w *simWorld) draw(n int) int {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.rng.IntN(n)
}

// anyServer returns a random running server, but not the server with the id but.
func (w *simWorld) anyServer(but string) *simRunning {
	for {
		id := w.ids[w.draw(len(w.ids))]
		w.mu.Lock()
		r := w.servers[id]
		w.mu.Unlock()
		if r != nil && id != but {
			return r
		}
	}
}

// leader waits until a server leads and returns its id.
func (w *simWorld) leader() string {
	for range 10_000 {
		w.mu.Lock()
		for id, r := range w.servers {
			if s := r.Status(); s.Role == "leader" && w.leading == fmt.Sprintf("%s in term %d", id, s.Term) {
				w.mu.Unlock()
				return id
			}
		}
		w.mu.Unlock()
		time.Sleep(10 * time.Millisecond)
	}
	w.fail("no leader in 100s")
	return w.ids[0]
}

// end heals the network, waits until all servers have the same entries, and compares their
// states.
func (w *simWorld) end(ctx context.Context) {
	w.net.heal()
	for _, id := range w.ids {
		if w.servers[id] == nil {
			w.start(id)
		}
	}
	w.checkAll(ctx)
	index := uint64(0)
	for _, r := range w.servers {
		index = max(index, r.View().Index())
	}
	var want []byte
	for _, id := range w.ids {
		r := w.servers[id]
		if err := r.fsm.waitIndex(ctx, index, nil); err != nil {
			w.fail("%s doesn't catch up: %v", id, err)
			continue
		}
		got := bytesOf(w.t, r.cfg.Store)
		if want == nil {
			want = got
		}
		if !bytes.Equal(want, got) {
			w.fail("%s has another state than %s", id, w.ids[0])
		}
	}
	w.shutDown()
	w.found.time, w.found.waited, w.found.snapshots = time.Since(w.began), w.net.waited, w.net.copied
}

// shutDown ends the running servers and the network.
func (w *simWorld) shutDown() {
	for _, id := range w.ids {
		if w.servers[id] != nil {
			w.stop(id, false)
		}
	}
	close(w.net.over)
	w.net.tasks.Wait()
	time.Sleep(time.Minute) // until requests of Raft to stopped servers have ended
}

// simulate runs one simulation with a number of isolations of the leader.
func simulate(t *testing.T, seed, isolations int) *simResult {
	var w *simWorld
	servers := 3
	if seed%4 == 1 {
		servers = 5
	}
	synctest.Test(t, func(t *testing.T) {
		w = newSimWorld(t, seed, servers, simTimers)
		ctx, cancel := context.WithCancel(context.Background())
		defer cancel()
		w.setUp(ctx)
		clients := w.clients(ctx)
		w.faults(ctx, isolations)
		clients()
		w.end(ctx)
	})
	return &w.found
}

// simulateSeeds runs one simulation for each of n consecutive seeds, two at a time, and adds the results to f.
func (f *simResult) simulateSeeds(t *testing.T, first, n, isolations int) {
	var mu sync.Mutex
	var group sync.WaitGroup
	seeds := make(chan int)
	for range 2 {
		group.Go(func() {
			for seed := range seeds {
				found := simulate(t, seed, isolations)
				mu.Lock()
				f.add(found)
				mu.Unlock()
			}
		})
	}
	for i := range n {
		seeds <- first + i
	}
	close(seeds)
	group.Wait()
}

func TestModel(t *testing.T) {
	tier.Invariant(t)
	const fullSize = 260
	worlds, isolations := 2, fullSize
	torture := os.Getenv("BERTH_TORTURE") != ""
	if testing.Short() {
		isolations = 20
	}
	if torture {
		worlds, isolations = 80, 520
	}
	first := 0
	if s, err := strconv.Atoi(os.Getenv("BERTH_SEED")); err == nil { // nearly the same simulation again: Raft has random numbers of its own
		first, worlds = s, 1
	}
	defer debug.SetGCPercent(debug.SetGCPercent(400)) // the logs are in memory
	began := time.Now()
	all := simResult{isolations: map[string]int{}}
	all.simulateSeeds(t, first, worlds, isolations)
	if all.slow > 0 && isolations < fullSize { // a short run has too few faults to measure a rate of 1%
		all.simulateSeeds(t, first, worlds, 100)
	}
	t.Logf("%s in %s: isolations of the leader %v, %d terms, %d restarts; %d writes (%d retried), %d reads (%d refused), "+
		"%d messages met a cut, %d restored from a leader's snapshot; a write went through at most %s after a fault (%d slow)",
		all.time.Round(time.Minute), time.Since(began).Round(time.Second), all.isolations, all.terms, all.restarts, all.writes, all.retried,
		all.reads, all.refused, all.waited, all.snapshots, all.longest.Round(time.Millisecond), all.slow)
	for _, message := range all.wrong[:min(len(all.wrong), 20)] {
		t.Error(message)
	}
	count := 0
	for _, n := range all.isolations {
		count += n
	}
	if count < worlds*isolations || all.terms < count/2 || all.writes < 10*count || all.reads < 10*count || all.retried == 0 || all.waited < count {
		t.Error("the model tests little")
	}
	if all.slow*100 > count {
		t.Errorf("after %d of %d faults, the cluster took more than %s to work again", all.slow, count, slowRecovery)
	}
	if torture && worlds > 1 && (all.time < 20*time.Hour || all.snapshots == 0) {
		t.Errorf("%d isolations in %s, want 20h, and servers that come back after the log they need is gone", count, all.time)
	}
}
