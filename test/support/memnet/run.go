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

// Run runs a test in simulated time, with all of its nodes connected through a new network. The test can't be
// parallel. It fails if any goroutine is still around a simulated hour after the test returns.
func Run(t *testing.T, test func(*testing.T, *Network)) {
	t.Setenv("BERTH_MEMNET", "1")                       // nobody reads the variable, but the call panics in a parallel test
	defer goruntime.GOMAXPROCS(goruntime.GOMAXPROCS(1)) // each step of the clock waits for all threads
	defer debug.SetGCPercent(debug.SetGCPercent(400))   // each collection reads the stacks of all hosts
	defer func(old link.Network) { link.DefaultNetwork = old }(link.DefaultNetwork)
	defer watchMutexes()()

	synctest.Test(t, func(t *testing.T) {
		n := New(chooseSeed())
		link.DefaultNetwork = n
		t.Cleanup(func() {
			if t.Failed() {
				t.Logf("a similar run: -memnet.seed %d", n.Seed)
			}
			time.Sleep(time.Hour)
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

// watchMutexes panics if simulated time is stuck, which happens when one goroutine waits for the clock while holding a
// mutex that another goroutine is waiting for.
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
			if stack := findStuckGoroutine(); watch.isConfirmed(stack) {
				debug.SetTraceback("all") // shows the holder too
				panic("simulated time stands still, because a mutex is held during a wait:\n" + stack)
			}
		}
	}()
	return func() { close(done) }
}

// stuckWatch remembers the last result of findStuckGoroutine. A single result proves nothing. Go takes a goroutine out
// of its bubble while it assists the garbage collector, so the mutex's holder may be running unseen.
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
	all := make([]byte, 64<<20)
	for stack := range bytes.SplitSeq(all[:goruntime.Stack(all, true)], []byte("\n\n")) {
		switch state := stateInBubble.Find(stack); {
		case bytes.Contains(state, []byte("Mutex")):
			stuck = string(stack)
		case state != nil && !bytes.Contains(state, []byte("durable")):
			// This goroutine isn't durably blocked, so the test can still make progress.
			return ""
		}
	}
	return stuck
}
