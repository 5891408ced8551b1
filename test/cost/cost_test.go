// Package cost bounds the work done on latency-sensitive paths. The tests count rows and allocations, which don't vary
// by machine; "make bench" measures time. The counts are process-wide, so these tests must not run in parallel.
package cost

import (
	"context"
	"fmt"
	"log/slog"
	"net/http"
	"testing"
	"time"

	"berth/api"
	"berth/api/access"
	"berth/api/apitest"
	"berth/daemon"
	"berth/model"
	"berth/scheduler"
	"berth/state"
	"berth/state/memdb"
	"berth/test/support/tier"
)

// lab is a cluster with the real scheduler and API.
type lab struct {
	*apitest.Cluster
	loop     scheduler.Loop
	handler  http.Handler
	jobs     int
	renewals int
}

func newLab(t *testing.T) *lab {
	l, log := &lab{Cluster: apitest.NewCluster(t)}, slog.New(slog.DiscardHandler)
	l.loop = scheduler.Loop{Cluster: l, Planner: scheduler.NewPlanner(), Log: log}
	server, err := daemon.NewAPI(api.Config{Cluster: l, Version: "test", NodeID: apitest.NodeID, Log: log, Now: func() time.Time { return l.At }})
	if err != nil {
		t.Fatal(err)
	}
	l.handler = server.Handler()
	l.round() // reads the hosts
	return l
}

func (l *lab) Status() api.ClusterStatus { return api.ClusterStatus{Leader: l.Leader} }

func (l *lab) RenewLeases(context.Context) error {
	l.renewals++
	return nil
}

func (l *lab) ProposePlacements(ctx context.Context, placements []state.Placement) (applied func() error, err error) {
	_, err = l.Propose(ctx, &state.PlaceRuns{Placements: placements}, state.Caller{Role: model.RoleSystem})
	return func() error { return nil }, err
}

func (l *lab) round() {
	if _, err := l.loop.RunOnce(l.T.Context(), l.View(), l.At); err != nil {
		l.T.Fatal(err)
	}
}

func (l *lab) submit(gpus int) (run string) {
	return l.As(model.RoleClusterAdmin, apitest.Admin, l.newJob(gpus)).Run
}

func (l *lab) newJob(gpus int) *state.CreateInstance {
	l.jobs++
	return &state.CreateInstance{
		Workspace: l.View().DefaultWorkspace().ID, Name: fmt.Sprint("job-", l.jobs), Kind: model.KindJob, Start: true,
		Template:  model.TemplateRef{Name: "job"},
		Resources: model.Resources{GPUCount: gpus, CPUMilli: 100, MemoryMiB: 64, StorageMiB: 64},
		Spec:      model.RunSpec{Image: "demo", ImageDigest: apitest.Digest, VolumePath: "/workspace", StopGrace: 5, Stoppable: true},
	}
}

// runJob takes a job from its submission to its end. Its volume stays.
func (l *lab) runJob(gpus int) {
	id := l.submit(gpus)
	l.round()
	run := l.View().Run(id)
	if run.Phase != model.PhaseAssigned {
		l.T.Fatalf("the job doesn't start: %s", run.Message)
	}
	report := model.Report{Runs: []model.RunReport{{Run: id, Epoch: run.Epoch, Phase: model.PhaseSucceeded, Reason: model.ReasonExited}},
		Volumes: []model.VolumeReport{{ID: l.View().Volume(run.Volume).FileID(), OnDisk: true, IdleMiB: 1}}}
	for _, d := range run.Devices {
		report.Released = append(report.Released, model.DeviceRelease{Device: d.UUID, Run: id, Epoch: run.Epoch})
	}
	l.Report(report)
}

func (l *lab) request(path string) apitest.Response {
	ctx := access.WithPrincipal(l.T.Context(), access.Principal{User: apitest.Admin, Role: model.RoleClusterAdmin})
	return apitest.Request(ctx, l.handler, http.MethodGet, "/berth/v1/"+path, "")
}

func (l *lab) get(path string) { apitest.Decode[any](l.T, l.request(path), http.StatusOK) }

