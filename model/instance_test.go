package model

import (
	"testing"
	"time"
)

func TestEarliestEnd(t *testing.T) {
	at := time.Date(2026, 1, 2, 12, 0, 0, 0, time.UTC)
	running := func(change func(*Run)) *Run {
		r := &Run{Phase: PhaseRunning, Times: RunTimes{Starting: at, Running: at}}
		change(r)
		return r
	}
	for name, c := range map[string]struct {
		deletedAt time.Time
		run       *Run
		want      time.Duration // after at; 0: no end
		reason    string
	}{
		"nothing":             {},
		"no end":              {run: running(func(*Run) {})},
		"lifetime":            {deletedAt: at.Add(time.Hour), want: time.Hour, reason: ReasonLifetime},
		"maximum duration":    {deletedAt: at.Add(time.Hour), run: running(func(r *Run) { r.Spec.MaxDuration = 60 }), want: time.Minute, reason: ReasonMaxDuration},
		"lifetime is shorter": {deletedAt: at.Add(time.Second), run: running(func(r *Run) { r.Spec.MaxDuration = 60 }), want: time.Second, reason: ReasonLifetime},
		"budget": {run: running(func(r *Run) {
			r.Warnings = Warnings{{Reason: "budget", EndsAt: at.Add(time.Minute)}}
		}), want: time.Minute, reason: "budget"},
		"idle": {run: running(func(r *Run) {
			r.Warnings = Warnings{{Reason: ReasonIdle, EndsAt: at.Add(time.Minute)}}
		}), want: time.Minute, reason: ReasonIdle},
		"waits for a limit": {run: &Run{Phase: PhasePending, ExpiresAt: at.Add(time.Hour)}, want: time.Hour, reason: ReasonStartTimeout},
		"ended":             {run: &Run{Phase: PhaseFailed, ExpiresAt: at.Add(time.Hour)}},
	} {
		inst := &Instance{Desired: DesiredRunning, ToBeDeletedAt: c.deletedAt}
		end, reason := inst.EarliestEnd(c.run)
		if want := at.Add(c.want); reason != c.reason || c.want != 0 && !end.Equal(want) || c.want == 0 && !end.IsZero() {
			t.Errorf("%s: %s (%s), want %s (%s)", name, end, reason, want, c.reason)
		}
	}
	if end, _ := (&Instance{Desired: DesiredDeleted, ToBeDeletedAt: at}).EarliestEnd(nil); !end.IsZero() {
		t.Errorf("a deleted instance ends at %s", end)
	}
}
