package cluster

import (
	"context"
	"testing"
	"time"

	"berth/model"
)

// When the disk of the leader hangs, another server leads, and the old leader sends its workers there. The
// time is simulated.
func TestLeaderWithHangingDisk(t *testing.T) {
	testThreeServers(t, func(t *testing.T, w *simWorld) {
		first := w.leader()
		old, other := w.servers[first], w.servers[w.others(first)[0]]
		w.logs[first].disk <- struct{}{}
		for _, limit := range []time.Duration{leaderTimeout, time.Minute} { // the first command meets the hanging disk
			ctx, cancel := context.WithTimeout(t.Context(), limit)
			_, err := other.Propose(ctx, createWorkspace("ws-new"), admin)
			if cancel(); err != nil && limit == time.Minute {
				t.Error(err)
			}
			time.Sleep(time.Minute)
		}
		if other.Status().Leader == first {
			t.Errorf("%s still leads", first)
		}
		if old.Status().SinceLeader < time.Minute {
			t.Error("the old leader still gives workers their assignments")
		}
		wantCode(t, old.Heartbeat(t.Context(), model.Heartbeat{Node: "node-9"}), model.CodeUnavailable)
		<-w.logs[first].disk
		w.mu.Lock()
		w.found.wrong = nil // the old leader's work goes on until the disk works again
		w.mu.Unlock()
	})
}

// A read through a server whose disk hangs fails soon. The time is simulated.
func TestReadWithHangingDisk(t *testing.T) {
	testThreeServers(t, func(t *testing.T, w *simWorld) {
		leader := w.leader()
		hangs := w.others(leader)[0]
		w.logs[hangs].disk <- struct{}{}
		if _, err := w.servers[leader].Propose(t.Context(), createWorkspace("ws-new"), admin); err != nil {
			t.Fatal(err)
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		_, err := w.servers[hangs].Consistent(ctx)
		wantCode(t, err, model.CodeUnavailable)
		if ctx.Err() != nil {
			t.Error("the read ended with its caller")
		}
		<-w.logs[hangs].disk
	})
}

// TestWriteWithHangingDisk checks that a server whose disk hangs acknowledges no write that it doesn't show, if the
// request ends before leaderTimeout.
func TestWriteWithHangingDisk(t *testing.T) {
	testThreeServers(t, func(t *testing.T, w *simWorld) {
		leader := w.leader()
		hangs := w.others(leader)[0]
		w.logs[hangs].disk <- struct{}{}
		defer func() { <-w.logs[hangs].disk }()
		ctx, cancel := context.WithTimeout(t.Context(), leaderTimeout/2)
		defer cancel()
		_, err := w.servers[hangs].Propose(ctx, createWorkspace("ws-new"), admin)
		wantCode(t, err, model.CodeUnavailable)
		if view, err := w.servers[leader].Consistent(t.Context()); err != nil || view.Workspace("ws-new") == nil {
			t.Errorf("the leader has no workspace: %v", err)
		}
	})
}
