package cluster

import (
	"strings"
	"testing"
	"time"

	"berth/cluster/trust"
	"berth/state"
	"berth/state/statetest"
)

// A valid certificate isn't enough: the state must have the node with the same role, and a worker with the same key.
func TestCheckPeer(t *testing.T) {
	store, key, otherKey := statetest.New(), strings.Repeat("a", 64), strings.Repeat("b", 64)
	store.MustPropose(t, initCluster(), system, time.Now())
	for _, role := range []string{trust.Server, trust.Worker} {
		store.MustPropose(t, &state.IdentifyNode{Node: role, Name: role, Role: role, Key: key}, system, time.Now())
	}
	for _, test := range []struct {
		node, role, key string
		ready           bool
		want            string // in the error
	}{
		{"worker", trust.Worker, key, true, ""},
		{"worker", trust.Worker, otherKey, true, "doesn't match the one it joined with"},
		{"worker", trust.Worker, otherKey, false, "doesn't match the one it joined with"},
		{"worker", trust.Server, key, true, "is now a worker"},
		{"server", trust.Server, otherKey, true, ""},
		{"server", trust.Worker, key, true, "is now a server"},
		{"unknown", trust.Server, key, false, ""},
		{"unknown", trust.Server, key, true, "removed from this cluster"},
		{"unknown", trust.Worker, key, false, "still starting"},
		{"unknown", trust.Worker, key, true, "removed from this cluster"},
	} {
		c := &Cluster{lifecycle: newLifecycle(), fsm: &fsm{store: store.Store}}
		if test.ready {
			c.setReady()
		}
		err := c.checkPeer(trust.Peer{Node: test.node, Role: test.role}, test.key)
		if (err == nil) != (test.want == "") || err != nil && !strings.Contains(err.Error(), test.want) {
			t.Errorf("%+v: %v", test, err)
		}
	}
	if admitServers(trust.Peer{Role: trust.Server}, "") != nil || admitServers(trust.Peer{Role: trust.Worker}, "") == nil {
		t.Error("a worker must accept servers, and only servers")
	}
}
