package scheduler

import (
	"fmt"
	"testing"
	"time"

	"berth/model"
	"berth/state"
)

// These tests check each limit at the limit and one beyond.

func TestNumberOfReservations(t *testing.T) {
	for hosts, want := range map[int]int{1: 1, 7: 1, 8: 2, 15: 3, 16: 4, 17: 4, 100: 4} {
		if got := maxReservedPlaces(hosts); got != want {
			t.Errorf("%d hosts: %d runs with a reservation, want %d", hosts, got, want)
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

func TestTimeLimit(t *testing.T) {
	for seconds, want := range map[int64]time.Duration{0: 0, 1: model.ExpectedStartupTime + time.Second} {
		if got := timeLimit(&model.RunSpec{MaxDuration: seconds}); got != want {
			t.Errorf("a max duration of %d s: %s, want %s", seconds, got, want)
		}
	}
}

func TestEarlierTime(t *testing.T) {
	unknown, early, late := time.Time{}, time.Unix(1, 0), time.Unix(2, 0)
	for _, c := range [][3]time.Time{{unknown, unknown, unknown}, {unknown, late, late}, {late, unknown, late}, {early, late, early}, {late, early, early}} {
		if got := earlierTime(c[0], c[1]); !got.Equal(c[2]) {
			t.Errorf("of %v and %v: %v", c[0], c[1], got)
		}
	}
}

func TestEntrySize(t *testing.T) {
	for _, c := range []struct {
		runs int
		gang string
		want []int // runs in each full entry
	}{
		{maxEntryPlacements, "", nil},
		{maxEntryPlacements + 1, "", []int{maxEntryPlacements}},
		{maxEntryPlacements + 1, "gang", nil},
	} {
		entries := make(chan []state.Placement, 10)
		b := entryBuilder{entries: entries}
		for i := range c.runs {
			b.add(state.Placement{Run: fmt.Sprint(i)}, c.gang)
		}
		close(entries)
		var got []int
		for entry := range entries {
			got = append(got, len(entry))
		}
		if fmt.Sprint(got) != fmt.Sprint(c.want) || len(b.all) != c.runs {
			t.Errorf("%d runs of gang %q: full entries %v, want %v", c.runs, c.gang, got, c.want)
		}
	}
}

// A gang can never start if the idle nodes have room for one member too few.
func TestGangAtTheSizeOfTheCluster(t *testing.T) {
	hosts := newHosts(clusterInfo{Nodes: []NodeInfo{newTestNode("a", t4, 2)}})
	for _, c := range []struct {
		each model.Resources
		runs int
		want Code // empty: the gang can start
	}{
		{gpus(1, ""), 2, ""}, {gpus(1, ""), 3, CodeCountImpossible},
		{model.Resources{CPUMilli: 32_000}, 2, ""}, {model.Resources{CPUMilli: 32_000}, 3, CodeResourcesImpossible},
	} {
		reason := explainImpossibleRuns(hosts, newDemand(&Request{Resources: c.each}), c.runs)
		if c.want == "" && reason != nil || c.want != "" && (reason == nil || reason.Code != c.want) {
			t.Errorf("%d × %+v: %+v, want %q", c.runs, c.each, reason, c.want)
		}
	}
}
