package server

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"

	"berth/api/access"
	"berth/gpu"
	"berth/model"
)

// startInstance starts an instance on the node as a user.
func (r *rig) startInstance(as access.Principal, name string) model.Instance {
	r.T.Helper()
	inst := decode[model.Instance](r.T, r.requestAs(as, "POST", "instances", `{"name":"`+name+`","template":{"name":"demo"},"resources":{"gpu_count":0}}`), 201)
	r.Place(inst.Run)
	r.SetPhase(inst.Run, model.PhaseRunning, "running")
	return inst
}

// Members of the workspace see the readings of its runs, whoever owns the run. For all others, the
// instance doesn't exist.
func TestRunSamples(t *testing.T) {
	r := newRig(t)
	anna, eve := r.twoMembers()
	one := r.startInstance(anna, "one")
	r.instance("waiting")
	values := map[gpu.Quantity]float64{model.RunCPU: 1.5}
	agent := r.withAgent()
	agent.runs = func(context.Context) ([]model.RunSample, error) {
		return []model.RunSample{{Run: "run-of-another-node"}, {Run: one.Run, Instance: "forged", Values: values}}, nil
	}
	used := float32(1.5)
	agent.history = func(id string) (model.MetricsHistory, error) {
		return model.MetricsHistory{Times: []int64{10, 20}, Values: model.MetricSeries{model.RunCPU: {nil, &used}}, GPUs: []model.DeviceHistory{{UUID: id}}}, nil
	}
	want := model.RunMetrics{Items: []model.RunSample{{Run: one.Run, Instance: one.ID, Values: values}}, UnavailableNodes: []string{}}
	for _, query := range []string{"", "?workspace=*", "?workspace=default"} {
		if diff := cmp.Diff(want, decode[model.RunMetrics](t, r.requestAs(eve, "GET", "runs/metrics"+query, ""), 200)); diff != "" {
			t.Errorf("%s: -want +got:\n%s", query, diff)
		}
	}
	if h := decode[model.MetricsHistory](t, r.requestAs(eve, "GET", "instances/anna%2Fone/utilization", ""),
		200); *h.Values[model.RunCPU][1] != used || h.Values[model.RunCPU][0] != nil || h.GPUs[0].UUID != one.Run {
		t.Errorf("history: %+v", h)
	}
	if h := decode[model.MetricsHistory](t, r.requestAs(eve, "GET", "instances/root%2Fwaiting/utilization", ""), 200); h.Times == nil || len(h.Times) != 0 {
		t.Errorf("history without a container: %+v", h)
	}
	if h := decode[model.MetricsHistory](t, r.request("GET", "devices/"+gpuUUID+"/metrics", ""), 200); h.GPUs[0].UUID != gpuUUID {
		t.Errorf("history of the GPU: %+v", h)
	}
	wantProblem(t, r.request("GET", "devices/none/metrics", ""), 404, model.CodeNotFound, "berth admin device ls")

	zoe := access.Principal{User: "zoe", Role: model.RoleMember}
	wantProblem(t, r.requestAs(zoe, "GET", "runs/metrics?workspace=default", ""), 404, model.CodeNotFound)
	wantProblem(t, r.requestAs(zoe, "GET", "instances/"+one.ID+"/utilization", ""), 404, model.CodeNotFound)
	if got := decode[model.RunMetrics](t, r.requestAs(zoe, "GET", "runs/metrics?workspace=*", ""), 200); len(got.Items) != 0 {
		t.Errorf("a user without workspaces sees %+v", got.Items)
	}
}

// A node that doesn't answer delays the readings of the other nodes by 2 s at most, and is named.
func TestMetricsOfUnavailableNodes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		r.startInstance(adminPrincipal, "one")
		want := model.RunMetrics{Items: []model.RunSample{}, UnavailableNodes: []string{nodeID}}
		if diff := cmp.Diff(want, decode[model.RunMetrics](t, r.request("GET", "runs/metrics", ""), 200)); diff != "" {
			t.Errorf("without a connection: -want +got:\n%s", diff)
		}
		wantProblem(t, r.request("GET", "instances/one/utilization", ""), 503, model.CodeUnavailable)
		r.withAgent().runs = func(ctx context.Context) ([]model.RunSample, error) {
			<-ctx.Done()
			return nil, ctx.Err()
		}
		start := time.Now()
		if diff := cmp.Diff(want, decode[model.RunMetrics](t, r.request("GET", "runs/metrics", ""), 200)); diff != "" {
			t.Errorf("with a node that hangs: -want +got:\n%s", diff)
		}
		if elapsed := time.Since(start); elapsed != 2*time.Second {
			t.Errorf("the answer took %s", elapsed)
		}
	})
}
