package cluster

import (
	"testing"
	"time"
)

// The clock of a leader was behind when the term began, and is corrected later. The cluster's time follows. A
// wrong clock that is soon corrected has no effect. The time is simulated.
func TestClockSetForward(t *testing.T) {
	testThreeServers(t, func(t *testing.T, w *simWorld) {
		leader := w.servers[w.leader()]
		timeIn := func(wait time.Duration, id string) time.Time {
			time.Sleep(wait)
			if _, err := leader.Propose(t.Context(), createWorkspace(id), admin); err != nil {
				t.Fatal(err)
			}
			return leader.View().At()
		}
		w.step.Store(int64(time.Hour))
		if at := timeIn(3*time.Minute, "ws-early"); time.Since(at).Abs() > time.Minute {
			t.Errorf("the clock was set a moment ago, and the cluster's time has followed by %s", -time.Since(at))
		}
		if at := timeIn(5*time.Minute, "ws-late"); time.Since(at)+time.Hour > time.Minute {
			t.Errorf("the clock was set forward by an hour, and the cluster's time by %s", -time.Since(at))
		}
	})
}
