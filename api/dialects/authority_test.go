package dialects_test

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"net/http/httptest"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"berth/api"
	"berth/api/access"
	"berth/api/apitest"
	"berth/api/dialects"
	"berth/model"
	"berth/state"
	"berth/test/support/tier"
)

// tenants is a cluster with two workspaces. All names in the workspace "ours" contain the
// marker. The owner of the workspace "other" must see none of these names.
type tenants struct {
	*rig
	saved    []byte            // state that each request starts from
	restored state.View        // right after the last restore
	ids      map[string]string // ids for the parameters in paths, by noun
	keys     map[string]string // API keys by caller
	runs     map[string]string // by caller, for those with a run token
}

const marker = "zebra"

// absent is the id of no object.
const absent = "01980000-0000-7000-8000-0000000000ff"

func newTenants(t *testing.T) *tenants {
	r := newRig(t)
	w := &tenants{rig: r, ids: map[string]string{"host": "ghcr.io", "name": "demo", "uuid": apitest.GPUUUID, "user": marker + "-bob", "container": "c1",
		"events": "1.0", "number": "1", "resource": "cpu", "reference": "demo", "digest": "sha256:" + strings.Repeat("0", 64), "servers": apitest.NodeID}, keys: map[string]string{}}
	ours := r.As(model.RoleClusterAdmin, "root", &state.CreateWorkspace{Slug: marker}).Object
	theirs := r.As(model.RoleClusterAdmin, "root", &state.CreateWorkspace{Slug: "other"}).Object
	for user, role := range map[string]model.Role{"olga": model.RoleOwner, "anna": model.RoleAdmin, "bob": model.RoleMember} {
		r.As(model.RoleClusterAdmin, "root", &state.SetMember{Workspace: ours, User: marker + "-" + user, Role: role, New: true})
	}
	r.As(model.RoleClusterAdmin, "root", &state.SetMember{Workspace: theirs, User: "vera", Role: model.RoleOwner, New: true})
	in := func(path, body string) (made struct {
		ID  string `json:"id"`
		Run string `json:"run"`
		Key string `json:"key"`
	}) {
		t.Helper()
		a := r.request("POST", path, body, "X-Berth-Workspace", marker)
		if err := json.Unmarshal(a.Body, &made); err != nil || a.Status != 201 {
			t.Fatalf("%s %s: %d %s", path, body, a.Status, a.Body)
		}
		return made
	}
	w.ids["workspaces"], w.ids["nodes"] = ours, apitest.NodeID
	inst := in("instances", `{"name":"`+marker+`-i","template":{"name":"demo"}}`)
	r.Place(inst.Run)
	r.SetPhase(inst.Run, model.PhaseRunning, "running")
	w.ids["instances"], w.ids["runs"] = inst.ID, inst.Run
	w.ids["external-run"], w.ids["model"] = in("/v1/runs/", `{}`).ID, "gpt"
	w.ids["step_id"] = in("/v1/runs/"+w.ids["external-run"]+"/steps", `{"type":"MODEL_CALL","sequence":1,"model":"gpt"}`).ID
	w.ids["project"] = in("workspaces/"+ours+"/projects", `{"title":"`+marker+`-p"}`).ID
	w.ids["keys"] = in("keys", `{"name":"`+marker+`-k","user":"`+marker+`-olga"}`).ID
	w.ids["api-keys"] = w.ids["keys"]
	w.ids["tokens"] = in("cluster/tokens", `{}`).ID
	w.ids["key"] = r.As(model.RoleMember, marker+"-bob", &state.AddAuthorizedKey{Workspace: ours, Name: marker + "-s", PublicKey: "ssh-ed25519 AAAA"}).Object
	w.ids["notification-targets"] = r.As(model.RoleMember, marker+"-bob", &state.AddTarget{Name: marker + "-t",
		Destination: model.Destination{Service: "webhook", URL: model.SealedSecret{Ciphertext: []byte("u")}}}).Object
	w.ids["ssh_key_id"], w.ids["node_id"] = w.ids["key"], apitest.NodeID
	w.ids["reservations"] = r.As(model.RoleClusterAdmin, "root",
		&state.CreateReservation{Workspace: ours, User: marker + "-bob", GPUCount: 1, From: r.At.Add(48 * time.Hour), Seconds: 60}).Object
	w.ids["volumes"], w.ids["backups"] = absent, absent // no volume exists: see TestVolumes and TestOnlyOwnersUseBackups
	for who, body := range map[string]string{
		"bound": `{"kind":"workspace","user":"` + marker + `-bob"}`, "metrics": `{"kind":"metrics"}`,
		"drain": `{"kind":"drain","user":"` + marker + `-olga"}`, "expired": `{"kind":"admin","ttl_seconds":1}`, "revoked": `{"kind":"admin"}`,
	} {
		made := in("keys", body)
		w.keys[who] = made.Key
		if who == "revoked" {
			r.request("DELETE", "keys/"+made.ID, "")
		}
	}
	w.addRunTokens()
	w.keys["wrong"] = "berth_x_y"
	r.now = func() time.Time { return r.At.Add(time.Hour) }
	var saved bytes.Buffer
	if err := r.View().Snapshot().Write(&saved); err != nil {
		t.Fatal(err)
	}
	w.saved = saved.Bytes()
	return w
}

