package server

import (
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"berth/api"
	"berth/api/access"
	"berth/api/apitest"
	"berth/cluster/gpuhistory"
	"berth/model"
	"berth/model/timeline"
	"berth/scheduler"
	"berth/state"
	"berth/test/support/tier"
)

// newTimelineRig returns a rig with the real forecast, in which the instance "secret" holds the only GPU for two hours.
func newTimelineRig(t *testing.T) (*rig, model.Instance) {
	r, history := &rig{Cluster: apitest.NewCluster(t)}, gpuhistory.New()
	r.api = newAPI(t, r.Cluster, func(c *api.Config) {
		c.Forecaster, c.GPUHistory, c.Now = scheduler.NewPlanner(), history, func() time.Time { return r.At }
	})
	r.As(model.RoleClusterAdmin, admin, &state.SetPrice{Resource: "gpu", GPUType: "*", Amount: 3_600_000})
	inst := r.create(adminPrincipal, "secret", `,"max_duration_seconds":7200`)
	r.Place(inst.Run)
	r.SetPhase(inst.Run, model.PhaseRunning, "running")
	history.AddIdle(gpuhistory.Idle{Run: inst.Run, From: r.At, Until: r.At.Add(2 * time.Minute)})
	r.At = r.At.Add(time.Hour)
	return r, inst
}

func TestTimelineHidesOtherWorkspaces(t *testing.T) {
	tier.Invariant(t)
	r, inst := newTimelineRig(t)
	times := r.View().Run(inst.Run).Times
	until := r.At.Add(4 * time.Hour)
	r.As(model.RoleClusterAdmin, admin,
		&state.CreateReservation{Name: "course", Workspace: inst.Workspace, GPUCount: 1, From: until.Add(-time.Hour), Until: until})
	_, eve := r.twoMembers()
	r.workspaceOf("zoe", "other")
	zoe := access.Principal{User: "zoe", Role: model.RoleMember}
	path := "timeline?to=" + until.Format(time.RFC3339)

	host := decode[timeline.Timeline](t, r.requestAs(eve, "GET", path, ""), 200).Nodes[0]
	if run := host.Runs[0]; run.Name != "secret" || run.Instance != inst.ID || run.Idle[0].Cost != 60_000 || host.Reservations[0].Workspace != inst.Workspace {
		t.Errorf("a member sees %+v", host)
	}
	host.Runs = []timeline.LaneRun{{IsHidden: true, GPUs: []int{0}, From: times.Assigned, EndsBy: times.Running.Add(2 * time.Hour),
		Idle: []timeline.IdleSpan{{GPUs: []int{0}, From: times.Running, Until: times.Running.Add(2 * time.Minute)}}}}
	host.Reservations[0].Workspace = ""
	if diff := cmp.Diff(host, decode[timeline.Timeline](t, r.requestAs(zoe, "GET", path, ""), 200).Nodes[0]); diff != "" {
		t.Errorf("another workspace, -want +got:\n%s", diff)
	}
	wantProblem(t, r.requestAs(zoe, "GET", "timeline?instance="+inst.ID, ""), 404, model.CodeNotFound)
	if got := decode[timeline.Timeline](t, r.requestAs(eve, "GET", "timeline?instance=root%2Fsecret&node=host1", ""), 200); len(got.Nodes[0].Runs) != 1 {
		t.Errorf("the runs of an instance: %+v", got)
	}
	wantProblem(t, r.request("GET", "timeline?node=none", ""), 404, model.CodeNotFound, "berth admin node ls")
	for query, want := range map[string]string{"from=yesterday": "from", "step=0": "step", "step=1m": "step", "from=2030-01-01T00:00:00Z": "in the past",
		"from=2026-01-02T00:00:00Z&to=2026-01-01T00:00:00Z": "after start time"} {
		wantProblem(t, r.request("GET", "timeline?"+query, ""), 422, model.CodeInvalid, want)
	}
}

// The queue, the explanation of an instance, the timeline and the report on fair share have the same forecast.
func TestOneForecast(t *testing.T) {
	tier.Invariant(t)
	r, _ := newTimelineRig(t)
	next := r.create(adminPrincipal, "next", `,"max_duration_seconds":600`)
	r.workspaceOf("zoe", "other")
	entry := *decode[api.Page[model.QueueEntry]](t, r.request("GET", "queue", ""), 200).Items[0]
	end := decode[timeline.Timeline](t, r.request("GET", "timeline", ""), 200).Nodes[0].Runs[0].EndsBy
	if !entry.StartsAt.Equal(end) || !entry.EndsAt.Equal(end.Add(10*time.Minute)) ||
		entry.Why != "when secret finishes on host1" || entry.Node != nodeID || !cmp.Equal(entry.GPUs, []int{0}) {
		t.Errorf("the run before ends at %s: %+v", end, entry)
	}
	explained := decode[model.Explanation](t, r.request("GET", "instances/next/explain", ""), 200).Queue
	explained.InTheWay, explained.Advice, explained.MaxRate = nil, nil, 0
	if diff := cmp.Diff(entry, *explained); diff != "" {
		t.Errorf("-queue +explain:\n%s", diff)
	}
	if turn := decode[model.FairShare](t, r.request("GET", "usage/fair", ""), 200).Items[0]; turn.Position != entry.Position || turn.NextInstance != next.ID {
		t.Errorf("fair share: %+v", turn)
	}

	zoe := access.Principal{User: "zoe", Role: model.RoleMember}
	want := []*model.QueueEntry{{IsHidden: true, Position: 1, Resources: model.Resources{GPUCount: 1}, Since: entry.Since,
		StartsAt: entry.StartsAt, EndsAt: entry.EndsAt, Node: nodeID, NodeName: "host1", GPUs: []int{0}}}
	for path, want := range map[string][]*model.QueueEntry{"queue": {}, "queue?others=true": want} {
		if diff := cmp.Diff(want, decode[api.Page[model.QueueEntry]](t, r.requestAs(zoe, "GET", path, ""), 200).Items); diff != "" {
			t.Errorf("%s in another workspace, -want +got:\n%s", path, diff)
		}
	}
}
