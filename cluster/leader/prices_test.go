package leader

import (
	"log/slog"
	"testing"
	"time"

	"berth/model"
	"berth/state"
	"berth/state/statetest"
)

// A run that an earlier version left free, although there was a price, pays from when the cluster's version is raised.
func TestUpgradePricesRunningWork(t *testing.T) {
	system := state.Caller{Role: model.RoleSystem}
	c := &testCluster{t: t, store: statetest.New(), now: hour}
	c.apply(&state.InitCluster{ID: "c", Name: "test", Workspace: "ws", Version: 1}, system)
	c.addNode("n1")
	c.run("r", "n1", 0)
	c.apply(&state.SetPrice{Resource: "cpu", Amount: 360 * usd}, system) // a cent a second

	heartbeats := c.newHeartbeats()
	manager := newLeaseManager(c, heartbeats, 0, slog.New(slog.DiscardHandler))
	passAfter := func(d time.Duration) {
		c.now += d
		c.beat(heartbeats, "n1", "r")
		c.runPass(manager)
	}
	passAfter(10 * time.Minute)
	if rate := c.View().Run("r").Rate; rate != 0 {
		t.Fatalf("the run has a rate of %d at cluster version 1", rate)
	}

	facts := c.View().Node("n1").Facts
	facts.ClusterVersion = 2
	upgraded := model.Report{Node: "n1", Stamp: c.stamp(), Facts: &facts}
	c.apply(&state.Report{Report: upgraded}, state.Caller{Role: model.RoleNode, Principal: "n1"})
	c.now += 1500 * time.Millisecond // since the last heartbeat
	c.apply(&state.RaiseVersion{To: 2}, system)
	c.runPass(manager)
	passAfter(100 * time.Second)
	if cost := c.View().Meter("r").Cost; cost != usd {
		t.Errorf("100 s after the upgrade, the run has cost %d micro-USD, want $1", cost)
	}
}
