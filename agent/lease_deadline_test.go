package agent

import (
	"testing"
	"time"

	"berth/agent/checkpoint"
	"berth/agent/guard"
	"berth/model"
	"berth/runtime"
)

func TestWhenADeadlineCounts(t *testing.T) {
	for name, test := range map[string]struct {
		change          func(*input)
		isNext, reached bool
	}{
		"running":             {func(*input) {}, true, false},
		"killed by the guard": {func(in *input) { in.progress.guard.entry = &guard.Entry{Killed: 1} }, true, true},
		"killed by the agent": {func(in *input) { in.progress.stop.killedAt = 1 }, false, false},
		"no container":        {func(in *input) { in.container = nil }, false, false},
		"no assignment":       {func(in *input) { in.assignment = nil }, false, false},
		"ended":               {func(in *input) { in.assignment.Phase = model.PhaseFailed }, false, false},
	} {
		in := input{assignment: wanted(model.PhaseRunning), container: containerIn(runtime.StateRunning), now: time.Second}
		in.progress.lifecycle.Lease = checkpoint.Deadline{Term: 2000, Kill: 3000}
		test.change(&in)
		if next := in.nextDeadline(); (next != 0) != test.isNext || in.isDeadlineReached() != test.reached || in.wasEndedByGuard() != test.reached {
			t.Errorf("%s: next deadline %s, reached %t, ended by the guard %t", name, next, in.isDeadlineReached(), in.wasEndedByGuard())
		}
	}
}

// A process that ended up to 100 ms before the deadline counts as ended by the guard.
func TestEndAtTheDeadline(t *testing.T) {
	for _, entry := range []*guard.Entry{nil, {Termed: 1000}, {Killed: 1000}} {
		for exited, want := range map[int64]bool{899: false, 900: true} {
			in := &input{progress: progress{exitedMS: exited, guard: guardProgress{entry: entry}}}
			in.progress.lifecycle.Lease = checkpoint.Deadline{Term: 1000, Kill: 2000}
			if got := in.wasEndedByGuard(); got != want {
				t.Errorf("entry %+v, exit at %d ms: %v", entry, exited, got)
			}
		}
	}
}

// Before the start, the stored end of max_duration is replaced only if the process
// could live past it.
func TestMaxDurationBeforeTheStart(t *testing.T) {
	latest := hourMS + actionTimeout.Milliseconds() + 60_000
	for stored, want := range map[int64]int64{latest: latest, latest - 1: hourMS + startSlack.Milliseconds() + 60_000} {
		in := &input{assignment: withMaxDuration(60), now: tableNow}
		in.progress.lifecycle.Max.Kill = stored
		if _, got := in.wantedDeadlines(); got.Kill != want {
			t.Errorf("stored %d: %d, want %d", stored, got.Kill, want)
		}
	}
}
