package cluster

import (
	"context"
	"testing"
	"testing/synctest"
	"time"
)

// With RaftMultiplier, servers on two continents, with a round trip of 200 ms, elect a leader
// and keep it.
func TestRaftMultiplier(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newSimWorld(t, 0, 3, Config{RaftMultiplier: 5}.withDefaults().Timers)
		w.net.mu.Lock()
		w.net.way = 100 * time.Millisecond
		w.net.mu.Unlock()
		ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
		defer cancel()
		w.setUp(ctx)
		w.leader()
		for range 50 {
			w.probe(ctx)
		}
		// Raft draws its pauses at random, so the slowest write takes 3 to 5 round trips.
		if ctx.Err() != nil || w.found.terms != 1 || w.found.longest > 2*time.Second {
			t.Errorf("%d terms in %s; a write took up to %s", w.found.terms, time.Since(w.began), w.found.longest)
		}
		w.end(context.Background())
		for _, message := range w.found.wrong {
			t.Error(message)
		}
	})
}