// addRunTokens starts instances with API access. They belong to the cluster admin, who also owns the other objects.
func (w *tenants) addRunTokens() {
	w.runs = map[string]string{}
	for _, caller := range []string{"ended", "leaked", "services", "jobs"} {
		level := model.APIJobs
		if caller == "services" {
			level = model.APIServices
		}
		run := w.startWithAPI(model.RoleClusterAdmin, "root", caller, level)
		w.keys[caller], w.runs[caller] = model.RunToken(w, run).Reveal(), run
	}
	w.SetPhase(w.runs["ended"], model.PhaseSucceeded, "completed")
	delete(w.runs, "leaked")
}

func (w *tenants) startWithAPI(role model.Role, user, name, level string) (run string) {
	run = w.As(role, user, &state.CreateInstance{Workspace: w.ids["workspaces"], Name: name, Kind: model.KindJob, Start: true,
		Spec: model.RunSpec{Image: "demo", ImageDigest: apitest.Digest, API: level}, Resources: model.Resources{CPUMilli: 100, MemoryMiB: 128}}).Run
	w.Place(run)
	w.SetPhase(run, model.PhaseRunning, "running")
	if r := w.View().Run(run); r.Phase != model.PhaseRunning {
		w.T.Fatalf("%s is %s: %s", name, r.Phase, r.Message)
	}
	return run
}

// callers are in order of their rights. The names of users in "ours" contain the marker.
var callers = []string{"none", "wrong", "expired", "revoked", "metrics", "drain", "ended", "leaked", "services", "jobs", "stranger", "bound", "member", "admin", "owner", "cluster"}

var drainerRoutes = []string{"/berth/v1/devices GET", "/berth/v1/devices/metrics GET", "/berth/v1/devices/{uuid} GET",
	"/berth/v1/devices/{uuid}/drain POST", "/berth/v1/devices/{uuid}/enable POST"}

// requestAs restores the saved state and sends a request.
func (w *tenants) requestAs(caller, method, path, body string) testResponse {
	w.T.Helper()
	if w.View() != w.restored { // most requests change nothing
		w.Restore(w.saved)
		w.restored = w.View()
	}
	ctx, cancel := context.WithCancel(w.T.Context())
	defer cancel()
	if user := map[string]string{"stranger": "vera", "member": marker + "-bob",
		"admin": marker + "-anna", "owner": marker + "-olga", "cluster": "root"}[caller]; user != "" {
		p := access.Principal{User: user, Role: model.RoleMember}
		if caller == "cluster" {
			p.Role = model.RoleClusterAdmin
		}
		ctx = access.WithPrincipal(ctx, p)
	}
	if strings.HasSuffix(path, "/stream") {
		time.AfterFunc(100*time.Millisecond, cancel)
	}
	req := httptest.NewRequestWithContext(ctx, method, path, strings.NewReader(body))
	req.Header.Set("Content-Type", "application/json")
	req.Header.Set("X-Request-Id", "q")
	req.Host = "berthd" // as the package client does
	if strings.HasSuffix(path, "/exec") || strings.Contains(path, "/forward") {
		req.Header.Set("Upgrade", "websocket")
	}
	if key := w.keys[caller]; key != "" {
		req.Header.Set("Authorization", "Bearer "+key)
	}
	if caller != "stranger" {
		req.Header.Set("X-Berth-Workspace", marker)
	}
	got := httptest.NewRecorder()
	if run := w.runs[caller]; run != "" {
		req = req.WithContext(access.WithRun(ctx, run))
	}
	w.api.Handler().ServeHTTP(got, req)
	apitest.DocumentOf(w.T, w.api.Handler()).CheckAnswer(w.T, method, path, apitest.Recorded(got))
	return apitest.Recorded(got)
}

