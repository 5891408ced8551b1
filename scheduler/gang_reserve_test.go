package scheduler

import (
	"testing"
	"time"

	"berth/model"
)

func TestSlotsAreFreeNow(t *testing.T) {
	r := roundOn()
	for start, want := range map[time.Time]bool{{}: false, r.now: true, r.now.Add(1): false} {
		slots := []gangSlot{{earliest: &earliestStart{start: start, byPreemption: true}, demand: &demand{}}}
		if got := r.areFreeNow(slots); got != want {
			t.Errorf("a start at %v: %v", start, got)
		}
		if got := roundOn(newTestNode("a", t4, 1)).placesForSlots(slots)[0].earliest.byPreemption; got != want {
			t.Errorf("a start at %v: by preemption %v", start, got)
		}
	}
	if r.areFreeNow(nil) {
		t.Error("no slots are free")
	}
}

// A gang that doesn't fit leaves a reserved host as it was.
func TestFailedGangKeepsReservations(t *testing.T) {
	r := roundOn(newTestNode("a", t4, 2))
	res := &reservedPlace{unreserved: r.hosts[0].clone(), earliest: &earliestStart{reserved: []int{0}}, milli: 1000, spare: r.hosts[0].free}
	r.reservedPlaces = []*reservedPlace{res}
	r.applyReservedPlace(res)
	spare, rank := res.spare, &model.Run{Resources: gpus(1, "")}
	if failure := r.placeRanks([]*model.Run{rank, rank}, make([]Decision, 2)); failure.fitting != 1 {
		t.Fatalf("%+v", failure)
	}
	if r.hosts[0].idleDevices != 1 || res.unreserved.idleDevices != 2 || res.spare != spare {
		t.Errorf("%d idle GPUs, %d with the reserved GPU, spare %+v", r.hosts[0].idleDevices, res.unreserved.idleDevices, res.spare)
	}
}
