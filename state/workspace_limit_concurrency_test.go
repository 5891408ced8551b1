package state

import (
	"testing"

	"berth/model"
)

// One more run may start below the limits of the workspace and of the cluster, not at a limit.
func TestConcurrencyAtTheLimit(t *testing.T) {
	w := newWorld(t)
	w.play("init\n\ncluster-set max=7")
	limited := &model.Workspace{ID: "w1"}
	limited.Limits.MaxConcurrentRuns = ptr[int64](5)
	isDenied := func(own, all int64) bool {
		return checkActiveLimits(w.store.View().txn, limited, "anna", RunTotals{Runs: 1}, func(s RunScope) RunTotals {
			return map[RunScope]RunTotals{{Workspace: "w1"}: {Runs: own}, {}: {Runs: all}}[s]
		}) != nil
	}
	for _, c := range []struct {
		own, all int64
		denied   bool
	}{{4, 4, false}, {5, 5, true}, {0, 6, false}, {0, 7, true}} {
		if isDenied(c.own, c.all) != c.denied {
			t.Errorf("%d runs of 5, %d of 7 in the cluster: denied is %v", c.own, c.all, !c.denied)
		}
	}
	w.play("cluster-set max=none")
	if isDenied(0, 1000) {
		t.Error("a run is denied without a limit of the cluster")
	}
}
