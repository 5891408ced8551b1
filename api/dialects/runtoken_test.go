package dialects_test

import (
	"strings"
	"testing"

	"berth/api/apitest"
	"berth/model"
	"berth/state"
)

// The state refuses by itself whatever a stale or faulty server lets through.
func TestStateConfinesRunTokens(t *testing.T) {
	w := newTenants(t)
	workspace := w.ids["workspaces"]
	job := func(upload *model.Upload) state.Command {
		return &state.CreateInstance{Workspace: workspace, Name: "child", Kind: model.KindJob,
			Spec: model.RunSpec{Image: "demo", ImageDigest: apitest.Digest, Upload: upload}, Resources: model.Resources{CPUMilli: 100, MemoryMiB: 128}}
	}
	want := func(code model.Code, by state.Caller, commands ...state.Command) {
		t.Helper()
		for _, cmd := range commands {
			if _, err := w.Propose(t.Context(), cmd, by); model.CodeOf(err) != code {
				t.Errorf("%T: got %v, want %q", cmd, err, code)
			}
		}
	}
	jobs, _ := w.View().RunCaller(w.runs["jobs"])
	services, _ := w.View().RunCaller(w.runs["services"])
	want("", jobs, job(nil))
	want(model.CodeDenied, services, job(nil))
	want(model.CodeDenied, jobs, &state.ClearCaches{Workspace: workspace}, &state.CreateProject{Workspace: workspace, Title: "x"},
		&state.StopInstance{ID: w.ids["instances"]}, &state.DeleteInstance{ID: jobs.Instance}, &state.UpdateInstance{ID: jobs.Instance},
		&state.SetWorkspaceImageNames{Workspace: workspace, Images: []state.NamedImage{{Reference: "root.berth/env", Digest: apitest.Digest}}},
		job(&model.Upload{ID: model.UploaderID("", workspace, "root") + strings.Repeat("0", 64)}))
	w.SetPhase(jobs.Run, model.PhaseSucceeded, "completed")
	want(model.CodeUnauthorized, jobs, job(nil))

	// A removed user's container still has its grace period.
	for user, removal := range map[string]state.Command{
		marker + "-bob":  &state.RemoveMember{Workspace: workspace, User: marker + "-bob"},
		marker + "-anna": &state.RemoveUser{User: marker + "-anna"},
	} {
		run := w.startWithAPI(model.RoleMember, user, "dev", model.APIJobs)
		by, _ := w.View().RunCaller(run)
		want("", by, job(nil))
		w.As(model.RoleClusterAdmin, "root", removal)
		want(model.CodeUnauthorized, by, job(nil))
	}
}
