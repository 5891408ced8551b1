package daemon

import (
	"testing"
	"time"

	"berth/model"
	"berth/state"
	"berth/state/statetest"
)

// TestIsOnlyNode checks when a host deletes the compressed layers of images: not while another host may ask for them.
func TestIsOnlyNode(t *testing.T) {
	now := time.Now()
	s := statetest.New()
	s.MustPropose(t, &state.InitCluster{ID: "c", Name: "test", Workspace: "ws"}, state.Caller{Role: model.RoleSystem}, now)
	for hosts, want := range []bool{false, true, false} {
		if hosts > 0 {
			node := []string{"n1", "n2"}[hosts-1]
			s.MustPropose(t, &state.Report{Report: model.Report{Node: node,
				Stamp: model.BootTimestamp{BootID: "boot", BoottimeMS: 1}, Facts: &model.NodeFacts{Name: node}}}, statetest.Node(node), now)
		}
		d := Daemon{view: s.View}
		if d.isOnlyNode() != want {
			t.Errorf("with %d hosts: %t", hosts, !want)
		}
	}
}
