package server

import (
	"encoding/json"
	"slices"
	"testing"

	"berth/model"
)

// TestDependenciesInPatches checks that a client can send an instance back whose dependency was deleted, and that this
// request doesn't choose the new job with the same name.
func TestDependenciesInPatches(t *testing.T) {
	r := newRig(t)
	decode[model.Template](t, r.request("POST", "templates", `{"name":"batch","image":"demo","kind":"job"}`), 201)
	submit := func(name, after string) testResponse {
		return r.request("POST", "instances", `{"name":"`+name+`","template":{"name":"batch"},"after":[`+after+`]}`)
	}
	old := decode[model.Instance](t, submit("first", ""), 201)
	wantProblem(t, submit("second", `{}`), 422, model.CodeInvalid, `job "" not found`)
	decode[model.Instance](t, submit("second", `{"job":"`+old.ID+`"}`), 201)
	r.request("DELETE", "instances/first", "")
	next := decode[model.Instance](t, submit("first", ""), 201)

	shown := decode[model.Instance](t, r.request("GET", "instances/second", ""), 200)
	want := []model.Dependency{{Job: "first", Condition: model.AfterOK, ID: old.ID, State: model.DependencyFailed, IsDeleted: true}}
	whole, err := json.Marshal(shown)
	if err != nil {
		t.Fatal(err)
	}
	got := decode[model.Instance](t, r.request("PATCH", "instances/second", string(whole)), 200)
	if !slices.Equal(got.After, want) || got.ModifyIndex != shown.ModifyIndex {
		t.Errorf("after the whole instance as a patch: %+v", got)
	}
	wantProblem(t, r.request("PATCH", "instances/second", `{"after":null}`), 422, model.CodeInvalid, "after")
	got = decode[model.Instance](t, r.request("PATCH", "instances/second", `{"after":[{"job":"first","condition":"any"}]}`), 200)
	if want = []model.Dependency{{Job: "first", Condition: model.AfterAny, ID: next.ID, State: model.DependencyWaiting}}; !slices.Equal(got.After, want) {
		t.Errorf("after a patch with the name: %+v", got.After)
	}
}
