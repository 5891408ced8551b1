package scheduler_test

import (
	"fmt"
	"hash/fnv"
	"strings"
	"testing"
	"time"

	"berth/gpu"
	"berth/model"
	"berth/state"
	"berth/state/statetest"
	"berth/test/support/tier"
)

// jobs describes equal jobs of several people on a node with four GPUs. GPU 0 fails each program at once, although the
// driver shows no fault.
type jobs struct {
	people, each int
	retries      int
	length       time.Duration // of a program that works
	broken       int           // how many of ten programs fail on all GPUs
	isGPUGood    bool          // GPU 0 works
	earlier      int           // jobs of the same people that start first, on the other GPUs
}

// failureTime is the age at which a program fails: it loads its libraries first.
const failureTime = 5 * time.Second

// result counts what has happened until the last job has ended.
type result struct{ failedJobs, failedRuns int }

// play places and runs the jobs in simulated time.
func (j jobs) play(t *testing.T) (r *replica, got result) {
	t.Helper()
	r, now := newReplica(t, 4), time.Unix(1000, 0)
	r.clock = func() time.Time { return now }
	policy := model.RestartPolicy{}
	if j.retries > 0 {
		policy = model.RestartPolicy{Mode: model.RestartOnFailure, MaxRestarts: j.retries}
	}
	for person := range j.people {
		r.apply(model.RoleClusterAdmin, "root", &state.SetMember{Workspace: "ws", User: fmt.Sprint("user-", person), Role: model.RoleMember, New: true})
	}
	submit := func(name string, person int, s *state.Suggestion) {
		res := r.apply(model.RoleMember, fmt.Sprint("user-", person), &state.CreateInstance{ID: name, Workspace: "ws", Name: name, Kind: model.KindJob,
			Resources: resourcesWithGPUs(1), Spec: model.RunSpec{Image: "demo:latest"}, Start: true, Run: "r-" + name, Policies: model.Policies{RestartPolicy: policy}})
		if res.Err != nil {
			t.Fatal(res.Err)
		}
		if s != nil {
			r.apply(model.RoleSystem, "", statetest.PlaceRun("r-"+name, *s))
		}
	}
	for i := range j.earlier {
		submit(fmt.Sprint("earlier-", i), i%j.people, &state.Suggestion{Node: node, Devices: []model.DeviceAllocation{{UUID: fmt.Sprint("GPU-", i+1), Milli: 1000}}})
	}
	for i := range j.people * j.each {
		submit(fmt.Sprintf("job-%02d", i), i%j.people, nil)
	}
	l := newLoop(r)
	for end := now.Add(24 * time.Hour); now.Before(end); now = now.Add(failureTime) {
		if due := r.View().NextTickAt(); !due.IsZero() && !due.After(now) {
			r.apply(model.RoleSystem, "", &state.Tick{})
		}
		if _, err := l.RunOnce(t.Context(), r.View(), now); err != nil {
			t.Fatal(err)
		}
		active := false
		for run := range r.View().AllRuns() {
			active = active || !run.Phase.IsTerminal()
			got.failedRuns += j.advance(r, run, now)
		}
		if !active {
			break
		}
	}
	for inst := range r.View().Instances("ws", "") {
		if inst.Status == model.StatusFailed {
			got.failedJobs++
		}
	}
	return r, got
}

// advance reports the next phase of a run, and returns 1 if the run has failed.
func (j jobs) advance(r *replica, run *model.Run, now time.Time) (failures int) {
	report := model.RunReport{Run: run.ID, Epoch: run.Epoch, Phase: model.PhaseRunning, Reason: model.ReasonExited}
	switch {
	case run.Phase == model.PhaseAssigned:
		r.report(model.Report{Runs: []model.RunReport{report}})
		return 0
	case run.Phase != model.PhaseRunning:
		return 0
	case j.isBroken(run.Instance) || !j.isGPUGood && run.Devices[0].UUID == "GPU-0":
		if now.Sub(run.Times.Running) < failureTime {
			return 0
		}
		report.Phase, failures = model.PhaseFailed, 1
	case now.Sub(run.Times.Running) >= j.length:
		report.Phase = model.PhaseSucceeded
	default:
		return 0
	}
	report.LivedMS = now.Sub(run.Times.Running).Milliseconds()
	r.report(model.Report{Runs: []model.RunReport{report}, Released: []model.DeviceRelease{{Device: run.Devices[0].UUID, Run: run.ID, Epoch: run.Epoch}}})
	return failures
}

