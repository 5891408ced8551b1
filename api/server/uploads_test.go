package server

import (
	"fmt"
	"strings"
	"testing"

	"berth/api/access"
	"berth/model"
	"berth/state"
	"berth/test/support/tier"
)

// TestUploadsBelongToTheirUser checks that nobody can start an instance with the files of others, or with files
// that don't exist.
func TestUploadsBelongToTheirUser(t *testing.T) {
	tier.Invariant(t)
	const gzipMagic = "\x1f\x8b"
	r := newRig(t)
	r.withAgent()
	anna, eve := r.twoMembers()
	stored := decode[model.Upload](t, r.requestAs(anna, "POST", "uploads", gzipMagic+"archive", "Content-Type", "application/octet-stream"), 201)
	if stored.Size != int64(len(gzipMagic+"archive")) || !model.IsUploadID(stored.ID) {
		t.Errorf("stored %+v", stored)
	}
	body := func(workDir string) string {
		return fmt.Sprintf(`{"name":"nb","template":{"name":"demo"},"work_dir":%q,"upload":{"id":%q,"size_bytes":9,"node":%q}}`, workDir, stored.ID, stored.Node)
	}
	wantProblem(t, r.requestAs(eve, "POST", "instances", body("train")), 422, model.CodeInvalid, "not one of your uploads")
	invented := strings.ReplaceAll(body("train"), stored.ID, model.UploaderID("workspace default", r.View().DefaultWorkspace().ID, "anna")+strings.Repeat("f", 64))
	wantProblem(t, r.requestAs(anna, "POST", "instances", invented), 404, model.CodeNotFound, "uploaded files no longer exist")
	for _, dir := range []string{"/etc", "..", "a/../../b", strings.Repeat("x", model.MaxText)} {
		wantProblem(t, r.requestAs(anna, "POST", "instances", body(dir)), 422, model.CodeInvalid, "work_dir")
	}
	inst := decode[model.Instance](t, r.requestAs(anna, "POST", "instances", body("train")), 201)
	if spec := r.View().Run(inst.Run).Spec; spec.Upload == nil || *spec.Upload != stored || spec.WorkDir != "/workspace/train" {
		t.Errorf("the run has %+v and %q", spec.Upload, spec.WorkDir)
	}
	for user, shown := range map[*access.Principal]bool{&anna: true, &eve: false} {
		if run := decode[model.Run](t, r.requestAs(*user, "GET", "runs/"+inst.Run, ""), 200); (run.Spec.Upload != nil) != shown {
			t.Errorf("%+v is shown to the owner or another member", run.Spec.Upload)
		}
	}
}

// TestFreshVolumeNeedsTheCode checks that a job keeps its volume if the volume has the only copy of the uploaded files.
func TestFreshVolumeNeedsTheCode(t *testing.T) {
	r := newRig(t)
	r.withAgent()
	gone := &model.Upload{ID: model.UploaderID("a", "b", "c") + strings.Repeat("f", 64), Node: "gone"}
	job := r.As(model.RoleClusterAdmin, "root", &state.CreateInstance{Workspace: r.View().DefaultWorkspace().ID, Name: "train", Kind: model.KindJob, Start: true,
		Spec: model.RunSpec{Image: "demo", VolumePath: "/data", Upload: gone}, Resources: model.Resources{CPUMilli: 100, MemoryMiB: 100, StorageMiB: 100}})
	r.Place(job.Run)
	r.SetPhase(job.Run, model.PhaseRunning, "running")
	r.SetPhase(job.Run, model.PhaseFailed, model.ReasonExited)
	wantProblem(t, r.request("POST", "instances/train/start?fresh_volume=true", ""), 409, model.CodeConflict, "train on a new volume: its uploaded files are no longer available")
	if r.View().Instance(job.Object).Volume == "" {
		t.Error("the job has lost its volume")
	}
}

// TestFailoverOfJobs checks the default of a gang, and the notice for a job that the failover time would only end.
func TestFailoverOfJobs(t *testing.T) {
	r := newRig(t)
	r.putTemplate(model.Template{Name: "batch", Kind: model.KindJob, Spec: model.Spec{Image: "demo"}})
	rank := decode[model.Instance](t, r.request("POST", "instances", `{"name":"gang","template":{"name":"batch"},"gang_size":2}`), 201)
	if rank.FailoverAfter != 900 || rank.RestartPolicy.Mode != model.RestartOnLoss {
		t.Errorf("a gang has %+v", rank.Policies)
	}
	decode[model.Instance](t, r.request("POST", "instances", `{"name":"single","template":{"name":"batch"}}`), 201)
	notice := r.request("PATCH", "instances/single", `{"failover_after_seconds":60}`).Header.Get(model.NoticeHeader)
	if !strings.Contains(notice, "berth set single --restart on-loss") {
		t.Errorf("the notice is %q", notice)
	}
}
