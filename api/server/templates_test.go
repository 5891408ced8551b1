package server

import (
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"berth/api"
	"berth/model"
)

func TestTemplates(t *testing.T) {
	r := newRig(t)
	const body = `{"name":"mine","image":"demo","kind":"job","variables":[{"name":"x","type":"int"}],"command":["run","${x}"]}`
	made := decode[model.Template](t, r.request("POST", "templates", body), 201)
	if made.CreatedAt.IsZero() || made.BuiltIn {
		t.Errorf("made %+v", made)
	}
	decode[model.Template](t, r.request("POST", "templates", body), 201) // the same template again
	wantProblem(t, r.request("POST", "templates", strings.Replace(body, "job", "interactive", 1)), 409, model.CodeExists, "PUT")
	put := decode[model.Template](t, r.request("PUT", "templates/mine", `{"image":"demo","kind":"interactive"}`), 200)
	if put.Name != "mine" || put.Kind != model.KindInteractive || len(put.Variables) != 0 {
		t.Errorf("put %+v", put)
	}
	put = decode[model.Template](t, r.request("PUT", "templates/mine", `{"image":"demo"}`), 200)
	if put.Kind != model.KindInteractive || put.Stoppable != nil || put.StopGrace != nil {
		t.Errorf("what is absent: %+v", put)
	}
	put = decode[model.Template](t, r.request("PUT", "templates/mine", `{"image":"demo","stoppable":false,"stop_grace_seconds":0}`), 200)
	if put.Stoppable == nil || *put.Stoppable || put.StopGrace == nil || *put.StopGrace != 0 {
		t.Errorf("what is there: %+v", put)
	}
	wantProblem(t, r.request("PUT", "templates/mine", `{"image":"demo","kind":"service"}`), 422, model.CodeInvalid, "kind")
	wantProblem(t, r.request("PUT", "templates/mine", `{"image":"demo","imgae":"demo"}`), 422, model.CodeInvalid, "imgae: unexpected property")
	wantProblem(t, r.request("PUT", "templates/mine", body[:8]+`"other`+body[13:]), 422, model.CodeInvalid, "in the path")
	wantProblem(t, r.request("PUT", "templates/demo", `{"image":"demo","kind":"job"}`), 409, model.CodeConflict, "built-in")
	wantProblem(t, r.request("POST", "templates", `{"name":"x","image":"demo","kind":"job","command":["${y}"]}`), 422, model.CodeInvalid, "${y}")
	got := decode[model.Template](t, r.request("GET", "templates/mine", ""), 200)
	if diff := cmp.Diff(put, got); diff != "" {
		t.Error(diff)
	}
	if all := decode[api.Page[model.Template]](t, r.request("GET", "templates", ""), 200); len(all.Items) != 3 {
		t.Errorf("all %+v", all)
	}
	if a := r.request("DELETE", "templates/mine", ""); a.Status != 204 || len(a.Body) != 0 {
		t.Errorf("delete: %d %s", a.Status, a.Body)
	}
	wantProblem(t, r.request("DELETE", "templates/mine", ""), 404, model.CodeNotFound)
	wantProblem(t, r.request("GET", "templates/mine", ""), 404, model.CodeNotFound, "berth template ls")
}