// isBroken reports whether the program of a job fails on all GPUs.
func (j jobs) isBroken(job string) bool {
	hash := fnv.New32()
	_, _ = hash.Write([]byte(job))
	return int(hash.Sum32()%10) < j.broken
}

// TestFailingGPU runs jobs on a node whose first GPU fails each program at once.
func TestFailingGPU(t *testing.T) {
	tier.Full(t, "gpus")
	for _, test := range []struct {
		name      string
		jobs      jobs
		most      result
		suspended bool // GPU 0 gets no new runs at the end
	}{
		{"jobs of a minute", jobs{people: 7, each: 2, retries: 2, length: time.Minute}, result{0, 14}, true},
		{"jobs of an hour", jobs{people: 7, each: 2, retries: 2, length: time.Hour}, result{0, 14}, true},
		{"one long job each", jobs{people: 14, each: 1, retries: 2, length: 3 * time.Hour}, result{0, 22}, true},
		{"jobs of an hour, one retry", jobs{people: 7, each: 2, retries: 1, length: time.Hour}, result{0, 14}, true},
		{"one person", jobs{people: 1, each: 14, retries: 2, length: time.Minute}, result{0, 14}, true},
		{"a few jobs without retries", jobs{people: 3, each: 1, length: time.Minute}, result{1, 1}, false},
		{"many jobs without retries", jobs{people: 4, each: 20, length: 10 * time.Second}, result{16, 16}, true},
		{"many long jobs without retries", jobs{people: 3, each: 20, length: time.Hour, earlier: 3}, result{25, 25}, true},
		{"a broken program", jobs{people: 5, each: 4, retries: 2, broken: 10}, result{20, 60}, false},
		{"broken programs of one person", jobs{people: 1, each: 20, broken: 10}, result{20, 20}, false},
		{"sweeps of which a third fails", jobs{people: 3, each: 100, length: 10 * time.Second, broken: 3, isGPUGood: true}, result{120, 120}, false},
	} {
		t.Run(test.name, func(t *testing.T) {
			r, got := test.jobs.play(t)
			suspended := !r.View().Device("GPU-0").RunsFailSince.IsZero()
			t.Logf("%+v, GPU 0 gets no new runs: %v", got, suspended)
			if got.failedJobs > test.most.failedJobs || got.failedRuns > test.most.failedRuns || suspended != test.suspended {
				t.Errorf("%+v, GPU 0 gets no new runs: %v; want at most %+v, %v", got, suspended, test.most, test.suspended)
			}
			for d := range r.View().Devices() {
				if d.UUID != "GPU-0" && !d.RunsFailSince.IsZero() {
					t.Errorf("%s gets no new runs", d.UUID)
				}
			}
		})
	}
}