// path replaces the parameters of a route by ids of "ours", or by ids of no object.
func (w *tenants) path(route string, ours bool) string {
	parts, about := strings.Split(route, "/"), ""
	for i, part := range parts {
		name := strings.Trim(part, "{}")
		if name == part {
			about = part
			continue
		}
		id := w.ids[name]
		switch {
		case strings.HasPrefix(route, "/v1/workspace/") && name == "workspace_id":
			id = w.ids["instances"]
		case strings.HasPrefix(route, "/v1/runs/") && name == "id":
			id = w.ids["external-run"]
		case name == "user_id":
			id = w.ids["user"]
		case name == "project_id":
			id = w.ids["project"]
		case name == "cluster_id":
			id = w.View().Cluster().ID
		case id == "":
			id = w.ids[about]
		}
		if !ours {
			id = absent
		}
		parts[i] = id
	}
	return strings.Join(parts, "/")
}

// routesOf returns all operations in the OpenAPI documents.
func routesOf(t *testing.T, r *rig) (all []string) {
	documents := []string{"/openapi.json"}
	for _, f := range dialects.All() {
		documents = append(documents, "/openapi/"+f.Name+".json")
	}
	for _, path := range documents {
		all = append(all, operationsOf(t, r, path)...)
	}
	slices.Sort(all)
	return all
}

// operationsOf returns the operations in an OpenAPI document, each as path and method.
func operationsOf(t *testing.T, r *rig, document string) (all []string) {
	var doc struct {
		Paths map[string]map[string]json.RawMessage
	}
	if err := json.Unmarshal(r.request("GET", document, "").Body, &doc); err != nil || len(doc.Paths) == 0 {
		t.Fatalf("%s: %v", document, err)
	}
	for route, methods := range doc.Paths {
		for method := range methods {
			all = append(all, route+" "+strings.ToUpper(method))
		}
	}
	return all
}

