package leader

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"os"
	"strconv"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"berth/test/support/tier"
)

// The model of leases has replicas of the real state behind a simulated log, the real lease
// manager, and nodes that follow the protocol of docs/internals/rules, all in simulated time. Clocks
// drift and jump, servers fail and return, messages get lost, delayed, duplicated and
// reordered, hosts reboot, and budgets run out. The model checks its rules at each entry and at
// each end of a process.

// protocol selects the rules of a world. The wrong protocols show that the model finds
// violations.
type protocol int

const (
	asDesigned    protocol = iota
	byServerClock          // nodes use a lease's end by the server's clock
	lateExtends            // nodes count a grant from its delivery
	noMargin               // the leader waits for the granted time without a margin
)

// Bounds of the simulated nodes.
const (
	maxDrift    = 500             // ppm
	maxKillTime = 5 * time.Second // from KILL to the end of the last process
)

// findings counts violations and events of one or more worlds.
type findings struct {
	overspent            int // entries above a budget, and lifetimes above the reserved time
	endedWhileAlive      int // runs declared ended by the state, with a living process
	endedWithoutDeadline int // runs ended by a lost connection, without a deadline
	diverged             int // worlds whose state didn't match the nodes in the end
	expired              int // runs ended by their lease, as designed
	killed               int // processes killed by their guard
	entries              int
	messages             []string
}

func (f *findings) add(o *findings) {
	f.overspent, f.endedWhileAlive, f.endedWithoutDeadline, f.diverged = f.overspent+o.overspent,
		f.endedWhileAlive+o.endedWhileAlive, f.endedWithoutDeadline+o.endedWithoutDeadline, f.diverged+o.diverged
	f.expired, f.killed, f.entries = f.expired+o.expired, f.killed+o.killed, f.entries+o.entries
	f.messages = append(f.messages, o.messages...)
}

// world is one simulation. mu guards all fields.
type world struct {
	t        *testing.T
	seed     uint64
	protocol protocol
	mu       sync.Mutex
	rng      *rand.Rand
	began    time.Time
	faulty   bool // new faults still happen
	done     bool
	servers  []*server
	leader   *server // nil: there is none
	term     uint64
	log      []logEntry
	nodes    []*node
	created  int // created instances
	timers   int
	promises promises
	found    findings
}

// newWorld must run inside synctest.Test.
func newWorld(t *testing.T, seed uint64, p protocol) *world {
	w := &world{t: t, seed: seed, protocol: p, rng: rand.New(rand.NewPCG(seed, uint64(p))), faulty: true}
	w.promises = newPromises()
	// Half of the worlds run across midnight.
	wait := w.between(0, 23*time.Hour)
	if w.chance(0.5) {
		wait = 24*time.Hour - w.between(time.Minute, 30*time.Minute)
	}
	time.Sleep(wait)
	w.began = time.Now()
	for i := range 3 {
		w.servers = append(w.servers, w.newServer(i))
	}
	for i := range 3 {
		w.nodes = append(w.nodes, w.newNode(i))
	}
	return w
}

func (w *world) chance(p float64) bool { return w.rng.Float64() < p }

func (w *world) between(low, high time.Duration) time.Duration {
	return low + time.Duration(w.rng.Int64N(int64(high-low)+1))
}

func pick[T any](w *world, from ...T) T { return from[w.rng.IntN(len(from))] }

// after calls f after d. No two calls happen at the same nanosecond, so that each seed gives
// the same simulation.
func (w *world) after(d time.Duration, f func()) *time.Timer {
	w.timers++
	return time.AfterFunc(max(d, 0)+time.Duration(1+w.timers%10_000), func() {
		w.mu.Lock()
		defer w.mu.Unlock()
		if !w.done {
			f()
		}
	})
}

// every calls f repeatedly, at random intervals between low and high.
func (w *world) every(low, high time.Duration, f func()) {
	w.after(w.between(low, high), func() {
		f()
		w.every(low, high, f)
	})
}

func (w *world) report(format string, args ...any) {
	w.found.messages = append(w.found.messages,
		fmt.Sprintf("seed %d, %s: ", w.seed, time.Since(w.began).Round(time.Millisecond))+fmt.Sprintf(format, args...))
}

// clock is the drifting boot clock of a host.
type clock struct {
	begun time.Time
	base  time.Duration
	ppm   int64
}

