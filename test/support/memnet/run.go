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

// Run runs a test in simulated time, and connects all nodes of the test through a new network. The test can't be parallel.
// It fails if a goroutine is left an hour after its end.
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

// watchMutexes ends the process if simulated time can't go on, because the holder of a mutex waits for the time and
// another goroutine waits for the mutex.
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

// stuckWatch remembers the last result of findStuckGoroutine. One result proves nothing: Go takes a goroutine out of its
// bubble while the goroutine helps the garbage collector, so the holder of the mutex may be running unseen.
type stuckWatch struct{ last string }

// isConfirmed reports whether the same goroutine was stuck at the same place in the call before.
func (w *stuckWatch) isConfirmed(stack string) bool {
	before := w.last
	w.last = stack
	return stack != "" && stack == before
}

// stateInBubble matches the first line of the stack of a goroutine in simulated time.
var stateInBubble = regexp.MustCompile(`^goroutine \d+ \[.*synctest bubble`)

// findStuckGoroutine returns the stack of a goroutine that waits for a mutex while no goroutine in simulated time can run;
// empty: there is none.
func findStuckGoroutine() (stuck string) {
	all := make([]byte, 64<<20)
	for stack := range bytes.SplitSeq(all[:goruntime.Stack(all, true)], []byte("\n\n")) {
		switch state := stateInBubble.Find(stack); {
		case bytes.Contains(state, []byte("Mutex")):
			stuck = string(stack)
		case state != nil && !bytes.Contains(state, []byte("durable")):
			return ""
		}
	}
	return stuck
}
