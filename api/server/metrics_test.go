package server

import (
	"slices"
	"strings"
	"testing"

	"berth/api"
	"berth/api/access"
	"berth/model"
	"berth/model/jobmetrics"
	"berth/test/support/tier"
)

func (r *readerRig) metrics(by access.Principal, job string) jobmetrics.Report {
	r.T.Helper()
	answer := r.requestAs(by, "GET", "instances/anna%2F"+job+"/metrics?curve=*", "")
	reports := decode[api.Page[jobmetrics.Report]](r.T, answer, 200).Items
	if len(reports) != 1 {
		r.T.Fatalf("got the reports %+v", reports)
	}
	return *reports[0]
}

func TestFoundMetricsArePrivate(t *testing.T) {
	tier.Invariant(t)
	r := newReaderRig(t)
	r.agent.metrics = func(request jobmetrics.Request) ([]jobmetrics.Summary, error) {
		return []jobmetrics.Summary{{Run: request.Runs[0], Metrics: []jobmetrics.Metric{
			{Name: "salary", Value: new(1.0), IsPrivate: true},
			{Name: "loss", Value: new(2.0), Curve: &jobmetrics.Curve{IsPrivate: true}},
		}}}, nil
	}
	decode[model.Workspace](t, r.request("PATCH", "workspaces/default", `{"default_results_access":"members"}`), 200)
	run := r.run("job", `"kind":"job"`)
	r.Report(model.Report{StartOvers: []model.RunStartOver{{Run: run, Epoch: r.View().Run(run).Epoch, After: "step 700"}}})

	if got := r.metrics(r.anna, "job"); len(got.Metrics) != 2 || got.Problem != "" || got.StartedOverAfter != "step 700" {
		t.Errorf("the owner gets %+v", got)
	}
	got := r.metrics(r.eve, "job")
	if len(got.Metrics) != 1 || got.Metrics[0].Curve != nil || !strings.Contains(got.Problem, "private") {
		t.Errorf("a reader gets %+v", got)
	}

	// All members can read runs and events, even if the job isn't shared.
	for _, path := range []string{"runs/" + run, "events"} {
		if body := r.requestAs(r.eve, "GET", path, "").Body; strings.Contains(string(body), "step 700") {
			t.Errorf("GET %s shows the step: %s", path, body)
		}
	}
}

func TestRestartedJobKeepsItsMetrics(t *testing.T) {
	r := newReaderRig(t)
	r.agent.metrics = func(jobmetrics.Request) ([]jobmetrics.Summary, error) { return nil, nil }
	first := r.run("job", `"kind":"job"`)
	r.SetPhase(first, model.PhaseFailed, model.ReasonExited)
	second := decode[model.Instance](t, r.requestAs(r.anna, "POST", "instances/anna%2Fjob/start", "{}"), 200).Run

	var got []string
	for _, advance := range []func(){
		func() {},
		func() { r.Place(second) },
		func() { r.SetPhase(second, model.PhaseStarting, "starting") },
		func() { r.SetPhase(second, model.PhaseRunning, "running") },
	} {
		advance()
		got = append(got, r.metrics(r.anna, "job").Run)
	}
	if want := []string{first, first, first, second}; !slices.Equal(got, want) {
		t.Errorf("got the metrics of %v, want %v", got, want)
	}
}
