package scheduler

import (
	"testing"
	"time"
)

// These tests check each limit at the limit and one beyond.

func TestNumberOfReservations(t *testing.T) {
	for nodes, want := range map[int]int{1: 1, 7: 1, 8: 2, 15: 3, 16: 4, 17: 4, 100: 4} {
		if got := maxReservedPlaces(nodes); got != want {
			t.Errorf("%d hosts: %d runs with a reservation, want %d", nodes, got, want)
		}
	}
}

func TestBackfillEndsBeforeTheReservation(t *testing.T) {
	for limit, fits := range map[time.Duration]bool{
		0: false, // unlimited
		1: true, time.Hour: true, time.Hour + 1: false,
	} {
		r := roundOn(newTestNode("a", t4, 1))
		r.impose(&reservedPlace{earliest: &earliestStart{start: r.now.Add(time.Hour), reserved: []int{0}}, milli: 1000})
		d := r.place(&Request{Resources: gpus(1, ""), TimeLimit: limit})
		if (d.Node != "") != fits || !fits && d.Reason.Code != CodeWaitingForTurn {
			t.Errorf("a run of %s: %+v", limit, d)
		}
	}
}
