package agent

import (
	"context"
	"errors"
	"log/slog"
	"testing"
	"time"

	"berth/agent/checkpoint"
	"berth/agent/guard"
	"berth/model"
	"berth/runtime"
	"berth/runtime/runtimetest"
)

// newIdleWorker returns the worker of run-1 in an agent that doesn't run. The boot clock is at tableNow.
func newIdleWorker(t *testing.T, assignment *model.Assignment) *worker {
	t.Helper()
	a, err := New(Config{
		BootID: "boot-1", Dir: t.TempDir(), Runtime: runtimetest.New(), Log: slog.New(slog.DiscardHandler),
		Boottime: func() time.Duration { return tableNow }, ProcessStart: func(int) (uint64, error) { return 5, nil },
	})
	if err != nil {
		t.Fatal(err)
	}
	w := &worker{agent: a, run: "run-1"}
	a.workers[w.run], a.view.assignments[w.run] = w, assignment
	return w
}

// listingGuard has entries. entries nil: the guard doesn't answer.
type listingGuard struct {
	Guard
	entries []guard.Entry
}

func (g listingGuard) List(context.Context) ([]guard.Entry, error) {
	if g.entries == nil {
		return nil, guard.ErrUnavailable
	}
	return g.entries, nil
}

// After a crash between the guard's write and the agent's, the agent takes over the later end of the lease.
func TestLeaseThatOnlyTheGuardKnows(t *testing.T) {
	for _, test := range []struct {
		bootID            string
		stored            checkpoint.Lifecycle
		ofGuard, wantKill int64
		isUnknown         bool
	}{
		{"boot-1", checkpoint.Lifecycle{Lease: checkpoint.Deadline{Kill: 100}}, 101, 101, false},
		{"boot-1", checkpoint.Lifecycle{Lease: checkpoint.Deadline{Kill: 100}}, 100, 100, false},
		{"boot-1", checkpoint.Lifecycle{Lease: checkpoint.Deadline{Kill: 100}}, 99, 100, true},
		{"boot-0", checkpoint.Lifecycle{Lease: checkpoint.Deadline{Kill: 100}}, 101, 100, true},
		{"boot-1", checkpoint.Lifecycle{Max: checkpoint.Deadline{Kill: 100}}, 101, 0, false},
	} {
		w := newIdleWorker(t, wanted(model.PhaseRunning))
		w.agent.cfg.Guard = listingGuard{entries: []guard.Entry{{Deadline: guard.Deadline{Run: w.run, BootID: test.bootID, Kill: test.ofGuard}}}}
		w.container, w.progress.lifecycle = containerIn(runtime.StateRunning), test.stored
		w.queryGuard(t.Context(), w.input())
		if p := &w.progress; p.lifecycle.Lease.Kill != test.wantKill || p.guard.deadlineUnknown != test.isUnknown {
			t.Errorf("%+v: lease %+v, guard %+v", test, p.lifecycle.Lease, p.guard)
		}
	}
}

// The end of a run waits for maxGuardQueries queries. For a running run the agent never gives up.
func TestQueriesOfAGuardThatDoesNotAnswer(t *testing.T) {
	for _, c := range []*runtime.Container{nil, containerIn(runtime.StateExited), containerIn(runtime.StateRunning)} {
		w := newIdleWorker(t, wanted(model.PhaseRunning))
		w.agent.cfg.Guard, w.container = listingGuard{}, c
		for query := 1; query <= maxGuardQueries; query++ {
			w.queryGuard(t.Context(), w.input())
			if want := query == maxGuardQueries && (c == nil || c.Pid == 0); w.progress.guard.isQueried != want {
				t.Errorf("container %+v, query %d: has given up: %t", c, query, !want)
			}
		}
	}
}

// Neither a reused pid nor the times of an earlier boot make a lifetime longer.
func TestLifetimeOfAnotherProcess(t *testing.T) {
	w := newIdleWorker(t, nil)
	for startTicks, want := range map[uint64]int64{5: 900, 4: 10} {
		w.process = processInfo{startedMS: 100, livedMS: 10, pid: 7, startTicks: startTicks}
		if got := w.agent.lifetimeAt(w, 1000); got != want {
			t.Errorf("a process that started at tick %d has lived %d ms, want %d", startTicks, got, want)
		}
	}
	w.process, w.container = processInfo{}, containerIn(runtime.StateRunning)
	w.progress.lifecycle = checkpoint.Lifecycle{BootID: "boot-0", StartedMS: 100, LivedMS: 10, Lease: checkpoint.Deadline{Kill: 2000}}
	if w.publishProcess(); w.process != (processInfo{livedMS: 10}) {
		t.Errorf("after a reboot: %+v", w.process)
	}
}

