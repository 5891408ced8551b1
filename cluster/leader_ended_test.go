package cluster

import (
	"log/slog"
	"testing"
	"time"

	"berth/test/support/ports"
)

// After the end of the leader's process, another server usually leads soon after one heartbeat timeout. Raft
// alone needs up to three. Both need longer if the votes are split, so the test checks the mean. The time is
// simulated.
func TestEndedLeaderIsReplaced(t *testing.T) {
	testThreeServers(t, func(t *testing.T, w *simWorld) {
		const times = 30
		total := time.Duration(0)
		for range times {
			old := w.leader()
			w.stop(old, true)
			ended := time.Now()
			for _, id := range w.ids {
				if id != old {
					go w.servers[id].replaceExitedLeader(old)
				}
			}
			w.leader()
			total += time.Since(ended)
			w.start(old)
			time.Sleep(time.Minute)
		}
		if mean := total / times; mean > simTimers.Heartbeat*8/5 {
			t.Errorf("without a leader for %s on average, the heartbeat timeout is %s", mean, simTimers.Heartbeat)
		}
	})
}

// A server with a present leader doesn't start an election, also if it can't connect to the leader.
func TestPresentLeaderIsKept(t *testing.T) {
	testThreeServers(t, func(t *testing.T, w *simWorld) {
		leads := w.leader()
		term := w.servers[leads].Status().Term
		for range 10 {
			for _, id := range w.ids {
				w.servers[id].replaceExitedLeader(leads)
			}
		}
		time.Sleep(time.Minute)
		if now := w.leader(); now != leads || w.servers[now].Status().Term != term {
			t.Errorf("%s leads in term %d, want %s in term %d", now, w.servers[now].Status().Term, leads, term)
		}
	})
}

// A session to a server that refuses connections is reported.
func TestRefusedConnection(t *testing.T) {
	onMemnet(t, func(t *testing.T) {
		address := ports.Reserve(t)
		refused := make(chan string, 100)
		m := &mesh{link: startFirstServer(t).network.mesh.link, log: slog.New(slog.DiscardHandler),
			notifier: &notifier{}, onRefused: func(node string) { refused <- node }}
		m.tasks.Go(func() { m.maintainSession(t.Context(), "node-2", address) })
		if node := <-refused; node != "node-2" {
			t.Errorf("%s refused the connection", node)
		}
	})
}