func (w *world) newClock() clock {
	return clock{begun: time.Now(), base: w.between(time.Second, 1000*time.Hour), ppm: w.rng.Int64N(2*maxDrift+1) - maxDrift}
}

func (c *clock) now() time.Duration {
	d := time.Since(c.begun)
	return c.base + d + time.Duration(int64(d)/1_000_000*c.ppm)
}

// until returns the real time until the clock shows a time.
func (c *clock) until(at time.Duration) time.Duration {
	left := at - c.now()
	return left - time.Duration(int64(left)/1_000_000*c.ppm) + time.Millisecond
}

// simulate runs a world with faults for a while, then without faults until its end.
func (w *world) simulate() {
	w.mu.Lock()
	w.elect()
	w.setUp(w.chance(0.3))
	w.users()
	w.scheduleFaults()
	length := w.between(20*time.Minute, 60*time.Minute)
	w.mu.Unlock()
	time.Sleep(length)
	w.mu.Lock()
	w.heal()
	w.mu.Unlock()
	w.settle()
}

// settle waits until the effects of all faults are gone, and checks the result.
func (w *world) settle() {
	time.Sleep(6 * time.Minute)
	synctest.Wait()
	w.mu.Lock()
	w.checkSettled()
	w.done = true
	for _, s := range w.servers {
		s.resign()
	}
	w.mu.Unlock()
	synctest.Wait()
}

// runSeeds simulates the worlds of several seeds, two at a time, and returns the sum of their
// findings.
func runSeeds(t *testing.T, first, seeds int, p protocol) *findings {
	var all findings
	var mu sync.Mutex
	var group sync.WaitGroup
	next := make(chan uint64)
	for range 2 {
		group.Go(func() {
			for seed := range next {
				var w *world
				synctest.Test(t, func(t *testing.T) {
					w = newWorld(t, seed, p)
					w.simulate()
				})
				mu.Lock()
				all.add(&w.found)
				mu.Unlock()
			}
		})
	}
	for i := range seeds {
		next <- uint64(first + i) // #nosec G115 -- small
	}
	close(next)
	group.Wait()
	return &all
}

func TestModel(t *testing.T) {
	first, seeds := 0, 100
	if testing.Short() {
		seeds = 20
	}
	if os.Getenv("BERTH_TORTURE") != "" {
		seeds = 3000
	}
	if s, err := strconv.Atoi(os.Getenv("BERTH_SEED")); err == nil { // repeats one simulation
		first, seeds = s, 1
	}
	began := time.Now()
	f := runSeeds(t, first, seeds, asDesigned)
	t.Logf("%d seeds in %s, %d entries: budget broken %d, freed while alive %d, cut off without a deadline %d, not converged %d; "+
		"%d leases expired, %d processes ended by their guard",
		seeds, time.Since(began).Round(time.Second), f.entries, f.overspent, f.endedWhileAlive, f.endedWithoutDeadline,
		f.diverged, f.expired, f.killed)
	if f.overspent+f.endedWhileAlive+f.endedWithoutDeadline+f.diverged > 0 {
		var text bytes.Buffer
		for _, m := range f.messages[:min(len(f.messages), 20)] {
			fmt.Fprintln(&text, m)
		}
		t.Errorf("%s", text.String())
	}
	if seeds > 1 && (f.expired < seeds/4 || f.killed < seeds/4) {
		t.Errorf("only %d leases expired and %d processes were ended by their guard: the model tests little", f.expired, f.killed)
	}
}

// The model finds violations in each world that lacks one of the rules.
func TestModelFindsNaiveRules(t *testing.T) {
	tier.Full(t, "random")
	for name, c := range map[string]struct {
		protocol protocol
		broken   func(*findings) int
	}{
		"the end by the server's clock": {byServerClock, func(f *findings) int { return f.overspent + f.endedWhileAlive }},
		"a late delivery extends":       {lateExtends, func(f *findings) int { return f.overspent + f.endedWhileAlive }},
		"no margin before the expiry":   {noMargin, func(f *findings) int { return f.endedWhileAlive }},
	} {
		var f findings
		seeds := 0
		for ; seeds < 100 && c.broken(&f) == 0; seeds += 10 {
			f.add(runSeeds(t, seeds, 10, c.protocol))
		}
		t.Logf("%s: budget broken %d, freed while alive %d in %d seeds", name, f.overspent, f.endedWhileAlive, seeds)
		if c.broken(&f) == 0 {
			t.Errorf("%s: nothing was broken", name)
		}
	}
}