// TestRetryGoesElsewhere fails the run of a job on GPU-0 of the first node, and checks where its retry starts.
func TestRetryGoesElsewhere(t *testing.T) {
	device := func(i int) []model.DeviceAllocation {
		return []model.DeviceAllocation{{UUID: fmt.Sprint("GPU-", i), Milli: 1000}}
	}
	for _, test := range []struct {
		name      string
		gpus      int  // of the job
		hasVolume bool // the job needs the first node
		busy      bool // GPU-1 of the first node is in use
		nodes     int
		want      string

		endsByStart bool // a user ends the wait for another place
	}{
		{"another node", 1, false, false, 2, "node-2 GPU-10", false},
		{"another GPU of the node with the volume", 1, true, false, 2, "node-1 GPU-1", false},
		{"another GPU", 1, false, false, 1, "node-1 GPU-1", false},
		{"another host without a GPU", 0, false, false, 2, "node-2", false},
		{"the only host", 0, false, false, 1, "node-1", false},
		{"all GPUs", 2, false, false, 1, "node-1 GPU-0 GPU-1", false},
		{"no other GPU is free, and no other job has failed", 1, false, true, 1, "node-1 GPU-0", false},
		{"no other GPU is free", 1, false, true, 1, "waiting_for_other_place", false},
		{"no other GPU is free, until a user starts the job", 1, false, true, 1, "waiting_for_other_place", true},
	} {
		t.Run(test.name, func(t *testing.T) {
			r, now := newReplica(t, 2), time.Unix(1000, 0)
			r.clock = func() time.Time { return now }
			if test.nodes == 2 {
				r.apply(model.RoleNode, "node-2", &state.Report{Report: model.Report{
					Node: "node-2", Stamp: model.BootTimestamp{BootID: "boot", BoottimeMS: 1}, Ready: &model.Readiness{Ready: true},
					Devices: &gpu.Inventory{Source: "simulated", Devices: []gpu.Info{{UUID: "GPU-10", Type: "T4", MemoryMiB: 16000}}},
					Facts:   &model.NodeFacts{Name: "other", BootID: "boot", CPUMilli: 64000, MemoryMiB: 64000, StorageMiB: 640000, GPUSource: "simulated"},
				}})
			}
			if test.busy {
				r.start("busy", 1, &state.Suggestion{Node: node, Devices: device(1)})
			}
			if test.want == model.ReasonWaitingForOtherPlace {
				r.start("other", 1, &state.Suggestion{Node: node, Devices: device(0)})
				epoch := r.View().Run("other").Epoch
				r.report(model.Report{Runs: []model.RunReport{{Run: "other", Epoch: epoch, Phase: model.PhaseFailed, Reason: model.ReasonExited}},
					Released: []model.DeviceRelease{{Device: "GPU-0", Run: "other", Epoch: epoch}}})
			}
			place, spec := &state.Suggestion{Node: node}, model.RunSpec{Image: "demo:latest"}
			for i := range test.gpus {
				place.Devices = append(place.Devices, device(i)...)
			}
			resources := resourcesWithGPUs(test.gpus)
			if test.hasVolume {
				spec.VolumePath, resources.StorageMiB = "/home", 100
			}
			res := r.apply(model.RoleClusterAdmin, "root",
				&state.CreateInstance{ID: "job", Workspace: "ws", Name: "job", Kind: model.KindJob, Resources: resources, Spec: spec,
					Start: true, Run: "first", Policies: model.Policies{RestartPolicy: model.RestartPolicy{Mode: model.RestartOnFailure}}})
			if res.Err != nil {
				t.Fatal(res.Err)
			}
			r.apply(model.RoleSystem, "", statetest.PlaceRun("first", *place))
			run := r.View().Run("first")
			report := model.Report{Runs: []model.RunReport{{Run: run.ID, Epoch: run.Epoch, Phase: model.PhaseFailed, Reason: model.ReasonExited}}}
			for _, d := range run.Devices {
				report.Released = append(report.Released, model.DeviceRelease{Device: d.UUID, Run: run.ID, Epoch: run.Epoch})
			}
			r.report(report)
			now = now.Add(model.MinRestartDelay)
			retry := func() string {
				runOnce(t, newLoop(r), r)
				run := r.View().Run(r.View().Instance("job").Run)
				if run.Phase == model.PhasePending {
					return run.Reason
				}
				place := run.Node
				for _, d := range run.Devices {
					place += " " + d.UUID
				}
				return place
			}
			r.apply(model.RoleSystem, "", &state.Tick{}) // moves the clock
			if got := retry(); got != test.want {
				t.Errorf("the retry: %s, want %s", got, test.want)
			}
			if test.want != model.ReasonWaitingForOtherPlace {
				return
			}
			if message := r.View().Instance("job").Message; !strings.Contains(message, "To retry now: berth start job") {
				t.Errorf("the message lacks the command with the name of the instance: %s", message)
			}
			now = now.Add(2*model.MaxRestartDelay - model.MinRestartDelay - time.Second)
			r.apply(model.RoleSystem, "", &state.Tick{})
			if got := retry(); got != test.want {
				t.Errorf("a second before the end of the wait: %s", got)
			}
			if test.endsByStart {
				r.apply(model.RoleClusterAdmin, "root", &state.StartInstance{ID: "job"})
			} else {
				now = now.Add(time.Second)
				r.apply(model.RoleSystem, "", &state.Tick{})
			}
			if got := retry(); got != "node-1 GPU-0" {
				t.Errorf("after the wait: %s", got)
			}
		})
	}
}