func TestWhenADeadlineCounts(t *testing.T) {
	for name, test := range map[string]struct {
		change            func(*input)
		isNext, isReached bool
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
		if next := in.nextDeadline(); (next != 0) != test.isNext || in.isDeadlineReached() != test.isReached || in.wasEndedByGuard() != test.isReached {
			t.Errorf("%s: next deadline %s, reached %t, ended by the guard %t", name, next, in.isDeadlineReached(), in.wasEndedByGuard())
		}
	}
}

// The results of a run must stay while the run has a container or can get one.
func TestHasContainer(t *testing.T) {
	for _, test := range []struct {
		assignment *model.Assignment
		state      runtime.State
		want       bool
	}{{nil, "", false}, {nil, runtime.StateExited, true}, {wanted(model.PhasePulling), "", true}, {wanted(model.PhaseFailed), "", false}} {
		w := newIdleWorker(t, test.assignment)
		w.containerState = test.state
		if got := (hostRuns{w.agent}).HasContainer(w.run); got != test.want {
			t.Errorf("%+v: %t", test, got)
		}
	}
}

func TestImageOfAnAssignmentIsInUse(t *testing.T) {
	a := wanted(model.PhasePulling)
	a.Spec.ImageDigest = "1"
	runs := hostRuns{newIdleWorker(t, a).agent}
	for image, want := range map[runtime.Image]bool{{Reference: "demo", Digest: "2"}: true, {Reference: "x", Digest: "1"}: true, {Reference: "x", Digest: "2"}: false} {
		if runs.UsesImage(image) != want {
			t.Errorf("%+v: want %t", image, want)
		}
	}
}

func TestStepDisplaced(t *testing.T) {
	for _, test := range []struct {
		assignment *model.Assignment
		progress   progress
		want       verb
	}{
		{wanted(model.PhaseAssigned), progress{}, doReportEnd},
		{unreleased(model.PhaseAssigned), progress{endSent: true}, doNothing},
		{wanted(model.PhaseFailed), progress{}, doNothing},
		{unreleased(model.PhaseFailed), progress{}, doReleaseUnstarted},
		{unreleased(model.PhaseFailed), progress{release: releaseProgress{isDone: true}}, doNothing},
	} {
		if got := stepDisplaced(input{assignment: test.assignment, progress: test.progress}).do; got != test.want {
			t.Errorf("%s, unreleased %t: %s, want %s", test.assignment.Phase, test.assignment.Unreleased, got, test.want)
		}
	}
}

func TestStoppingRunGetsNoSecondContainer(t *testing.T) {
	if in := (input{assignment: wanted(model.PhaseStopping)}); !in.isTerminal() {
		t.Error("a run in phase stopping can get a container")
	}
}

func TestWhenDevicesAreStuck(t *testing.T) {
	for failing, isStuck := range map[time.Duration]bool{killTimeout - 1: false, killTimeout: true} {
		w := newIdleWorker(t, wanted(model.PhaseFailed))
		w.progress.release.failedAt = tableNow - failing
		w.retryRelease(w.input(), "release", errors.New("busy"))
		if (w.progress.release.reported != "") != isStuck {
			t.Errorf("after %s: reported %q", failing, w.progress.release.reported)
		}
	}
}

func TestSchemeOfTheProbe(t *testing.T) {
	a := probed(model.PhaseStarting)
	for port, want := range map[model.Port]string{
		{Number: "80", Protocol: "HTTPS"}: "https", {Number: "81", Protocol: "HTTPS"}: "http", {Number: "80", Protocol: "HTTP"}: "http",
	} {
		a.Spec.Ports = []model.Port{port}
		if got := probeURL(a, nil); got != want+"://127.0.0.1:80" {
			t.Errorf("%+v: %s", port, got)
		}
	}
}
