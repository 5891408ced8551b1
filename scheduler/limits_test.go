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
	for hosts, want := range map[int]struct{ runs, gangHosts int }{
		1: {1, 1}, 7: {1, 3}, 8: {2, 4}, 15: {3, 7}, 16: {4, 8}, 17: {4, 8}, 100: {4, 50},
	} {
		if got := maxReservations(hosts); got != want.runs {
			t.Errorf("%d hosts: %d runs with a reservation, want %d", hosts, got, want.runs)
		}
		if got := maxGangHosts(hosts); got != want.gangHosts {
			t.Errorf("%d hosts: %d hosts for a gang, want %d", hosts, got, want.gangHosts)
		}
	}
}

func TestBackfillEndsBeforeTheReservation(t *testing.T) {
	node := newTestNode("a", t4, 1)
	now := time.Unix(1000, 0)
	reserved := &reservation{unreserved: newHost(&node), earliest: &earliestStart{start: now.Add(time.Hour)}}
	r := &round{now: now, reservations: []*reservation{reserved}}
	for limit, fits := range map[time.Duration]bool{
		0: false, // unlimited
		1: true, time.Hour: true, time.Hour + 1: false,
	} {
		found, _, blocking := r.backfill(newDemand(&Request{Resources: gpus(1, ""), TimeLimit: limit}))
		if (found != nil) != fits || (blocking != nil) == fits {
			t.Errorf("a run of %s: found %v, blocked %v", limit, found != nil, blocking != nil)
		}
	}
}

func TestTimeLimit(t *testing.T) {
	for seconds, want := range map[int64]time.Duration{0: 0, 1: maxStartupTime + time.Second} {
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
