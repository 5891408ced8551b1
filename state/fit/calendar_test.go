package fit

import (
	"slices"
	"strings"
	"testing"
	"time"

	"berth/model"
)

var noon = time.Date(2026, 1, 1, 12, 0, 0, 0, time.UTC)

func hour(n int) time.Time { return noon.Add(time.Duration(n) * time.Hour) }

// booking returns a reservation of a user, from and until hours after noon, with 4 cores for each GPU.
func booking(user string, from, until int, gpus ...string) Booking {
	return Booking{&model.Reservation{Name: user, User: user, From: hour(from), Until: hour(until)},
		&model.ReservedHost{GPUs: gpus, CPUMilli: 4000 * int64(len(gpus))}}
}

func TestCalendarAtItsLimits(t *testing.T) {
	c := Calendar{Total: Capacity{CPUMilli: 16000}, Bookings: []Booking{booking("anna", 2, 4, "a"), booking("bob", 3, 5, "b")},
		Runs: []Occupant{{Run: "own", User: "anna", Uses: Capacity{CPUMilli: 3000}}, {Run: "short", Uses: Capacity{CPUMilli: 2000}, End: hour(3)}}}
	for _, test := range []struct {
		name  string
		run   Occupant
		now   time.Time
		gpu   bool // the run may have GPU a
		cores int64
	}{
		{"ends with the start", Occupant{End: hour(2)}, noon, true, 1 << 30},
		{"ends just after the start", Occupant{End: hour(2).Add(1)}, noon, false, 10000},
		{"reaches both", Occupant{}, noon, false, 8000},
		{"has an end in the past", Occupant{End: hour(1)}, hour(2), false, 10000},
		{"the holder also has the rest of the own cores", Occupant{User: "anna"}, noon, true, 9000},
		{"just before the end", Occupant{}, hour(4).Add(-1), false, 6000},
		{"at the end", Occupant{}, hour(4), true, 7000},
	} {
		if got := c.CheckGPU(&test.run, "a", test.now) == nil; got != test.gpu {
			t.Errorf("%s: may have the GPU: %t", test.name, got)
		}
		for _, more := range []int64{0, 1} {
			test.run.Uses.CPUMilli = test.cores + more
			if got := c.CheckCapacity(&test.run, test.now) == nil; got != (more == 0 || test.cores == 1<<30) {
				t.Errorf("%s: may have %d milli-cores: %t", test.name, test.run.Uses.CPUMilli, got)
			}
		}
	}
}

func TestChoiceStopsLittleWork(t *testing.T) {
	for _, test := range []struct {
		runs  string // the GPUs of each run
		count int
		want  string
	}{
		{"a b cd efgh", 1, "a"},
		{"a b cd efgh", 2, "cd"},
		{"a b cd efgh", 3, "acd"},
		{"a bcdefgh", 4, "bcde"}, // the stop of a wouldn't spare the other run
		{"a b cd efgh", 5, "aefgh"},
		{"a a b c", 5, "defgh"},
		{"a a b c", 7, "bcdefgh"}, // two shares use GPU a
	} {
		node := FreeNode{Stops: map[string]Stop{}}
		for _, uuid := range strings.Split("abcdefgh", "") {
			node.GPUs = append(node.GPUs, FreeGPU{UUID: uuid})
		}
		for i, gpus := range strings.Fields(test.runs) {
			run := strings.Repeat("r", i+1)
			node.Runs = append(node.Runs, Occupant{Run: run, GPUs: strings.Split(gpus, "")})
			node.Stops[run] = Stop{run, int64(len(gpus))}
		}
		got := ChooseGPUs(booking("anna", 2, 4).Reservation, []FreeNode{node}, test.count, noon)
		if slices.Sort(got); strings.Join(got, "") != test.want {
			t.Errorf("%d GPUs beside the runs %s: %v, want %s", test.count, test.runs, got, test.want)
		}
	}
}

func TestPreferredGPUsCountOnlyIfEnoughAreFree(t *testing.T) {
	nodes := []FreeNode{{GPUs: []FreeGPU{{UUID: "a"}, {UUID: "b"}}}, {GPUs: []FreeGPU{{UUID: "c"}, {UUID: "d"}, {UUID: "e"}}}}
	for count, want := range map[int]string{2: "de", 3: "abcde"} {
		got := ""
		for _, h := range PreferGPUs(nodes, []string{"e", "d", "d", "taken"}, count) {
			for _, g := range h.GPUs {
				got += g.UUID
			}
		}
		if got != want {
			t.Errorf("%d GPUs are chosen among %q, want %q", count, got, want)
		}
	}
}
