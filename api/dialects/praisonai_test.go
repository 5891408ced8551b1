package dialects_test

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"

	"berth/api/dialects/crud"
	"berth/model"
)

// praisonAIRequests has the requests of PraisonAI's client (class PlatformClient) for all objects
// that berth has, in the order of a session. The last word is the type of the response as the
// product describes it; "[]" stands for a list. WS and PROJECT are replaced by ids.
const praisonAIRequests = `
GET    /auth/me                             200 User
POST   /workspaces/                         201 Workspace {"name":"My Team","slug":null}
POST   /workspaces/                         201 Workspace {"name":"My Team","slug":"my-team"}
POST   /workspaces/                         201 Workspace {"name":"My Team","slug":"my-team","description":"desc"}
GET    /workspaces/                         200 []Workspace
GET    /workspaces/?limit=50&offset=0       200 []Workspace
GET    /workspaces/WS                       200 Workspace
PATCH  /workspaces/WS                       200 Workspace {"name":"Updated"}
PATCH  /workspaces/WS                       200 Workspace {"settings":{"theme":"dark"}}
POST   /workspaces/WS/members               201 Member {"user_id":"user-2","role":"member"}
GET    /workspaces/WS/members               200 []Member
PATCH  /workspaces/WS/members/user-2        200 Member {"role":"admin"}
DELETE /workspaces/WS/members/user-2        204 -
POST   /workspaces/WS/projects/             201 Project {"title":"Sprint 1","description":null}
GET    /workspaces/WS/projects/             200 []Project
GET    /workspaces/WS/projects/PROJECT      200 Project
PATCH  /workspaces/WS/projects/PROJECT      200 Project {"title":"Sprint 2","lead_type":"member","lead_id":"user-2"}
GET    /workspaces/WS/projects/PROJECT/stats 200 Stats
DELETE /workspaces/WS/projects/PROJECT      204 -
GET    /workspaces/WS/activity?limit=50     200 []Activity
GET    /workspaces/WS/activity?limit=1&offset=0 200 []Activity
DELETE /workspaces/WS                       204 -
GET    /workspaces/WS                       403 Error
GET    /workspaces/WS/issues/?status=todo   404 Error
POST   /workspaces/WS/issues/               404 Error {"title":"Bug 1","priority":"none"}
GET    /workspaces/WS/agents/               404 Error
POST   /workspaces/WS/labels/               404 Error {"name":"bug","color":"#000000"}
POST   /auth/login                          404 Error {"email":"a@b.org","password":"p"}
`

// praisonAIFields are the fields of each type that can't be null in the product's schemas. All
// other fields may be null, but they exist.
var praisonAIFields = map[string]struct{ required, nullable []string }{
	"User":      {[]string{"id", "name", "email", "created_at"}, []string{"avatar_url"}},
	"Workspace": {[]string{"id", "name", "slug", "settings", "created_at"}, []string{"description"}},
	"Member":    {[]string{"id", "workspace_id", "user_id", "role", "created_at"}, nil},
	"Project":   {[]string{"id", "workspace_id", "title", "status", "created_at"}, []string{"description", "icon", "lead_type", "lead_id"}},
	"Stats":     {[]string{"total", "by_status"}, nil},
	"Activity":  {[]string{"id", "workspace_id", "entity_type", "entity_id", "action", "details", "created_at"}, []string{"issue_id", "actor_type", "actor_id"}},
	"Error":     {[]string{"detail"}, nil},
}

func TestPraisonAIClient(t *testing.T) {
	r := newRig(t)
	r.request("PATCH", "cluster", `{"workspace_creation":"anyone"}`)
	r.request("POST", "keys", `{"kind":"user","user":"user-2"}`) // in place of the registration
	ids := map[string]string{"Workspace": "WS", "Project": "PROJECT"}
	for line := range strings.SplitSeq(strings.TrimSpace(praisonAIRequests), "\n") {
		request, body, _ := strings.Cut(line, " {")
		if body != "" {
			body = "{" + body
		}
		words := strings.Fields(strings.NewReplacer("/WS", "/"+ids["Workspace"], "/PROJECT", "/"+ids["Project"]).Replace(request))
		a := r.requestAs(memberPrincipal("ann"), words[0], "/api/v1"+words[1], body)
		if fmt.Sprint(a.Status) != words[2] {
			t.Fatalf("%s: %d %s", line, a.Status, a.Body)
		}
		if words[3] == "-" {
			continue
		}
		kind, isList := strings.CutPrefix(words[3], "[]")
		objects := []map[string]any{{}}
		var into any = &objects
		if !isList {
			into = &objects[0]
		}
		if err := json.Unmarshal(a.Body, into); err != nil || len(objects) == 0 {
			t.Fatalf("%s: %v in %s", line, err, a.Body)
		}
		for _, object := range objects {
			checkFields(t, line, object, praisonAIFields[kind].required, praisonAIFields[kind].nullable)
		}
		if words[0] == "POST" && a.Status == 201 {
			ids[kind], _ = objects[0]["id"].(string)
		}
	}
}

// The client takes 401 for a failed login, and 403 for a workspace of others.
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

func checkFields(t *testing.T, request string, object map[string]any, required, nullable []string) {
	t.Helper()
	for _, field := range slices.Concat(required, nullable) {
		if value, exists := object[field]; !exists || value == nil && slices.Contains(required, field) {
			t.Errorf("%s: %s is missing in %v", request, field, object)
		}
	}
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
