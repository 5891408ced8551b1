package server

import (
	"testing"

	"berth/model"
	"berth/state"
)

// A kill switch lists only the runs that the switch stops, also those that end at once.
func TestRunsOfAKillSwitch(t *testing.T) {
	r := newRig(t)
	r.started("stopping")
	r.request("POST", "instances/stopping/stop", "")
	external := r.As(model.RoleClusterAdmin, admin, &state.StartExternal{Workspace: r.View().DefaultWorkspace().ID}).Run
	for _, c := range [][2]string{{"GET", ""}, {"POST", `{"active":true}`}} {
		k := decode[model.KillSwitch](t, r.request(c[0], "workspaces/default/kill-switch", c[1]), 200)
		if len(k.Runs) != 1 || k.Runs[0].Run != external {
			t.Errorf("%s: %+v", c[0], k.Runs)
		}
	}
	if w := decode[model.Workspace](t, r.request("POST", "workspaces", `{"kill_switch":true}`), 201); !w.KillSwitch {
		t.Error("the kill switch of a new workspace is off")
	}
}
