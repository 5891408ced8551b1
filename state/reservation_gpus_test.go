package state

import "testing"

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
