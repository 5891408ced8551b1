package server

import (
	"encoding/json"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"berth/api"
	"berth/api/access"
	"berth/api/apitest"
	"berth/model"
	"berth/state"
)

type object = map[string]any

var (
	labOwner  = access.Principal{User: "olga", Role: model.RoleMember}
	labMember = access.Principal{User: "bob", Role: model.RoleMember}
)

var withdrawnPath = "withdrawn-images/sha256:" + strings.Repeat("9", 64)

// newLab returns a server with objects of all kinds. Most belong to the workspace lab.
func newLab(t *testing.T) *rig {
	r := newRig(t)
	for _, request := range [][3]string{
		{"PATCH", "cluster", `{"limits":{"gpus":8},"new_workspace_defaults":{"plan":"scale","gpus":4,"ceilings":{"gpus":6}}}`},
		{"POST", "workspaces", `{"slug":"lab","is_default":false,"settings":{"a":[1]},` +
			`"limits":{"spending_limit_micro_usd":9000000,"monthly_run_limit":50,"ceilings":{"gpus":2}}}`},
		{"POST", "workspaces", `{"slug":"small","plan":"basic"}`},
		{"POST", "workspaces/lab/members", `{"user":"olga","role":"owner"}`},
		{"POST", "workspaces/lab/members", `{"user":"bob"}`},
		{"POST", "workspaces/small/members", `{"user":"vera","role":"owner"}`},
		{"POST", "workspaces/lab/projects", `{"title":"p"}`},
		{"PUT", "workspaces/lab/secrets/SHARED", `{"value":"v","shared":true}`},
		{"PUT", "workspaces/lab/secrets/OWN", `{"value":"v"}`},
		{"POST", "keys", `{"workspace":"lab","user":"olga"}`},
		{"POST", "cluster/tokens", `{}`},
		{"POST", "notification-targets", `{"url":"https://example.org/hook"}`},
		{"PUT", "registries/ghcr.io", `{"username":"u","password":"p"}`},
		{"PUT", withdrawnPath, `{"message":"CVE-1"}`},
		{"PUT", "prices", `{"resource":"gpu","gpu_type":"A100","amount_micro_usd_per_hour":5}`},
		{"POST", "templates", `{"name":"own","image":"demo","volume_path":"/data","idle_timeout_seconds":600,` +
			`"max_duration_seconds":900,"ports":[{"name":"web","number":"80","protocol":"HTTP"}],"restart_policy":{"mode":"always"}}`},
		{"POST", "instances", `{"workspace":"lab","name":"i","template":{"name":"own"}}`},
	} {
		if a := r.request(request[0], request[1], request[2]); a.Status > 201 {
			t.Fatalf("%v: %d %s", request, a.Status, a.Body)
		}
	}
	lab := r.View().WorkspaceBySlug("lab").ID
	r.As(model.RoleClusterAdmin, admin, &state.AddAuthorizedKey{Workspace: lab, Name: "laptop", PublicKey: "ssh-ed25519 AAAA"})
	r.Report(model.Report{Shares: &[]model.Share{{Name: "data", Path: "/data", Workspaces: []string{"lab"}}}})
	r.Place(r.View().InstanceByName(lab, "i").Run)
	r.As(model.RoleClusterAdmin, admin, &state.CreateReservation{Name: "paper", Workspace: lab, User: "bob", GPUCount: 1, Seconds: 3600})
	return r
}

