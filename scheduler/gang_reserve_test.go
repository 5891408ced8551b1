package scheduler

import (
	"testing"

	"berth/model"
)

// A gang that doesn't fit leaves a reserved node as it was.
func TestFailedGangKeepsReservations(t *testing.T) {
	r := roundOn(newTestNode("a", t4, 2))
	res := &reservedPlace{unreserved: r.nodes[0].clone(), earliest: &earliestStart{reserved: []int{0}}, milli: 1000, spare: r.nodes[0].free}
	r.reservedPlaces = []*reservedPlace{res}
	r.applyReservedPlace(res)
	spare, rank := res.spare, &model.Run{Resources: gpus(1, "")}
	if failure := r.placeRanks([]*model.Run{rank, rank}, make([]Decision, 2)); failure.fitting != 1 {
		t.Fatalf("%+v", failure)
	}
	if r.nodes[0].idleDevices != 1 || res.unreserved.idleDevices != 2 || res.spare != spare {
		t.Errorf("%d idle GPUs, %d with the reserved GPU, spare %+v", r.nodes[0].idleDevices, res.unreserved.idleDevices, res.spare)
	}
}
