package cluster

import (
	"testing"
	"time"

	"berth/model"
)

// A server that is cut off from the leader refuses heartbeats, so that a worker sends them to another
// server. The time is simulated.
func TestHeartbeatWithoutLeader(t *testing.T) {
	testThreeServers(t, func(t *testing.T, w *simWorld) {
		alone := w.others(w.leader())[0]
		for _, other := range w.others(alone) {
			w.net.set(true, [2]string{alone, other}, [2]string{other, alone})
		}
		for w.servers[alone].Status().Leader != "" {
			time.Sleep(time.Second)
		}
		wantCode(t, w.servers[alone].Heartbeat(t.Context(), model.Heartbeat{Node: "node-9"}), model.CodeUnavailable)
		w.net.heal()
		for w.servers[alone].Status().Leader == "" {
			time.Sleep(time.Second)
		}
		if err := w.servers[alone].Heartbeat(t.Context(), model.Heartbeat{Node: "node-9"}); err != nil {
			t.Error(err)
		}
	})
}
