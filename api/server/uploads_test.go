package server

import (
	"fmt"
	"strings"
	"testing"

	"berth/api/access"
	"berth/model"
)

// TestUploadsBelongToTheirUser checks that nobody can start an instance with the files of others, or with files
// that don't exist.
func TestUploadsBelongToTheirUser(t *testing.T) {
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
	wantProblem(t, r.requestAs(eve, "POST", "instances", body("train")), 422, model.CodeInvalid, "you have uploaded no such files")
	invented := strings.ReplaceAll(body("train"), stored.ID, model.UploaderID("workspace default", r.View().DefaultWorkspace().ID, "anna")+strings.Repeat("f", 64))
	wantProblem(t, r.requestAs(anna, "POST", "instances", invented), 404, model.CodeNotFound, "the uploaded files don't exist any more")
	for _, dir := range []string{"/etc", "..", "a/../../b", strings.Repeat("x", model.MaxText)} {
		wantProblem(t, r.requestAs(anna, "POST", "instances", body(dir)), 422, model.CodeInvalid, "work_dir")
	}
	inst := decode[model.Instance](t, r.requestAs(anna, "POST", "instances", body("train")), 201)
	if spec := r.View().Run(inst.Run).Spec; spec.Upload == nil || *spec.Upload != stored || spec.WorkDir != "/workspace/train" {
		t.Errorf("the run has %+v and %q", spec.Upload, spec.WorkDir)
	}
	for user, isShown := range map[*access.Principal]bool{&anna: true, &eve: false} {
		if run := decode[model.Run](t, r.requestAs(*user, "GET", "runs/"+inst.Run, ""), 200); (run.Spec.Upload != nil) != isShown {
			t.Errorf("%+v is shown to the owner or another member", run.Spec.Upload)
		}
	}
}