func encode(t *testing.T, v any) string {
	text, err := json.Marshal(v)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

// setAt sets the property with a path such as limits.gpus.
func setAt(o object, path string, value any) {
	if name, rest, nested := strings.Cut(path, "."); nested {
		setAt(o[name].(object), rest, value)
	} else {
		o[name] = value
	}
}

// A client reads an object, edits one property and sends everything back. Only this property changes.
func TestRoundTrips(t *testing.T) {
	r := newLab(t)
	doc := apitest.DocumentOf(t, r.api.Handler())
	tested := map[*apitest.Operation]bool{}
	for _, c := range []struct {
		by              access.Principal
		method, path    string
		property        string
		value           any
		secret, putPath string // a write-only property; the path of the change if it isn't that of GET
	}{
		{by: adminPrincipal, method: "PATCH", path: "cluster", property: "limits.gpus", value: 9.0},
		{by: adminPrincipal, method: "PATCH", path: "cluster", property: "new_workspace_defaults.ceilings.gpus", value: 7.0},
		{by: adminPrincipal, method: "PATCH", path: "workspaces/default", property: "name", value: "First"},
		{by: adminPrincipal, method: "PATCH", path: "workspaces/small", property: "description", value: "its plan fixes a limit"},
		// An owner can change neither the plan, nor the spending limit, nor the ceilings, nor keep a limit above its ceiling.
		{by: labOwner, method: "PATCH", path: "workspaces/lab", property: "limits.max_concurrent_runs", value: 5.0},
		{by: labOwner, method: "PATCH", path: "workspaces/lab", property: "data_retention.value", value: 3.0},
		{by: labOwner, method: "PATCH", path: "workspaces/lab/members/bob", property: "role", value: "admin"},
		{by: labMember, method: "PATCH", path: "workspaces/lab/projects/p", property: "icon", value: "x"},
		{by: labOwner, method: "PATCH", path: "instances/root%2Fi?workspace=lab", property: "restart_policy.mode", value: "never"},
		{by: labOwner, method: "PATCH", path: "instances/root%2Fi?workspace=lab", property: "web_access", value: "members"},
		{by: labOwner, method: "PUT", path: "workspaces/lab/secrets/SHARED", property: "shared", value: true, secret: "value"},
		{by: adminPrincipal, method: "PUT", path: "workspaces/lab/secrets/OWN", property: "shared", value: false, secret: "value"},
		{by: adminPrincipal, method: "PUT", path: "registries/ghcr.io", property: "username", value: "other", secret: "password"},
		{by: adminPrincipal, method: "PUT", path: withdrawnPath, property: "message", value: "CVE-2"},
		{by: adminPrincipal, method: "PUT", path: "templates/own", property: "resources.gpu_count", value: 1.0},
		{by: adminPrincipal, method: "PUT", path: "prices/gpu?gpu_type=a100", property: "amount_micro_usd_per_hour", value: 6.0, putPath: "prices"},
		{by: adminPrincipal, method: "PATCH", path: "reservations/paper", property: "user", value: "olga"},
		{by: labOwner, method: "POST", path: "workspaces/lab/kill-switch", property: "active", value: false},
	} {
		read := r.requestAs(c.by, "GET", c.path, "")
		want := decode[object](t, read, 200)
		setAt(want, c.property, c.value)
		sent, target := maps.Clone(want), c.path
		if c.secret != "" {
			sent[c.secret] = "new"
		}
		if c.putPath != "" {
			target = c.putPath
		}
		op := doc.Operation(c.method, api.BasePath+"/"+target)
		tested[op] = true
		if err := doc.Validate(op.RequestBody.Schema(), []byte(encode(t, sent))); err != nil {
			t.Errorf("%s: the document doesn't allow the answer as a request: %v", c.path, err)
		}
		var condition []string
		if tag := read.Header.Get("ETag"); tag != "" {
			condition = []string{"If-Match", tag}
		}
		decode[object](t, r.requestAs(c.by, c.method, target, encode(t, sent), condition...), 200)
		got := decode[object](t, r.requestAs(c.by, "GET", c.path, ""), 200)
		for _, changes := range []string{"modify_index", "updated_at"} {
			delete(got, changes)
			delete(want, changes)
		}
		if diff := cmp.Diff(want, got); diff != "" {
			t.Errorf("%s after a change of %s (-want +got):\n%s", c.path, c.property, diff)
		}
	}
	for path, methods := range doc.Paths {
		for _, method := range []string{"patch", "put"} {
			if op := methods[method]; op != nil && op.RequestBody.Schema() != "" && !tested[op] {
				t.Errorf("%s %s has no case in this test", method, path)
			}
		}
	}
}

// The answer of PATCH and PUT has each property that the request can set, except secrets.
func TestWritablePropertiesCanBeRead(t *testing.T) {
	r := newRig(t)
	var doc struct {
		Components struct {
			Schemas map[string]struct {
				Properties map[string]struct{ WriteOnly bool }
			}
		}
	}
	if err := json.Unmarshal(r.request("GET", "/openapi.json", "").Body, &doc); err != nil {
		t.Fatal(err)
	}
	for path, methods := range apitest.DocumentOf(t, r.api.Handler()).Paths {
		for _, op := range []*apitest.Operation{methods["patch"], methods["put"]} {
			if op == nil {
				continue
			}
			answer := doc.Components.Schemas[op.Responses["200"].Schema()]
			for name, p := range doc.Components.Schemas[op.RequestBody.Schema()].Properties {
				if _, canBeRead := answer.Properties[name]; canBeRead == p.WriteOnly {
					t.Errorf("%s: the property %s is write-only: %t, and in the answer: %t", path, name, p.WriteOnly, canBeRead)
				}
			}
		}
	}
}

func TestReadOnlyProperties(t *testing.T) {
	r := newLab(t)
	before := decode[model.Workspace](t, r.request("GET", "workspaces/lab", ""), 200)
	after := decode[model.Workspace](t, r.requestAs(labOwner, "PATCH", "workspaces/lab",
		`{"modify_index":1,"created_at":"2001-01-01T00:00:00Z","limits":{"spending_limit":{"amount_micro_usd":1}}}`), 200)
	before.UpdatedAt, before.ModifyIndex = after.UpdatedAt, after.ModifyIndex
	if diff := cmp.Diff(before, after); diff != "" {
		t.Errorf("read-only properties have changed:\n%s", diff)
	}
	// Values that an owner may repeat can't be changed by the owner.
	for _, change := range []string{`{"plan":"pro"}`, `{"is_default":true}`, `{"limits":{"gpus":3}}`, `{"limits":{"ceilings":{"gpus":3}}}`,
		`{"limits":{"ceilings":null}}`, `{"limits":{"spending_limit_micro_usd":null}}`, `{"limits":{"monthly_run_limit":51}}`} {
		wantProblem(t, r.requestAs(labOwner, "PATCH", "workspaces/lab", change), 403, model.CodeDenied)
	}
	wantProblem(t, r.request("PATCH", "workspaces/lab/members/bob", `{"role":"member","blocked":true}`), 422, model.CodeInvalid, "blocked", "unblock")
	decode[model.Member](t, r.request("PATCH", "workspaces/lab/members/bob", `{"role":"member","blocked":false}`), 200)
}

// singleObjects has the path of an item of each list. Words in braces are properties of the item.
var singleObjects = map[string]string{
	"audit": "audit/{number}", "cluster/servers": "cluster/servers/{node}", "cluster/tokens": "cluster/tokens/{id}", "devices": "devices/{uuid}",
	"events": "events/{id}", "images": "images/{reference}?node={node}", "instances?workspace=*": "instances/{id}", "keys": "keys/{id}", "nodes": "nodes/{id}",
	"prices": "prices/{resource}?gpu_type={gpu_type}", "registries": "registries/{host}", "runs?workspace=*": "runs/{id}", "shares": "shares/{name}?node={node}",
	"reservations": "reservations/{name}", "volumes/root%2Fi/backups?workspace=lab": "backups/{id}",
	"templates": "templates/{name}", "users": "users/{name}", "volumes?workspace=*": "volumes/{id}", "workspaces": "workspaces/{id}",
	"withdrawn-images":       "withdrawn-images/{digest}",
	"notification-targets":   "notification-targets/{id}",
	"workspaces/lab/members": "workspaces/lab/members/{user}", "workspaces/lab/projects": "workspaces/lab/projects/{id}",
	"workspaces/lab/secrets": "workspaces/lab/secrets/{name}", "workspaces/lab/ssh-keys": "workspaces/lab/ssh-keys/{id}",
}

// Each item of a list has a path of its own. A caller gets the item there if and only if the caller's list has the item.
func TestSingleObjects(t *testing.T) {
	r := newLab(t)
	volume := r.View().InstanceByName(r.View().WorkspaceBySlug("lab").ID, "i").Volume
	r.Report(model.Report{Volumes: []model.VolumeReport{{ID: volume, OnDisk: true}}})
	r.As(model.RoleClusterAdmin, admin, &state.UpdateCluster{Bucket: &model.Bucket{URL: "https://s3.test/lab"}})
	r.completeBackup(volume)
	items := func(by access.Principal, list string) map[string]object {
		var page struct{ Items []object }
		if err := json.Unmarshal(r.requestAs(by, "GET", list, "").Body, &page); err != nil {
			t.Fatal(err)
		}
		byPath := map[string]object{}
		for _, item := range page.Items {
			path := singleObjects[list]
			for name, value := range item {
				path = strings.ReplaceAll(path, "{"+name+"}", strings.ReplaceAll(strings.Trim(encode(t, value), `"`), "/", "%2F"))
			}
			byPath[path] = item
		}
		return byPath
	}
	for list := range singleObjects {
		all := items(adminPrincipal, list)
		if len(all) == 0 {
			t.Errorf("the list %s is empty", list)
		}
		for _, by := range []access.Principal{adminPrincipal, labOwner, labMember, {User: "vera", Role: model.RoleMember}} {
			visible := items(by, list)
			for path := range all {
				a := r.requestAs(by, "GET", path, "")
				if visible[path] == nil {
					if a.Status != 403 && a.Status != 404 {
						t.Errorf("the list of %s lacks %s, but GET answers %d %s", by.User, path, a.Status, a.Body)
					}
					continue
				}
				got := decode[object](t, a, 200)
				delete(got, "price") // lists of instances have no prices
				delete(got, "pinned_image")
				delete(got, "start_dir")
				if diff := cmp.Diff(visible[path], got); diff != "" {
					t.Errorf("%s for %s (-list +object):\n%s", path, by.User, diff)
				}
			}
		}
	}
}

// Each path that can be changed can be read, and TestSingleObjects knows each list of objects.
func TestEachObjectHasGet(t *testing.T) {
	doc := apitest.DocumentOf(t, newRig(t).api.Handler())
	known := []string{"DiskUsageList", "SampleList", "QueueEntryList", "ReportList"} // measurements and forecasts are no objects
	for list := range singleObjects {
		known = append(known, doc.Operation("GET", api.BasePath+"/"+list).Responses["200"].Schema())
	}
	for path, methods := range doc.Paths {
		get := methods["get"]
		if get == nil {
			if methods["patch"] != nil || methods["put"] != nil || methods["delete"] != nil {
				t.Errorf("%s can be changed, but has no GET", path)
			}
		} else if name := get.Responses["200"].Schema(); strings.HasSuffix(name, "List") && !slices.Contains(known, name) {
			t.Errorf("the items of %s need a GET, and a line in singleObjects", path)
		}
	}
}
