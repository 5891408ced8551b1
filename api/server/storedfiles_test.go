package server

import (
	"context"
	"fmt"
	"io"
	"testing"
	"testing/synctest"

	"berth/model"
	"berth/state"
	"berth/test/support/tier"
)

// TestFilesWithoutARun checks that the files of a stopped instance and of a deleted job come from the disk
// of the last run, and which instances have none.
func TestFilesWithoutARun(t *testing.T) {
	r := newRig(t)
	agent := r.withAgent()
	var asked []string
	agent.copyFrom = func(path string, w io.Writer) error {
		asked = append(asked, path)
		_, err := io.WriteString(w, "archive")
		return err
	}
	r.putTemplate(model.Template{Name: "kept", Spec: model.Spec{Image: "demo", VolumePath: "/data"}, Kind: model.KindInteractive})
	inst := decode[model.Instance](t, r.request("POST", "instances", `{"name":"one","template":{"name":"kept"}}`), 201)
	wantProblem(t, r.request("GET", "instances/one/files?path=/data", ""), 409, model.CodeConflict, "instance one is pending and has no files")
	r.Place(inst.Run)
	wantProblem(t, r.request("GET", "instances/one/files?path=/data", ""), 409, model.CodeConflict, "has no container yet")
	wantProblem(t, r.request("GET", "runs/"+inst.Run+"/results", ""), 409, model.CodeConflict, "once it's running")
	r.SetPhase(inst.Run, model.PhaseRunning, "running")
	get := func(path string) {
		t.Helper()
		if a := r.request("GET", path, ""); a.Status != 200 || string(a.Body) != "archive" {
			t.Errorf("GET %s: %d %s", path, a.Status, a.Body)
		}
	}
	get("runs/" + inst.Run + "/results")
	if len(agent.opened) != 0 {
		t.Errorf("a disk was opened although the container runs: %+v", agent.opened)
	}
	volume := r.View().Run(inst.Run).Volume
	r.Report(model.Report{Volumes: []model.VolumeReport{{ID: volume, OnDisk: true}}})
	r.request("POST", "instances/one/stop", "")
	r.SetPhase(inst.Run, model.PhaseStopped, "stop_requested")
	get("instances/one/files?path=/data")
	decode[model.Instance](t, r.request("POST", "instances/one/start", ""), 200) // the instance waits
	get("instances/one/files?path=/data")
	r.request("DELETE", "instances/one", "")
	get("runs/" + inst.Run + "/results")
	if want := []string{"", "/data", "/data", ""}; fmt.Sprint(asked) != fmt.Sprint(want) {
		t.Errorf("asked for %q, want %q", asked, want)
	}
	for _, disk := range agent.opened {
		if disk.Volume != volume || disk.ImageDigest != digest || disk.VolumePath != "/data" || disk.Run != inst.Run || disk.Name != "one" {
			t.Errorf("opened %+v", disk)
		}
	}
	r.request("DELETE", "volumes/one", "")
	wantProblem(t, r.request("GET", "runs/"+inst.Run+"/results", ""), 409, model.CodeConflict, "is being deleted")

	plain := r.running("plain")
	r.SetPhase(plain.Run, model.PhaseFailed, "exit_1")
	wantProblem(t, r.request("GET", "instances/plain/files?path=/", ""), 409, model.CodeConflict, "only if the template has a data directory")
	wantProblem(t, r.request("GET", "runs/"+plain.Run+"/results", ""), 404, model.CodeNotFound, "no results")
}

// TestFilesOfAStoppingInstance checks that a copy waits for the end of a container that stops, and then uses the disk.
func TestFilesOfAStoppingInstance(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		agent := r.withAgent()
		agent.copyFrom = func(string, io.Writer) error { return nil }
		r.putTemplate(model.Template{Name: "kept", Spec: model.Spec{Image: "demo", VolumePath: "/data"}, Kind: model.KindInteractive})
		inst := decode[model.Instance](t, r.request("POST", "instances", `{"name":"one","template":{"name":"kept"}}`), 201)
		r.Place(inst.Run)
		r.SetPhase(inst.Run, model.PhaseRunning, "running")
		r.Report(model.Report{Volumes: []model.VolumeReport{{ID: r.View().Run(inst.Run).Volume, OnDisk: true}}})
		r.request("POST", "instances/one/stop", "")
		copied := make(chan int)
		go func() { copied <- r.request("GET", "instances/one/files?path=/data", "").Status }()
		synctest.Wait()
		r.SetPhase(inst.Run, model.PhaseStopped, "stop_requested")
		if status := <-copied; status != 200 || len(agent.opened) != 1 {
			t.Errorf("status %d, opened disks: %+v", status, agent.opened)
		}
	})
}

// slowAgent copies until the request ends.
type slowAgent struct {
	*testAgent
	copying chan struct{}
}

func (a slowAgent) CopyFrom(ctx context.Context, _, _ string, _ io.Writer) error {
	close(a.copying)
	<-ctx.Done()
	return ctx.Err()
}

// TestResultsEndWithRights checks that a copy of the results of a deleted job ends when its owner leaves the
// workspace.
func TestResultsEndWithRights(t *testing.T) {
	tier.Invariant(t)
	r := newRig(t)
	agent := slowAgent{r.withAgent(), make(chan struct{})}
	r.Agent = agent
	anna, _ := r.twoMembers()
	r.putTemplate(model.Template{Name: "kept", Spec: model.Spec{Image: "demo", VolumePath: "/data"}, Kind: model.KindInteractive})
	inst := decode[model.Instance](t, r.requestAs(anna, "POST", "instances", `{"name":"one","template":{"name":"kept"}}`), 201)
	r.Place(inst.Run)
	r.SetPhase(inst.Run, model.PhaseRunning, "running")
	r.Report(model.Report{Volumes: []model.VolumeReport{{ID: r.View().Run(inst.Run).Volume, OnDisk: true}}})
	r.requestAs(anna, "POST", "instances/one/stop", "")
	r.SetPhase(inst.Run, model.PhaseStopped, "stop_requested")
	r.requestAs(anna, "DELETE", "instances/one", "")
	ended := make(chan struct{})
	go func() {
		r.requestAs(anna, "GET", "runs/"+inst.Run+"/results", "")
		close(ended)
	}()
	<-agent.copying
	r.As(model.RoleClusterAdmin, admin, &state.RemoveMember{Workspace: inst.Workspace, User: "anna"})
	<-ended // blocks until the server ends the copy
}
