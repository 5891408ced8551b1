package cluster

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"berth/cluster/raftstore"
	"berth/state"
	"berth/test/support/tier"
)

// TestOldServersComeBack kills three servers, recovers one of them, and writes there. Then the servers start in all
// orders, two of them with their old data. The recovered server must keep all acknowledged writes, and the old servers
// must stop for good. While the recovered server runs, the old servers must not even start.
func TestOldServersComeBack(t *testing.T) {
	tier.Invariant(t)
	for _, pause := range []time.Duration{0, 50 * time.Millisecond, time.Minute} {
		for _, order := range []string{"1 2", "2 1", "0 1 2", "0 2 1", "1 0 2", "2 0 1", "1 2 0", "2 1 0"} {
			t.Run(fmt.Sprintf("%s, pause %s", order, pause), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) { testComeback(t, strings.Fields(order), pause) })
			})
		}
	}
}

func testComeback(t *testing.T, order []string, pause time.Duration) {
	w := newRecoveredWorld(t)
	if slices.Contains(order, "0") { // a power failure after the recovery
		w.stop(recovered, false)
	}
	var starts sync.WaitGroup
	for _, n := range order {
		mustRefuse := w.isRunning(recovered)
		starts.Go(func() {
			if id := "node-" + n; w.startAgain(id) && mustRefuse {
				t.Errorf("%s has started beside the recovered server", id)
			}
		})
		time.Sleep(pause)
	}
	starts.Wait()
	defer w.shutDown()
	if !w.checkRecovered(t.Context()) {
		return
	}
	// The old servers know their end also while no other server runs.
	w.stop(recovered, false)
	for _, id := range w.others(recovered) {
		if err := w.tryStart(id); !isStoppedForGood(err) {
			t.Errorf("the next start of %s gave %v", id, err)
		}
	}
}

// TestOldServersWereCutOff recovers a server although the other two run, but out of its reach. When the network works
// again, they must stop.
func TestOldServersWereCutOff(t *testing.T) {
	tier.Invariant(t)
	synctest.Test(t, func(t *testing.T) {
		w := newRecoveredWorld(t)
		for _, id := range w.others(recovered) {
			w.net.set(true, [2]string{recovered, id}, [2]string{id, recovered})
		}
		for _, id := range w.others(recovered) {
			w.startAgain(id)
		}
		time.Sleep(time.Minute)
		if !w.oldServersLed.Load() {
			t.Error("the test tests nothing: two of three servers have no leader")
		}
		w.net.heal()
		w.checkRecovered(t.Context())
		w.shutDown()
	})
}

// TestRecoveryByMistake recovers a server while the other two work. They must refuse the server, and go on for the time
// that an operator needs to stop it.
func TestRecoveryByMistake(t *testing.T) {
	tier.Invariant(t)
	synctest.Test(t, func(t *testing.T) {
		w := &recoveredWorld{simWorld: newSimWorld(t, 0, 3, simTimers)}
		defer w.shutDown()
		w.setUp(t.Context())
		w.stop(recovered, false)
		w.recover()
		w.start(recovered)
		time.Sleep(rebootTime - time.Minute)
		for _, id := range w.others(recovered) {
			if r := w.servers[id]; !w.writeOnce(t.Context(), w.registers[0].next(), r) || r.refusals.get(recovered) == "" {
				t.Errorf("%s doesn't work, or doesn't refuse the recovered server", id)
			}
		}
		time.Sleep(2 * time.Minute)
		for _, id := range w.others(recovered) {
			if err := w.servers[id].fatal.Get(); !isStoppedForGood(err) {
				t.Errorf("%s goes on beside the recovered server: %v", id, err)
			}
		}
	})
}

const recovered = "node-0"

// recoveredWorld is a cluster that has continued with one of its servers. The others are off.
type recoveredWorld struct {
	*simWorld
	oldServersLed atomic.Bool
}

func newRecoveredWorld(t *testing.T) *recoveredWorld {
	w := &recoveredWorld{simWorld: newSimWorld(t, 0, 3, simTimers)}
	w.setUp(t.Context())
	for _, id := range w.ids {
		w.stop(id, true)
	}
	w.runLeader = func(ctx context.Context, id string, _ uint64) error {
		if id != recovered {
			w.oldServersLed.Store(true)
		}
		<-ctx.Done()
		return nil
	}
	w.recover()
	w.start(recovered)
	w.writeRecovered(t.Context())
	return w
}

// recover does what berthd recover does, with a log in memory.
func (w *recoveredWorld) recover() {
	log := Config{}.withDefaults().Log
	stores, err := raftstore.New(w.dirs[recovered], w.logs[recovered], raftLogger(log), newFatalError())
	if err != nil {
		w.t.Fatal(err)
	}
	r := &Recovery{NodeID: recovered, RaftID: raft.ServerID(recovered), store: state.New(), stores: stores, log: log}
	if err := r.load(); err != nil {
		w.t.Fatal(err)
	}
	if err := r.Recover(time.Now()); err != nil {
		w.t.Fatal(err)
	}
}

// writeRecovered writes to all registers on the recovered server.
func (w *recoveredWorld) writeRecovered(ctx context.Context) {
	for _, r := range w.registers {
		q := r.next()
		w.await("accept writes", func() bool { return w.writeOnce(ctx, q, w.servers[recovered]) })
	}
}

// await repeats an attempt on the recovered server for up to ten minutes.
func (w *recoveredWorld) await(what string, succeeds func() bool) {
	for end := time.Now().Add(10 * time.Minute); !succeeds(); time.Sleep(100 * time.Millisecond) {
		if time.Now().After(end) {
			w.t.Errorf("the recovered server doesn't %s", what)
			return
		}
	}
}

func isStoppedForGood(err error) bool {
	return err != nil && strings.Contains(err.Error(), "server disabled") && strings.Contains(err.Error(), "berthd rejoin")
}

// startAgain starts a server, and reports whether it runs. An old server may refuse to start.
func (w *recoveredWorld) startAgain(id string) bool {
	err := w.tryStart(id)
	if err != nil && (id == recovered || !isStoppedForGood(err)) {
		w.t.Errorf("%s doesn't start: %v", id, err)
	}
	return err == nil
}

// checkRecovered requires that the old servers end, and that the recovered server has all acknowledged writes and
// accepts more. It reports whether all of that is true.
func (w *recoveredWorld) checkRecovered(ctx context.Context) bool {
	for _, id := range w.others(recovered) {
		r := w.servers[id]
		if r == nil {
			continue // it has refused to start
		}
		select {
		case err := <-r.ended:
			if !isStoppedForGood(err) {
				w.t.Errorf("%s ended with %v", id, err)
			}
			w.net.stop(id)
			delete(w.servers, id)
		case <-time.After(time.Minute):
			w.t.Errorf("%s goes on with its old data", id)
		}
	}
	w.writeRecovered(ctx)
	w.await("answer reads", func() bool { return w.read(ctx, w.servers[recovered]) })
	for _, message := range w.found.wrong {
		w.t.Error(message)
	}
	return !w.t.Failed()
}
