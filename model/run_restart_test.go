package model

import (
	"testing"
	"time"
)

func TestPoliciesOfNew(t *testing.T) {
	onLoss := RestartPolicy{Mode: RestartOnLoss, MaxRestarts: MaxUncountedLosses}
	job := Template{Kind: KindJob}
	for name, c := range map[string]struct {
		template Template
		ranks    int
		request  PolicyRequest
		want     Policies
	}{
		"a job":                    {template: job},
		"a job with failover":      {job, 0, PolicyRequest{FailoverAfter: new(30)}, Policies{FailoverAfter: 30, RestartPolicy: onLoss}},
		"a notebook with failover": {Template{Kind: KindInteractive}, 0, PolicyRequest{FailoverAfter: new(30)}, Policies{FailoverAfter: 30}},
		"a gang":                   {job, 2, PolicyRequest{}, Policies{FailoverAfter: 900, RestartPolicy: onLoss}},
		"a gang without failover":  {job, 2, PolicyRequest{FailoverAfter: new(0)}, Policies{}},
		"a template turns it off":  {Template{Kind: KindJob, PolicyRequest: PolicyRequest{FailoverAfter: new(0)}}, 2, PolicyRequest{}, Policies{}},
		"a gang that never retries": {job, 2, PolicyRequest{RestartPolicy: RestartRequest{Mode: RestartNever}},
			Policies{FailoverAfter: 900, RestartPolicy: RestartPolicy{Mode: RestartNever}}},
	} {
		if got := c.template.PoliciesForNew(&CreateInstanceRequest{Ranks: c.ranks, PolicyRequest: c.request}); got != c.want {
			t.Errorf("%s: got %+v, want %+v", name, got, c.want)
		}
	}
}

func TestRestartsAndPreemption(t *testing.T) {
	limited := RestartPolicy{Mode: RestartOnFailure, MaxRestarts: 2}
	active := Run{Preemptible: true, Priority: 1, Phase: PhaseRunning, Desired: RunDesiredRunning}
	with := func(change func(*Run)) *Run {
		run := active
		change(&run)
		return &run
	}
	for what, c := range map[string]struct{ got, want bool }{
		"last restart":     {limited.AllowsRestart(KindJob, 1), true},
		"restarts used up": {limited.AllowsRestart(KindJob, 2), false},
		"no limit":         {RestartPolicy{Mode: RestartAlways}.AllowsRestart(KindJob, 9), true},
		"no restarts":      {RestartPolicy{}.AllowsRestart(KindJob, 0), false},
		"longest delay":    {RestartDelay(6) == 160*time.Second && RestartDelay(7) == MaxRestartDelay, true},
		"higher priority":  {active.IsPreemptibleBy("w", 2), true},
		"same priority":    {active.IsPreemptibleBy("w", 1), false},
		"not preemptible":  {with(func(r *Run) { r.Preemptible = false }).IsPreemptibleBy("w", 2), false},
		"pending":          {with(func(r *Run) { r.Phase = PhasePending }).IsPreemptibleBy("w", 2), false},
		"stopping":         {with(func(r *Run) { r.Desired = RunDesiredStopped }).IsPreemptibleBy("w", 2), false},
		"same limit":       {IsAbove(new(int64(1)), new(int64(1))), false},
		"higher limit":     {IsAbove(new(int64(2)), new(int64(1))), true},
	} {
		if c.got != c.want {
			t.Errorf("%s: %v, want %v", what, c.got, c.want)
		}
	}
}
