package server

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"berth/model"
	"berth/state"
)

// berth status warns before stored data keeps new work from starting, and before logs are deleted early.
func TestStatusWarnsOfStoredData(t *testing.T) {
	r := newRig(t)
	want := func(code string, warned bool) {
		t.Helper()
		if body := string(r.request("GET", "status", "").Body); strings.Contains(body, code) != warned {
			t.Errorf("a warning %s is wanted: %v; the status is %s", code, warned, body)
		}
	}
	r.putTemplate(model.Template{Name: "kept", Spec: model.Spec{Image: "demo", VolumePath: "/data"}, Kind: model.KindJob})
	run := decode[model.Instance](t, r.request("POST", "instances", `{"name":"old","template":{"name":"kept"},"resources":{"storage_mib":900}}`), 201).Run
	r.Place(run)
	r.SetPhase(run, model.PhaseFailed, "exited")
	facts := r.View().Node(r.View().Run(run).Node).Facts
	facts.StorageMiB, facts.LogProblem = 1000, "nearly used up"
	for _, usedMiB := range []int64{799, 800} {
		r.Report(model.Report{Facts: &facts, Volumes: []model.VolumeReport{{ID: run, OnDisk: true, IdleMiB: usedMiB}}})
		want("storage_nearly_full", usedMiB == 800)
	}
	want("logs_nearly_full", true)

	workspace := r.View().DefaultWorkspace().ID
	r.As(model.RoleClusterAdmin, admin, &state.SetMember{Workspace: workspace, User: "eve", Role: model.RoleMember, New: true})
	spec := model.RunSpec{Image: "demo", Command: slices.Repeat([]string{strings.Repeat("x", 31<<10)}, 8)}
	for n := range 53 { // of 250 KiB each; a member has 16 MiB
		want("state_nearly_full", false)
		r.As(model.RoleMember, "eve", &state.CreateInstance{Workspace: workspace, Name: fmt.Sprint("large-", n), Kind: model.KindJob, Spec: spec,
			Template: model.TemplateRef{Name: "kept"}, Resources: model.Resources{CPUMilli: 1000, MemoryMiB: 1024}})
	}
	want("state_nearly_full", true)
}
