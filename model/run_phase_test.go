package model

import (
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
)

// phases lists all phases in order, terminal phases last.
var phases = []Phase{PhasePending, PhaseAssigned, PhasePulling, PhaseStarting, PhaseRunning, PhaseStopping,
	PhaseSucceeded, PhaseFailed, PhaseStopped, PhaseLost}

// TestPhases checks that phases only move forward, that terminal phases never change, and which
// phases are active.
func TestPhases(t *testing.T) {
	const firstEnd = 6
	for i, p := range phases {
		for j, next := range phases {
			want := i < firstEnd && j > i
			if got := p.CanBecome(next); got != want {
				t.Errorf("%s can become %s: %v, want %v", p, next, got, want)
			}
		}
		if p.IsTerminal() != (i >= firstEnd) || p.IsActive() != (i > 0 && i < firstEnd) {
			t.Errorf("%s: terminal %v, active %v", p, p.IsTerminal(), p.IsActive())
		}
		if p.CanBecome("dancing") || Phase("dancing").IsReportedByAgent() {
			t.Errorf("%s can become a phase that doesn't exist", p)
		}
		if apply := p == PhasePending || p == PhaseAssigned || p == PhaseLost; p.IsReportedByAgent() == apply {
			t.Errorf("an agent may write %s: %v", p, p.IsReportedByAgent())
		}
	}
	if p := Phase("dancing"); p.IsTerminal() || p.IsActive() {
		t.Error("an unknown phase is active or an end")
	}
}

// TestSetPhaseTime checks that each phase has its own time, and that all terminal phases have the same time.
func TestSetPhaseTime(t *testing.T) {
	var times RunTimes
	at := func(n int) time.Time { return time.Unix(int64(n), 0).UTC() }
	for i, p := range phases {
		times.SetPhaseTime(p, at(i))
	}
	want := RunTimes{Created: at(0), Assigned: at(1), Pulling: at(2), Starting: at(3), Running: at(4), Stopping: at(5), Ended: at(9)}
	if diff := cmp.Diff(want, times); diff != "" {
		t.Error(diff)
	}
}
