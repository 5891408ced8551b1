package leader

import (
	"fmt"
	"testing"
	"time"

	"berth/model"
	"berth/state"
)

// One entry ends maxExpiriesPerEntry leases; the next entry follows without a pause.
func TestMaxExpiriesPerEntry(t *testing.T) {
	nodes := []string{"n1", "n2", "n3", "n4"}
	c := newTestCluster(t, nodes...)
	c.apply(&state.UpdateWorkspace{ID: "ws", Limits: model.LimitChanges{MaxConcurrentRuns: model.Some(int64(1000))}}, state.Caller{Role: model.RoleSystem})
	for i := range maxExpiriesPerEntry + 1 {
		c.run(fmt.Sprintf("run-%d", i), nodes[i%len(nodes)], time.Minute)
	}
	m := newTestLeaseManager(c, c.newHeartbeats())
	for _, n := range nodes {
		c.apply(&state.SetReachable{Node: n}, state.Caller{Role: model.RoleSystem})
	}
	c.runPass(m)
	c.now += time.Hour
	for _, want := range []int{maxExpiriesPerEntry, 1} {
		proposed, next := c.runPass(m)
		if len(proposed) != 1 || len(proposed[0].(*state.ExpireLeases).Runs) != want || (next == 0) != (want == maxExpiriesPerEntry) {
			t.Fatalf("%d commands, next in %s; want one with %d leases", len(proposed), next, want)
		}
	}
}
