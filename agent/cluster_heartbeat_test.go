package agent

import (
	"strings"
	"testing"
	"time"

	"berth/model"
)

func TestFailingHeartbeats(t *testing.T) {
	inSynctest(t, func(t *testing.T, h *host) {
		c := h.cluster
		var log strings.Builder
		h.log = &log
		d := h.startRun(t, nil)
		c.configure(func() { c.refusesHeartbeats = true })
		advance(4 * time.Minute)
		if n := strings.Count(log.String(), "heartbeat failed"); n != 1 {
			t.Errorf("told %d times", n)
		}
		c.configure(func() { c.refusesHeartbeats = false })
		advance(model.HeartbeatInterval)
		if heartbeat, _ := c.lastHeartbeat("run-1"); milliseconds(heartbeat.LivedMS) < 4*time.Minute-model.HeartbeatInterval {
			t.Errorf("lived %s", milliseconds(heartbeat.LivedMS))
		}
		d.stop(t)
		c.check(t)
	})
}

// A runner's first heartbeat fails because it isn't connected yet. If it waited a whole interval to try again, the
// leader could declare it unreachable right after it reported that it's ready.
func TestHeartbeatFollowsFirstContact(t *testing.T) {
	inSynctest(t, func(t *testing.T, h *host) {
		c := h.cluster
		c.configure(func() { c.deaf = true })
		d := h.startDaemon("")
		advance(100 * time.Millisecond)
		c.configure(func() { c.deaf = false })
		advance(model.HeartbeatInterval / 2)
		c.configure(func() {
			if len(c.heartbeats) == 0 {
				t.Error("no heartbeat after the first contact")
			}
		})
		d.stop(t)
		c.check(t)
	})
}