// fail ends the run of an instance with an error and returns the next run, which the loop places at once.
func (r *replica) fail(t *testing.T, instance string, others ...string) (next *model.Run) {
	t.Helper()
	var report model.Report
	for i, name := range append([]string{instance}, others...) {
		run := r.View().Run(r.View().Instance(name).Run)
		ended := model.RunReport{Run: run.ID, Epoch: run.Epoch, Phase: model.PhaseFailed, Reason: model.ReasonExited}
		if i > 0 { // the cluster stops the other ranks of a gang
			ended.Phase = model.PhaseStopped
		}
		report.Runs = append(report.Runs, ended)
		for _, d := range run.Devices {
			report.Released = append(report.Released, model.DeviceRelease{Device: d.UUID, Run: run.ID, Epoch: run.Epoch})
		}
	}
	for i := range report.Runs {
		r.report(model.Report{Runs: report.Runs[i : i+1]})
	}
	r.report(model.Report{Released: report.Released})
	r.clock = func() time.Time { return time.Unix(100_000, 0) }
	r.apply(model.RoleSystem, "", &state.Tick{})
	runOnce(t, newLoop(r), r)
	return r.View().Run(r.View().Instance(instance).Run)
}

// TestGangLeavesFailedGPU requires that no rank of a gang gets the GPU on which another rank has failed.
func TestGangLeavesFailedGPU(t *testing.T) {
	r := newReplica(t, 4)
	res := r.apply(model.RoleClusterAdmin, "root", &state.CreateInstance{ID: "i", Ranks: []string{"r0", "r1"},
		Workspace: "ws", Name: "gang", Kind: model.KindJob,
		Resources: resourcesWithGPUs(1), Spec: model.RunSpec{Image: "demo:latest"}, Start: true,
		Policies: model.Policies{RestartPolicy: model.RestartPolicy{Mode: model.RestartOnFailure}}})
	if res.Err != nil {
		t.Fatal(res.Err)
	}
	runOnce(t, newLoop(r), r)
	failed := r.View().Run("r1").Devices[0].UUID
	r.fail(t, "i-1", "i-0")
	for _, instance := range []string{"i-0", "i-1"} {
		if next := r.View().Run(r.View().Instance(instance).Run); len(next.Devices) == 0 || next.Devices[0].UUID == failed {
			t.Errorf("%s failed, and the next run of %s is %s on %v: %s", failed, instance, next.Phase, next.Devices, next.Message)
		}
	}
}

// TestRetryLeavesGPUWithSlices requires that a run which has failed on a MIG slice gets a slice of another GPU.
func TestRetryLeavesGPUWithSlices(t *testing.T) {
	r := newReplica(t, 0)
	inventory := &gpu.Inventory{Source: "simulated"}
	for _, parent := range []string{"GPU-0", "GPU-1"} {
		inventory.Devices = append(inventory.Devices, gpu.Info{UUID: parent, Type: "A100", MemoryMiB: 80000, Unusable: "MIG is enabled"})
		for _, slice := range []string{"MIG-a-", "MIG-b-"} {
			inventory.Devices = append(inventory.Devices, gpu.Info{UUID: slice + parent, Parent: parent, Type: "A100-MIG-1G.10GB", Profile: "1g.10gb", MemoryMiB: 9000})
		}
	}
	r.report(model.Report{Devices: inventory})
	resources := resourcesWithGPUs(1)
	resources.GPUType = "mig-1g.10gb"
	res := r.apply(model.RoleClusterAdmin, "root", &state.CreateInstance{ID: "job", Workspace: "ws", Name: "job", Kind: model.KindJob, Resources: resources,
		Spec: model.RunSpec{Image: "demo:latest"}, Start: true, Run: "first",
		Policies: model.Policies{RestartPolicy: model.RestartPolicy{Mode: model.RestartOnFailure}}})
	r.apply(model.RoleSystem, "", statetest.PlaceRun("first", state.Suggestion{Node: node, Devices: []model.DeviceAllocation{{UUID: "MIG-a-GPU-0", Milli: 1000}}}))
	if res.Err != nil || r.View().Run("first").Phase != model.PhaseAssigned {
		t.Fatalf("%v, %s", res.Err, r.View().Run("first").Message)
	}
	if next := r.fail(t, "job"); len(next.Devices) == 0 || r.View().Device(next.Devices[0].UUID).Parent != "GPU-1" {
		t.Errorf("the retry is %s on %v: %s", next.Phase, next.Devices, next.Message)
	}
}
