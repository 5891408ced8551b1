package server

import (
	"testing"
	"time"

	"berth/api"
	"berth/model"
	"berth/state"
)

// TestJobs: a job comes with its latest run and with the cost of all runs, and interactive
// instances aren't jobs.
func TestJobs(t *testing.T) {
	r := newRig(t)
	decode[model.Template](t, r.request("POST", "templates", `{"name":"batch","image":"demo","kind":"job"}`), 201)
	started := decode[model.Instance](t, r.request("POST", "instances", `{"name":"train","template":{"name":"batch"}}`), 201)
	idle := decode[model.Instance](t, r.request("POST", "instances", `{"name":"idle","template":{"name":"batch"},"start":false}`), 201)
	decode[model.Instance](t, r.request("POST", "instances", `{"name":"nb","template":{"name":"demo"}}`), 201)

	jobs := decode[api.Page[model.Instance]](t, r.request("GET", "instances?kind=job", ""), 200).Items
	if len(jobs) != 2 || jobs[0].ID != started.ID || jobs[1].ID != idle.ID {
		t.Fatalf("jobs %+v", jobs)
	}
	if run := jobs[0].LatestRun; run == nil || run.ID != started.Run {
		t.Errorf("the latest run of a started job is %+v", run)
	}
	if run := jobs[1].LatestRun; run != nil {
		t.Errorf("a job that was never started has run %+v", run)
	}
}

// TestCostAndLatestRun checks that lists show the latest run of each instance and the cost of all runs, also
// of runs that history has deleted.
func TestCostAndLatestRun(t *testing.T) {
	r := newRig(t)
	r.now = func() time.Time { return r.View().At() }
	r.request("PUT", "prices", `{"resource":"gpu","gpu_type":"*","amount_micro_usd_per_hour":3600000}`)
	inst := r.started("nb")
	r.lives(inst.Run, model.PhaseFailed, 10_000)
	first := inst.Run
	second := decode[model.Instance](t, r.request("POST", "instances/nb/start", ""), 200).Run
	r.Report(model.Report{Released: []model.DeviceRelease{{Device: gpuUUID, Run: first, Epoch: r.View().Run(first).Epoch}}})
	check := func(phase model.Phase, node string, cost int64) {
		t.Helper()
		one := decode[model.Instance](t, r.request("GET", "instances/nb", ""), 200)
		listed := decode[api.Page[model.Instance]](t, r.request("GET", "instances", ""), 200).Items[0]
		for _, i := range []*model.Instance{&one, listed} {
			if run := i.LatestRun; run == nil || run.ID != second || run.Phase != phase || run.NodeName != node || i.Cost != cost {
				t.Errorf("latest run %+v, cost %d; want %s on %q and %d", run, i.Cost, phase, node, cost)
			}
		}
	}
	check(model.PhasePending, "", 10_000)
	r.At = r.At.Add(91 * 24 * time.Hour)
	r.As(model.RoleSystem, "leader", &state.Tick{}) // deletes the output of the first run
	r.Report(model.Report{Expired: []string{first}})
	r.As(model.RoleSystem, "leader", &state.FoldHistory{Before: r.At.UnixMicro(), Runs: []string{first}})
	if run := r.View().Run(first); run != nil {
		t.Fatalf("the first run is still in the history: %+v", run)
	}
	r.Place(second)
	r.lives(second, model.PhaseRunning, 0)
	check(model.PhaseRunning, "host1", 10_000)
	r.lives(second, model.PhaseFailed, 5_000)
	check(model.PhaseFailed, "host1", 15_000)
}
