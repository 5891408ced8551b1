package model

import "testing"

func TestPoliciesOfNew(t *testing.T) {
	onLoss := RestartPolicy{Mode: RestartOnLoss, MaxRestarts: MaxUncountedLosses}
	job := Template{Kind: KindJob}
	for name, c := range map[string]struct {
		template Template
		members  int
		request  PolicyRequest
		want     Policies
	}{
		"a job":                     {template: job},
		"a job with failover":       {job, 0, PolicyRequest{FailoverAfter: new(30)}, Policies{FailoverAfter: 30, RestartPolicy: onLoss}},
		"a notebook with failover":  {Template{Kind: KindInteractive}, 0, PolicyRequest{FailoverAfter: new(30)}, Policies{FailoverAfter: 30}},
		"a gang":                    {job, 2, PolicyRequest{}, Policies{FailoverAfter: 900, RestartPolicy: onLoss}},
		"a gang without failover":   {job, 2, PolicyRequest{FailoverAfter: new(0)}, Policies{}},
		"a template turns it off":   {Template{Kind: KindJob, PolicyRequest: PolicyRequest{FailoverAfter: new(0)}}, 2, PolicyRequest{}, Policies{}},
		"a gang that never retries": {job, 2, PolicyRequest{RestartPolicy: RestartRequest{Mode: RestartNever}}, Policies{FailoverAfter: 900, RestartPolicy: RestartPolicy{Mode: RestartNever}}},
	} {
		if got := c.template.PoliciesOfNew(&CreateInstanceRequest{Members: c.members, PolicyRequest: c.request}); got != c.want {
			t.Errorf("%s: got %+v, want %+v", name, got, c.want)
		}
	}
}
