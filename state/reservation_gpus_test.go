package state

import (
	"testing"

	"berth/model"
)

func TestReservedGPUStaysReservedOnItsNewNode(t *testing.T) {
	w := arrayWorld{newWorld(t)}
	w.play(`init
report n0 facts ready
report n1 facts ready gpus=GPU-0`)
	w.want("CreateReservation ID=v1 Workspace=w0 GPUCount=1 Seconds=3600", "reservation.created")
	w.want("remove n1", "node.removed")
	w.want("report n2 facts ready gpus=GPU-0")
	w.want("CreateReservation ID=v2 Workspace=w0 GPUCount=1 Seconds=3600", "because of other reservations")
}

// Both roles have cluster admin rights, but the system role leaves no audit record.
func TestClusterAdminTakesReservationWithoutMembership(t *testing.T) {
	for _, role := range []model.Role{model.RoleClusterAdmin, model.RoleSystem} {
		w := arrayWorld{newWorld(t)}
		w.play("init\nreport n1 facts ready gpus=GPU-0")
		w.want("CreateReservation ID=v1 Workspace=w0 GPUCount=1 Seconds=3600", "reservation.created")
		alice := Caller{Principal: "alice", Role: role}

		if res := w.apply(&UpdateReservation{ID: "v1", User: new("bob")}, alice); res.Err == nil {
			t.Errorf("as %s, alice gave the reservation to bob, who isn't a member", role)
		}
		if res := w.apply(&UpdateReservation{ID: "v1", User: new("alice")}, alice); res.Err != nil {
			t.Errorf("as %s, alice can't take the reservation: %v", role, res.Err)
		}
	}
}