// TestAuthority sends every request as every caller and compares the statuses with
// testdata/authority.txt. Read each difference in that file before you commit. The checks in
// the code hold for any table.
func TestAuthority(t *testing.T) {
	tier.Gate(t)
	tier.Invariant(t)
	w := newTenants(t)
	const file = "testdata/authority.txt"
	var table strings.Builder
	fmt.Fprintf(&table, "# What each caller gets on things of a workspace; jobs: the run token of another instance of their owner; stranger: of another one. -rewrite writes it anew.\n")
	for _, route := range routesOf(t, w.rig) {
		path, method, _ := strings.Cut(route, " ")
		body := strings.NewReplacer("CLUSTER", w.View().Cluster().ID, "USER", w.ids["user"]).Replace(bodyOf(route))
		fmt.Fprintf(&table, "%-6s %s:", method, path)
		for _, caller := range callers {
			a := w.requestAs(caller, method, w.path(path, true)+authorityQueries[path], body)
			switch caller {
			case "none", "wrong", "expired", "revoked", "ended", "leaked":
				if a.Status != 401 {
					t.Errorf("%s by a caller with %s key: %d %s", route, caller, a.Status, a.Body)
				}
				continue
			case "metrics", "services":
				if a.Status != 403 {
					t.Errorf("%s by a %s key: %d %s", route, caller, a.Status, a.Body)
				}
				continue
			case "drain": // the key has the name of an owner, but none of the owner's rights
				if permitted := slices.Contains(drainerRoutes, route); permitted != (a.Status == 200) ||
					!permitted && a.Status != 403 || strings.Contains(string(a.Body), w.ids["runs"]) {
					t.Errorf("%s by a drain key: %d %s", route, a.Status, a.Body)
				}
				continue
			case "jobs":
				if a.Status < 300 && (strings.Contains(string(a.Body), w.ids["instances"]) || strings.Contains(string(a.Body), w.ids["runs"])) {
					t.Errorf("%s shows a run token another instance: %s", route, a.Body)
				}
			case "stranger":
				w.hidden(route, body, a)
			}
			fmt.Fprintf(&table, " %s %d", caller, a.Status)
		}
		fmt.Fprintln(&table)
	}
	if *rewrite {
		if err := os.WriteFile(file, []byte(table.String()), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	want, err := os.ReadFile(file)
	if err != nil || string(want) != table.String() {
		t.Errorf("%s is another now (%v): -rewrite takes it, and then read what has changed\n%s", file, err, &table)
	}
}

// hidden checks that a stranger can't tell an object of "ours" from a missing object, and that
// the response contains no name or id of "ours" except those in the request.
func (w *tenants) hidden(route, body string, got testResponse) {
	w.T.Helper()
	path, method, _ := strings.Cut(route, " ")
	ours, none := w.path(path, true), w.path(path, false)
	text := string(got.Body)
	for part := range strings.SplitSeq(ours, "/") {
		if !strings.Contains(path, part) {
			text = strings.ReplaceAll(text, part, absent)
		}
	}
	if ours != none && !globalRoutes(path) {
		a := w.requestAs("stranger", method, none+authorityQueries[path], body)
		if a.Status != got.Status || string(a.Body) != text {
			w.T.Errorf("%s tells a stranger that there is something: %d %s, and where there is nothing %d %s", route, got.Status, text, a.Status, a.Body)
		}
	}
	secrets := []string{marker}
	for _, about := range []string{"workspaces", "instances", "runs", "external-run", "project", "keys"} {
		secrets = append(secrets, w.ids[about])
	}
	for _, secret := range secrets {
		if strings.Contains(text, secret) && !strings.Contains(body, secret) {
			w.T.Errorf("%s shows a stranger %q: %s", route, secret, text)
		}
	}
}

// globalRoutes reports whether a route is about an object outside of all workspaces.
func globalRoutes(path string) bool {
	for _, noun := range []string{"nodes", "devices", "templates", "registries",
		"cluster", "clusters", "model-pricing", "node", "audit", "images", "prices", "reservations"} {
		if strings.Contains(path, "/"+noun+"/") {
			return true
		}
	}
	return false
}

// authorityQueries are the queries that some routes require.
var authorityQueries = map[string]string{
	api.BasePath + "/instances/{id}/wait": "?timeout=1ms", api.BasePath + "/nodes/{id}/wait": "?timeout=1ms",
	api.BasePath + "/prices": "", api.BasePath + "/instances/{id}/files": "?path=/x",
	api.BasePath + "/instances/{id}/files/list": "?path=/x", api.BasePath + "/instances/{id}/files/content": "?path=/x",
	api.BasePath + "/instances/{id}/forward": "?port=80",

	"/compute/v1/admin/usage": "?starting_at=2026-01-01T00:00:00Z&ending_at=2026-01-09T00:00:00Z&window_size=DAY&group_by[]=workspace_id",
}

// bodyOf returns a valid body for a route. A route without a body ignores it.
func bodyOf(route string) string {
	if body := authorityBodies[route]; body != "" || strings.HasSuffix(route, " GET") || strings.HasSuffix(route, " DELETE") {
		return body
	}
	return "{}"
}

// authorityBodies are valid bodies of the routes for which {} isn't valid.
var authorityBodies = map[string]string{
	api.BasePath + "/cluster PATCH": `{"name":"lab"}`, api.BasePath + "/cluster/kill-switch POST": `{"active":true}`,
	api.BasePath + "/images/publish POST": `{"reference":"env"}`, api.BasePath + "/instances/{id}/image POST": `{"reference":"env"}`,
	api.BasePath + "/images/pull POST": `{"reference":"demo"}`, api.BasePath + "/instances POST": `{"name":"new","template":{"name":"demo"}}`,
	api.BasePath + "/instances/{id} PATCH":         `{"to_be_deleted_at":"2030-01-01T00:00:00Z"}`,
	api.BasePath + "/instances/{id}/keep POST":     `{"until":"2030-01-01T00:00:00Z"}`,
	api.BasePath + "/instances/{id}/transfer POST": `{"to":"` + marker + `-bob"}`, api.BasePath + "/volumes/{id}/transfer POST": `{"to":"` + marker + `-bob"}`,
	api.BasePath + "/reservations POST":             `{"gpu_count":1,"duration_seconds":60}`,
	api.BasePath + "/nodes/{id}/role POST":          `{"role":"server"}`,
	api.BasePath + "/keys POST":                     `{"kind":"user"}`,
	api.BasePath + "/prices PUT":                    `{"resource":"cpu","amount_micro_usd_per_hour":1}`,
	api.BasePath + "/registries/{host} PUT":         `{"username":"u","password":"p"}`,
	api.BasePath + "/withdrawn-images/{digest} PUT": `{"message":"CVE-1"}`,
	api.BasePath + "/templates POST":                `{"name":"new","image":"demo"}`,
	api.BasePath + "/templates/{name} PUT":          `{"name":"demo","image":"demo"}`,
	api.BasePath + "/workspaces POST":               `{"name":"New"}`, api.BasePath + "/workspaces/{id} PATCH": `{"description":"x"}`,
	api.BasePath + "/workspaces/{id}/kill-switch POST": `{"active":true}`, api.BasePath + "/workspaces/{id}/members POST": `{"user":"vera","role":"member"}`,
	api.BasePath + "/workspaces/{id}/members/{user} PATCH": `{"role":"admin"}`, api.BasePath + "/workspaces/{id}/projects POST": `{"title":"New"}`,
	api.BasePath + "/workspaces/{id}/ssh-keys POST":            `{"name":"new","public_key":"` + testPublicKey + `"}`,
	api.BasePath + "/workspaces/{id}/projects/{project} PATCH": `{"title":"Other"}`, api.BasePath + "/workspaces/{id}/secrets/{name} PUT": `{"value":"v"}`,

	api.BasePath + "/notification-targets POST": `{"url":"https://example.org/hook"}`,

	"/compute/v1/admin/workspaces POST": `{"name":"New"}`, "/compute/v1/admin/workspaces/{id} POST": `{"name":"Other"}`,
	"/compute/v1/admin/workspaces/{id}/spending-limit PUT": `{"type":"lifetime","limit":{"amount":5,"currency":"MILLI_USD"}}`,

	"/compute/v1/admin/api-keys POST": `{"name":"ci"}`,

	"/v1/runs/ POST": `{"user_id":"carl","metadata":{}}`, "/v1/runs/{id}/end POST": `{"status":"COMPLETED"}`, "/v1/workspace/ PATCH": `{"name":"Other"}`,
	"/v1/workspace/kill-switch POST": `{"active":true}`, "/v1/runs/{id}/steps POST": `{"type":"MODEL_CALL","sequence":1,"model":"gpt"}`,
	"/v1/model-pricing/{model} PUT": `{"input_cost_per_token":1e-06,"output_cost_per_token":1e-06}`,

	"/api/v1/workspaces/ POST": `{"name":"New"}`, "/api/v1/workspaces/{workspace_id} PATCH": `{"description":"x"}`,
	"/api/v1/workspaces/{workspace_id}/members POST":                `{"user_id":"vera","role":"member"}`,
	"/api/v1/workspaces/{workspace_id}/members/{user_id} PATCH":     `{"role":"admin"}`,
	"/api/v1/workspaces/{workspace_id}/projects/ POST":              `{"title":"New"}`,
	"/api/v1/workspaces/{workspace_id}/projects/{project_id} PATCH": `{"title":"Other"}`,

	"/v1/management/ssh-keys POST": sshKeyBody(testPublicKey),
	"/v1/workspaces POST":          `{"name":"new","cluster_id":"CLUSTER","template":{"name":"demo"},"resources":{}}`,
}
