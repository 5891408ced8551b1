package leader

import (
	"fmt"
	"testing"
	"time"

	"berth/model"
	"berth/state"
)

// A heartbeat with the timestamp of the latest one needs no second answer.
func TestRepeatedHeartbeat(t *testing.T) {
	c := newTestCluster(t, "n1")
	h, node := c.newHeartbeats(), c.View().Node("n1")
	for later, unanswered := range map[time.Duration]bool{0: false, time.Millisecond: true} {
		c.beat(h, "n1")
		latest, _ := h.latest(node)
		h.markAnswered(latest.beat)
		c.now += later
		c.beat(h, "n1")
		if latest, _ = h.latest(node); latest.unanswered != unanswered {
			t.Errorf("%s later: unanswered is %v", later, latest.unanswered)
		}
	}
}

func TestMaxBootsPerNode(t *testing.T) {
	c := newTestCluster(t, "n1")
	h := c.newHeartbeats()
	for boot := range maxBootsPerNode + 1 {
		h.record(model.Heartbeat{Node: "n1", Stamp: model.BootTimestamp{BootID: fmt.Sprint(boot), BoottimeMS: 1}})
		if want := min(boot+1, maxBootsPerNode); len(h.beats["n1"]) != want {
			t.Errorf("after %d boots there are heartbeats of %d", boot+1, len(h.beats["n1"]))
		}
	}
	if first := h.beats["n1"][0].beat.Stamp.BootID; first != "1" {
		t.Errorf("the oldest heartbeat is of boot %s", first)
	}
}

// An unreachable node becomes reachable by a heartbeat younger than unreachableAfter.
func TestReachableAgain(t *testing.T) {
	for age, reachable := range map[time.Duration]bool{unreachableAfter - 1: true, unreachableAfter: false} {
		c := newTestCluster(t, "n1")
		c.apply(&state.SetReachable{Node: "n1"}, state.Caller{Role: model.RoleSystem})
		h := c.newHeartbeats()
		c.beat(h, "n1")
		m := newTestLeaseManager(c, h)
		c.now += age
		c.runPass(m)
		if got := c.View().Node("n1").Reachable; got != reachable {
			t.Errorf("heartbeat of %s ago: reachable is %v", age, got)
		}
	}
}
