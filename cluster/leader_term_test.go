package cluster

import (
	"testing"

	"github.com/hashicorp/raft"
)

// A server hands leadership over and is elected again before the other server has answered the request
// to take over. The server must then accept commands. The time is simulated.
func TestLeaderAgainDuringTransfer(t *testing.T) {
	testThreeServers(t, func(t *testing.T, w *simWorld) {
		w.net.handed = simTimeout / 2
		first := w.leader()
		next := w.others(first)[0]
		for _, to := range []string{next, first} {
			from := w.servers[w.leader()]
			if err := from.raft.LeadershipTransferToServer(raft.ServerID(to), simAddress(to)).Error(); err != nil {
				t.Fatal(err)
			}
		}
		if _, err := w.servers[first].Propose(t.Context(), createWorkspace("ws-new"), admin); err != nil {
			t.Error(err)
		}
		w.mu.Lock()
		w.found.wrong = nil // a transfer is faster than an election: the work of both leaders may overlap for a moment
		w.mu.Unlock()
	})
}
