package server

import (
	"strings"
	"testing"

	"berth/api/access"
	"berth/model"
)

func TestIdempotencyKey(t *testing.T) {
	r := newRig(t)
	const body = `{"name":"one","template":{"name":"demo"}}`
	ask := func(body, key string) testResponse {
		return r.request("POST", "instances", body, "Idempotency-Key", key)
	}
	first := decode[model.Instance](t, ask(body, "k1"), 201)
	again := decode[model.Instance](t, ask(` { "template":{"name":"demo"}, "name":"one" } `, "k1"), 201)
	if again.ID != first.ID || again.Run != first.Run {
		t.Errorf("the retry made %s, want %s", again.ID, first.ID)
	}
	wantProblem(t, ask(`{"name":"two","template":{"name":"demo"}}`, "k1"), 422, model.CodeIdempotencyKeyReused, "new key")
	wantProblem(t, r.request("POST", "instances", body, "Idempotency-Key", "k1", "X-Berth-Workspace", "default"), 422, model.CodeIdempotencyKeyReused)
	wantProblem(t, ask(body, "k2"), 409, model.CodeExists)
	// The same Idempotency-Key from another caller or on another path is a new request.
	other := r.requestAs(access.Principal{User: "bob", Role: model.RoleClusterAdmin}, "POST", "instances",
		`{"name":"bobs","template":{"name":"demo"}}`, "Idempotency-Key", "k1")
	if i := decode[model.Instance](t, other, 201); i.ID == first.ID {
		t.Error("bob got root's answer")
	}
	// The replayed response contains the id of an instance that has been deleted since.
	r.request("DELETE", "instances/one", "")
	late := decode[model.Instance](t, ask(body, "k1"), 201)
	if late.ID != first.ID || late.Run != first.Run || late.Status != model.StatusDeleted {
		t.Errorf("late %+v", late)
	}
	for _, by := range r.Callers {
		if by.IdempotencyKey != nil && (len(by.IdempotencyKey.Scope) != 64 || len(by.IdempotencyKey.Body) != 64 || strings.Contains(by.IdempotencyKey.Scope, "k1")) {
			t.Errorf("the log would hold %+v", by.IdempotencyKey)
		}
	}
}

// After a refusal, the same request is checked again and may succeed.
func TestIdempotencyJudgesDenialsAnew(t *testing.T) {
	r := newRig(t)
	r.instance("one")
	const body = `{"name":"one","template":{"name":"demo"}}`
	wantProblem(t, r.request("POST", "instances", body, "Idempotency-Key", "k"), 409, model.CodeExists)
	r.request("DELETE", "instances/one", "")
	decode[model.Instance](t, r.request("POST", "instances", body, "Idempotency-Key", "k"), 201)
}

// A repeated request gets the status and ids of the first response, even when the objects have
// changed since.
func TestIdempotencyOutlivesItsObjects(t *testing.T) {
	r := newRig(t)
	r.request("POST", "templates", `{"name":"mine","image":"demo"}`)
	ask := func(method, path, body string) testResponse {
		return r.request(method, path, body, "Idempotency-Key", "k")
	}
	const one = `{"name":"one","template":{"name":"mine"}}`
	created := decode[model.Instance](t, ask("POST", "instances", one), 201)
	decode[model.Instance](t, ask("POST", "instances/one/stop", ""), 200)
	started := decode[model.Instance](t, ask("POST", "instances/one/start", ""), 200)
	decode[model.Instance](t, ask("POST", "instances/one/restart", ""), 200)
	deleted := decode[model.Instance](t, ask("DELETE", "instances/one", ""), 200)
	ask("PUT", "templates/put", `{"image":"demo"}`)
	ask("POST", "templates", `{"name":"posted","image":"demo"}`)
	for _, name := range []string{"mine", "put", "posted"} {
		if a := ask("DELETE", "templates/"+name, ""); a.Status != 204 {
			t.Fatalf("delete template %s: %d %s", name, a.Status, a.Body)
		}
	}
	// Another instance has the name now, with another template, and the image is gone.
	r.instance("one")
	r.request("POST", "templates", `{"name":"posted","image":"other"}`)
	r.Report(model.Report{Images: &[]model.NodeImage{}})

	proposed := len(r.Callers)
	for _, c := range []struct {
		method, path, body string
		status             int
		run                string
	}{
		{"POST", "instances", one, 201, created.Run},
		{"POST", "instances/one/stop", "", 200, created.Run},
		{"POST", "instances/one/start", "", 200, started.Run},
		{"DELETE", "instances/one", "", 200, ""},
	} {
		again := decode[model.Instance](t, ask(c.method, c.path, c.body), c.status)
		if again.ID != deleted.ID || again.Run != c.run || again.Status != model.StatusDeleted {
			t.Errorf("%s %s again: %+v, want %s, deleted, and run %q", c.method, c.path, again, deleted.ID, c.run)
		}
	}
	if again := decode[model.Instance](t, ask("POST", "instances/one/restart", ""), 200); again.ID != deleted.ID {
		t.Errorf("restart again: %+v", again)
	}
	if len(r.Callers) != proposed {
		t.Errorf("%d retries went through the log, though it has their outcomes", len(r.Callers)-proposed)
	}
	if again := decode[model.Template](t, ask("PUT", "templates/put", `{"image":"demo"}`), 200); again.Name != "put" {
		t.Errorf("put again: %+v", again)
	}
	if again := decode[model.Template](t, ask("POST", "templates", `{"name":"posted","image":"demo"}`), 201); again.Name != "posted" {
		t.Errorf("posted again: %+v", again)
	}
	if a := ask("DELETE", "templates/put", ""); a.Status != 204 || r.View().Template("put") != nil {
		t.Errorf("delete again: %d %s", a.Status, a.Body)
	}
	wantProblem(t, ask("POST", "instances", `{"name":"two","template":{"name":"mine"}}`), 422, model.CodeIdempotencyKeyReused)
}

// A repeated request shows nothing to a caller who has lost access to the instance.
func TestIdempotencyShowsOnlyWhatIsSeen(t *testing.T) {
	r := newRig(t)
	const body = `{"name":"one","template":{"name":"demo"}}`
	decode[model.Instance](t, r.request("POST", "instances", body, "Idempotency-Key", "k"), 201)
	outsider := access.Principal{User: admin + "s", Role: model.RoleMember}
	wantProblem(t, r.requestAs(outsider, "POST", "instances", body, "Idempotency-Key", "k"), 404, model.CodeNotFound)
	bob := access.Principal{User: "bob", Role: model.RoleClusterAdmin}
	decode[model.Instance](t, r.requestAs(bob, "POST", "instances/root%2Fone/stop", "", "Idempotency-Key", "k"), 200)
	bob.Role = model.RoleMember
	wantProblem(t, r.requestAs(bob, "POST", "instances/root%2Fone/stop", "", "Idempotency-Key", "k"), 404, model.CodeNotFound)
}
