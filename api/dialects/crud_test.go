package dialects_test

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"berth/api/access"
	"berth/api/dialects/crud"
	"berth/model"
)

// A missing or invalid key gives 401 in the dialect's format.
func TestCRUDNeedsACaller(t *testing.T) {
	r := newRig(t)
	for _, key := range []string{"", "Bearer berth_nobody_0", "Basic dTpw"} {
		a := r.requestAs(access.Principal{}, "GET", crudBase+"/", "", "Authorization", key)
		if e := decode[crud.Error](t, a, 401); e.Detail == "" {
			t.Errorf("%q: %s", key, a.Body)
		}
	}
}

// A workspace key shows only its workspace.
func TestCRUDWithAWorkspaceKey(t *testing.T) {
	r := newRig(t)
	w, other := r.team("vision"), r.team("speech")
	bound := memberPrincipal("owner")
	bound.Workspace = w.ID
	if all := decode[[]crud.Workspace](t, r.requestAs(bound, "GET", crudBase, ""), 200); len(all) != 1 || all[0].ID != w.ID {
		t.Errorf("all %+v", all)
	}
	decode[crud.Workspace](t, r.requestAs(bound, "GET", crudBase+"/"+w.ID, ""), 200)
	decode[crud.Error](t, r.requestAs(bound, "GET", crudBase+"/"+other.ID, ""), 403)
	decode[crud.Error](t, r.requestAs(bound, "DELETE", crudBase+"/"+other.ID, ""), 403)
}

func TestCRUDIsDescribed(t *testing.T) {
	r := newRig(t)
	var doc struct {
		Paths map[string]map[string]struct{ Responses map[string]json.RawMessage }
	}
	a := r.request("GET", "/openapi/crud.json", "")
	if err := json.Unmarshal(a.Body, &doc); err != nil {
		t.Fatal(err)
	}
	operations := 0
	for path, methods := range doc.Paths {
		for method, op := range methods {
			operations++
			for status, schema := range map[string]string{"422": "CrudInvalid", "default": "CrudError"} {
				if !strings.Contains(string(op.Responses[status]), "/schemas/"+schema) {
					t.Errorf("%s %s: %s is described as %s", method, path, status, op.Responses[status])
				}
			}
		}
	}
	if operations != 17 {
		t.Errorf("%d operations are described", operations)
	}
}

// PraisonAI's client takes 401 for a failed login, and 403 for a workspace of others.
func TestPraisonAIClientAfterRemoval(t *testing.T) {
	r := newRig(t)
	key := decode[model.IssuedKey](t, r.request("POST", "keys", `{"kind":"user","user":"ann"}`), 201)
	workspace := "/api/v1/workspaces/" + r.View().DefaultWorkspace().ID
	want := func(path string, status int) {
		t.Helper()
		if a := r.request("GET", path, "", "Authorization", "Bearer "+key.Secret); a.Status != status {
			t.Errorf("%s: %d %s, want %d", path, a.Status, a.Body, status)
		}
	}
	r.request("POST", workspace+"/members", `{"user_id":"ann"}`)
	want(workspace, 200)
	r.request("DELETE", workspace+"/members/ann", "")
	want(workspace, 403)
	want("/api/v1/workspaces", 200)
}

// PraisonAI's client can't request further pages, so the default page for the client is longer than for callers
// that send an offset.
func TestCRUDPageSize(t *testing.T) {
	r := newRig(t)
	for n := range 50 { // and the default workspace
		decode[crud.Workspace](t, r.request("POST", crudBase, fmt.Sprintf(`{"name":"team %d"}`, n)), 201)
	}
	for query, want := range map[string]int{"": 50, "?offset=0": 10, "?offset=45": 6, "?limit=100": 51, "?limit=20&offset=0": 20, "?limit=3": 3} {
		if all := decode[[]crud.Workspace](t, r.request("GET", crudBase+"/"+query, ""), 200); len(all) != want {
			t.Errorf("%q: %d workspaces, want %d", query, len(all), want)
		}
	}
}