func TestEndedJobsCostNothing(t *testing.T) {
	paths := map[string]func(*lab){
		"a job from start to end": func(l *lab) { l.runJob(1) },
		"the orders of a node":    func(l *lab) { l.View().NodeInstructions(apitest.NodeID) },
		"berth ps":                func(l *lab) { l.get("instances?current=true&max_waiting=100") },
		"berth queue":             func(l *lab) { l.get("queue") },
		"berth status":            func(l *lab) { l.get("status") },
		"the timeline":            func(l *lab) { l.get("timeline"); l.runJob(1); l.get("timeline") },
		"the newest jobs": func(l *lab) {
			l.get("instances?kind=job&max_ended=5")
			l.get("instance-counts")
			l.get("runs/metrics")
		},
		"jobs of another user": func(l *lab) { l.get("instances?owner=bob&max_ended=5") },
		"the instances":        func(l *lab) { l.get("instances?kind=interactive") },
		"a page of all jobs":   func(l *lab) { l.get("instances?limit=1"); l.get("runs?limit=1") },
		"the runs and the disk of a job": func(l *lab) {
			job := l.View().InstanceByName(l.View().DefaultWorkspace().ID, "job-1")
			for _, path := range []string{"runs?instance=" + job.ID, "runs?volume=" + job.Volume, "volumes?instance=" + job.ID, "volumes/job-1", "volumes?detached=true"} {
				l.get(path)
			}
		},
		"the audit log":       func(l *lab) { l.get("audit?limit=5"); l.get("audit/1") },
		"berth admin node ls": func(l *lab) { l.get("nodes") },
	}
	const ended = 200
	young, old := newLab(t), newLab(t)
	for range 5 {
		young.runJob(1)
	}
	for range ended {
		old.runJob(1)
	}
	old.At = old.At.Add(48 * time.Hour) // the timeline shows a day
	old.get("timeline")                 // the GPU history reads the ended runs once
	for name, path := range paths {
		first, later := memdb.CountReads(func() { path(young) }), memdb.CountReads(func() { path(old) })
		if first == 0 || later > first+ended/10 {
			t.Errorf("%s reads %d rows at first, and %d rows after %d jobs", name, first, later, ended)
		}
	}
}

// The limits are 5 % above the present counts. Raise them only for a feature that each start needs.
func TestWorkOfAJob(t *testing.T) {
	const maxRows, maxAllocations = 375, 1550
	defer func(rows int) { memdb.UnpackedRows = rows }(memdb.UnpackedRows)
	memdb.UnpackedRows = 1000 // as in berthd, a job is packed long after its end
	l := newLab(t)
	l.runJob(1)
	rows, allocations := memdb.CountReads(func() { l.runJob(1) }), testing.AllocsPerRun(20, func() { l.runJob(1) })
	if rows > maxRows {
		t.Errorf("a job reads %d rows (limit: %d)", rows, maxRows)
	}
	if allocations > maxAllocations && !tier.IsRaceBuild() { // the race detector adds a varying number of allocations
		t.Errorf("a job needs %.0f allocations (limit: %d)", allocations, maxAllocations)
	}
}

func TestWorkForEachWaitingJob(t *testing.T) {
	const maxRows, waiting = 14, 200
	l := newLab(t)
	for range 1 + waiting {
		l.submit(1)
	}
	l.round()
	l.round()
	if rows := memdb.CountReads(l.round) / waiting; rows > maxRows {
		t.Errorf("a round reads %d rows for each waiting job (limit: %d)", rows, maxRows)
	}
}

// A renewal reads all nodes and their runs.
func TestOnlyAStartUnderABudgetRenewsLeases(t *testing.T) {
	l := newLab(t)
	if l.runJob(1); l.renewals != 0 {
		t.Errorf("%d renewals without a budget", l.renewals)
	}
	l.As(model.RoleClusterAdmin, apitest.Admin, &state.UpdateCluster{Limits: model.LimitChanges{DailyBudget: model.Some(int64(1_000_000))}})
	if l.runJob(0); l.renewals != 1 {
		t.Errorf("%d renewals under a budget of the cluster", l.renewals)
	}
}
