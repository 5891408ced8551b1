package memnet

import (
	"bytes"
	"flag"
	"math/rand/v2"
	"regexp"
	goruntime "runtime"
	"runtime/debug"
	"testing"
	"testing/synctest"
	"time"

	"berth/cluster/link"
)

var seedFlag = flag.Uint64("memnet.seed", 0,
	"decides the delays, and the faults and requests of random tests, but not the order of goroutines; 0: a new seed, or 1 with -short")

// Run runs a test in simulated time (a testing/synctest bubble), with all cluster nodes connected through a new
// Network. The test can't be parallel, because Run changes process-wide settings. The test fails if any of its
// goroutines still exists a simulated hour after it returns.
func Run(t *testing.T, test func(*testing.T, *Network)) {
	// Nothing reads this variable. The point is that Setenv panics in a parallel test.
	t.Setenv("BERTH_MEMNET", "1")

	// Use one thread, because the simulated clock has to wait for every thread each time it advances.
	oldProcs := goruntime.GOMAXPROCS(1)
	defer goruntime.GOMAXPROCS(oldProcs)

	// Collect garbage less often, because each collection scans the goroutine stacks of every simulated host.
	oldGCPercent := debug.SetGCPercent(400)
	defer debug.SetGCPercent(oldGCPercent)

	oldNetwork := link.DefaultNetwork
	defer func() { link.DefaultNetwork = oldNetwork }()

	stopWatching := watchMutexes()
	defer stopWatching()

	synctest.Test(t, func(t *testing.T) {
		n := New(chooseSeed())
		link.DefaultNetwork = n
		t.Cleanup(func() {
			if t.Failed() {
				t.Logf("a similar run: -memnet.seed %d", n.Seed)
			}
			time.Sleep(time.Hour) // give the test's goroutines time to exit
		})
		test(t, n)
	})
}

func chooseSeed() uint64 {
	switch {
	case *seedFlag != 0:
		return *seedFlag
	case testing.Short():
		return 1
	}
	return rand.Uint64()
}

// watchMutexes starts a watchdog that runs in real time until stop is called. The watchdog panics if simulated time is
// stuck, which happens when one goroutine waits for the clock while holding a mutex that another one is waiting for.
func watchMutexes() (stop func()) {
	done := make(chan struct{})
	go func() {
		var watch stuckWatch
		for {
			select {
			case <-done:
				return
			case <-time.After(10 * time.Second):
			}

			stack := findStuckGoroutine()
			if watch.isConfirmed(stack) {
				debug.SetTraceback("all") // also print the goroutine that holds the mutex
				panic("simulated time stands still, because a mutex is held during a wait:\n" + stack)
			}
		}
	}()
	return func() { close(done) }
}

// stuckWatch remembers the last result of findStuckGoroutine, because a single result can be a false alarm. Go takes a
// goroutine out of its synctest bubble while the goroutine assists the garbage collector, so the mutex's holder may be
// running without showing up in the bubble.
type stuckWatch struct{ last string }

// isConfirmed records stack, and reports whether the previous call saw the same goroutine stuck in the same place.
func (w *stuckWatch) isConfirmed(stack string) bool {
	before := w.last
	w.last = stack
	return stack != "" && stack == before
}

// stateInBubble matches the header of a goroutine's stack trace if the goroutine runs in simulated time.
var stateInBubble = regexp.MustCompile(`^goroutine \d+ \[.*synctest bubble`)

// findStuckGoroutine returns the stack of a goroutine that is waiting for a mutex while no goroutine in simulated time
// can run. It returns "" if there is none.
func findStuckGoroutine() (stuck string) {
	buf := make([]byte, 64<<20)
	size := goruntime.Stack(buf, true)

	for stack := range bytes.SplitSeq(buf[:size], []byte("\n\n")) {
		state := stateInBubble.Find(stack)
		switch {
		case bytes.Contains(state, []byte("Mutex")):
			stuck = string(stack)
		case state != nil && !bytes.Contains(state, []byte("durable")):
			// This goroutine is running, or waiting for something outside the bubble (in synctest's terms, it isn't
			// "durably blocked"), so the test can still make progress.
			return ""
		}
	}
	return stuck
}
