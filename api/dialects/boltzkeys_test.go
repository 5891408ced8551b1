package dialects_test

import (
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"berth/api/access"
	"berth/api/dialects/boltz"
	"berth/model"
)

const (
	boltzKeys = "/compute/v1/admin/api-keys"
	boltzMe   = "/compute/v1/auth/me"
)

func (r *rig) boltzKey(body string) boltz.IssuedKey {
	r.T.Helper()
	return decode[boltz.IssuedKey](r.T, r.request("POST", boltzKeys, body), 200)
}

// A key of one workspace can read this workspace and its spending limit, but can't change them or create keys.
func TestBoltzKeys(t *testing.T) {
	r := newRig(t)
	r.now = func() time.Time { return r.At }
	team := decode[boltz.Workspace](t, r.request("POST", boltzBase, `{"name":"Team Alpha"}`), 200)
	k := r.boltzKey(`{"name":"ci","workspace_id":"` + strings.ToUpper(team.ID) + `","allowed_ips":["192.0.2.0/24","2001:DB8::1"],"expires_in_days":30}`)
	d := k.Details
	if d.Name != "ci" || d.Type != "workspace" || *d.Workspace != team.ID || !d.IsActive ||
		!d.LiveMode || !slices.Equal(d.AllowedIPs, []string{"192.0.2.0/24", "2001:db8::1"}) ||
		d.ExpiresAt.Sub(d.CreatedAt) != 30*24*time.Hour || d.LastUsedAt != nil || len(d.Prefix) != 12 || !strings.HasPrefix(k.Secret, d.Prefix) {
		t.Errorf("created %+v", d)
	}
	as := func(k boltz.IssuedKey, method, path, body string) testResponse {
		return r.request(method, path, body, "X-Api-Key", k.Secret)
	}
	me := decode[boltz.Caller](t, as(k, "GET", boltzMe, ""), 200)
	if me.Type != "api_key" || me.Key != d.ID || me.KeyType != "workspace" ||
		me.Mode != "live" || *me.Workspace.Value != team.ID || me.Organization != r.View().Cluster().ID {
		t.Errorf("the key is %+v", me)
	}
	contains(t, as(k, "GET", boltzBase, ""), `{"first_id":"`+team.ID+`","last_id":"`+team.ID+`"}`)
	if a := as(k, "GET", boltzBase+"/"+team.ID+"/spending-limit", ""); a.Status != 200 {
		t.Errorf("the own limit: %d %s", a.Status, a.Body)
	}
	refusedBoltz(t, as(k, "POST", boltzBase+"/"+team.ID, `{"name":"x"}`), 403, "forbidden")
	refusedBoltz(t, as(k, "POST", boltzKeys, `{"name":"x"}`), 403, "forbidden")
	refusedBoltz(t, as(k, "GET", boltzBase+"/"+r.View().DefaultWorkspace().ID, ""), 404, "not_found")

	revoked := decode[boltz.Key](t, r.request("POST", boltzKeys+"/"+strings.ToUpper(d.ID)+"/revoke", ""), 200)
	if revoked.ID != d.ID || revoked.IsActive {
		t.Errorf("revoked %+v", revoked)
	}
	refusedBoltz(t, as(k, "GET", boltzMe, ""), 401, "unauthorized")
}

// A key with the mode test can only read. A key that was created without a workspace belongs to the default
// workspace. The keys of a workspace become invalid when the workspace is archived.
func TestBoltzTestKey(t *testing.T) {
	r := newRig(t)
	k := r.boltzKey(`{"name":"try","mode":"test","allowed_ips":[]}`)
	if k.Details.LiveMode || *k.Details.Workspace != r.View().DefaultWorkspace().ID || k.Details.ExpiresAt != nil {
		t.Errorf("created %+v", k.Details)
	}
	if me := decode[boltz.Caller](t, r.request("GET", boltzMe, "", "X-Api-Key", k.Secret), 200); me.Mode != "test" {
		t.Errorf("the key is %+v", me)
	}
	refusedBoltz(t, r.request("POST", boltzBase, `{}`, "X-Api-Key", k.Secret), 403, "forbidden")

	team := decode[boltz.Workspace](t, r.request("POST", boltzBase, `{}`), 200)
	own := r.boltzKey(`{"name":"own","workspace_id":"` + team.ID + `"}`)
	decode[boltz.Workspace](t, r.request("POST", boltzBase+"/"+team.ID+"/archive", ""), 200)
	refusedBoltz(t, r.request("GET", boltzMe, "", "X-Api-Key", own.Secret), 401, "unauthorized")
	refusedBoltz(t, r.request("POST", boltzKeys, `{"name":"late","workspace_id":"`+team.ID+`"}`), 409, "conflict")
}

// Lists have the keys of workspaces and of cluster admins. Boltz's API has no other kinds.
func TestBoltzKeyList(t *testing.T) {
	r := newRig(t)
	admin := decode[model.IssuedKey](t, r.request("POST", "keys", `{"kind":"admin","name":"root"}`), 201)
	user := decode[model.IssuedKey](t, r.request("POST", "keys", `{"kind":"user"}`), 201)
	team := decode[boltz.Workspace](t, r.request("POST", boltzBase, `{}`), 200)
	want := []string{admin.ID}
	for range 4 {
		want = append(want, r.boltzKey(`{"name":"a"}`).Details.ID)
	}
	last := r.boltzKey(`{"name":"b","workspace_id":"` + team.ID + `"}`).Details.ID
	want = append(want, last)
	slices.Sort(want)

	list := func(query string) boltz.Page[boltz.Key] {
		t.Helper()
		return decode[boltz.Page[boltz.Key]](t, r.request("GET", boltzKeys+"?"+query, ""), 200)
	}
	var forward, backward []string
	for page, query := list("limit=2"), ""; ; page = list("limit=2&after_id=" + query) {
		for _, k := range page.Data {
			forward = append(forward, k.ID)
		}
		if query = strings.ToUpper(*page.LastID); !page.HasMore {
			break
		}
	}
	for page := list("limit=4&before_id=zzz"); ; page = list("limit=4&before_id=" + *page.FirstID) {
		for _, k := range slices.Backward(page.Data) {
			backward = append([]string{k.ID}, backward...)
		}
		if !page.HasMore {
			break
		}
	}
	if !slices.Equal(forward, want) || !slices.Equal(backward, want) {
		t.Errorf("forward %v, backward %v, want %v", forward, backward, want)
	}
	if only := list("workspace_id=" + team.ID); len(only.Data) != 1 || only.Data[0].ID != last {
		t.Errorf("keys of the workspace: %+v", only.Data)
	}
	for _, k := range list("").Data {
		if (k.Type == "admin") != (k.ID == admin.ID) || (k.Type == "admin") != (k.Workspace == nil) {
			t.Errorf("key %+v", k)
		}
	}
	refusedBoltz(t, r.request("POST", boltzKeys+"/"+user.ID+"/revoke", ""), 404, "not_found")
	if me := decode[boltz.Caller](t, r.request("GET", boltzMe, "", "X-Api-Key", user.Secret), 200); me.Type != "user" || me.User != adminPrincipal.User {
		t.Errorf("a key for all workspaces of a user is %+v", me)
	}
	if me := decode[boltz.Caller](t, r.request("GET", boltzMe, "", "X-Api-Key", admin.Secret), 200); me.KeyType != "admin" ||
		!me.Workspace.Set || me.Workspace.Value != nil {
		t.Errorf("an admin's key is %+v", me)
	}
}

// The official client in Go and Boltz's command line send these requests.
func TestBoltzGoClient(t *testing.T) {
	r := newRig(t)
	var team string
	r.request("POST", boltzBase, `{}`)
	headers := []string{
		"Accept", "application/json", "User-Agent", "Boltz/CLI 0.57.0", "X-Stainless-Retry-Count", "0", "X-Stainless-Lang", "cli", "X-Stainless-Runtime", "cli",
		"X-Stainless-Cli-Command", "boltz-api admin:workspaces create", "X-Boltz-Client", "boltz-cli", "X-Boltz-Client-Version", "0.57.0",
		"X-Api-Key", decode[model.IssuedKey](t, r.request("POST", "keys", `{"kind":"admin"}`), 201).Secret,
	}
	for _, c := range []struct{ request, body, want string }{
		{"POST /compute/v1/admin/workspaces", `{"data_retention":{"unit":"days","value":7},"name":"Team Alpha",` +
			`"spending_limit":{"limit":{"amount":1500,"currency":"MILLI_USD"},"type":"lifetime"}}`, `{"name":"Team Alpha"}`},
		{"POST /compute/v1/admin/workspaces/TEAM", `{"name":null}`, `{"name":null}`},
		{"PUT /compute/v1/admin/workspaces/TEAM/spending-limit",
			`{"limit":{"amount":9007199254740991,"currency":"MILLI_USD"},"type":"lifetime"}`, `{"type":"lifetime"}`},
		{"GET /compute/v1/admin/workspaces/TEAM/spending-limit", "", `{"type":"lifetime"}`},
		{"GET /compute/v1/admin/workspaces?before_id=TEAM&limit=1", "", `{"has_more":true}`},
		{"POST /compute/v1/admin/api-keys", `{"allowed_ips":[],"expires_in_days":30,"mode":"live","name":"ci","workspace_id":"TEAM"}`, `{}`},
		{"GET /compute/v1/admin/api-keys?limit=100&workspace_id=TEAM", "", `{"has_more":false}`},
		{"GET /compute/v1/admin/usage?applications%5B%5D=adme&ending_at=2026-04-08T18%3A56%3A46%2B02%3A00&group_by%5B%5D=workspace_id&limit=100&starting_at=2026-04-07T18%3A56%3A46Z&window_size=HOUR",
			"", `{"data":[]}`},
		{"GET /compute/v1/auth/me", "", `{"principal_type":"api_key","key_type":"admin","workspace_id":null}`},
		{"GET /compute/v1/cli/version?current=0.57.0&platform=linux-amd64", "", `{"update_available":false,"message":null}`},
		{"POST /compute/v1/admin/workspaces/TEAM/archive", "", `{"name":null}`},
	} {
		method, path, _ := strings.Cut(c.request, " ")
		a := r.requestAs(access.Principal{}, method, strings.ReplaceAll(path, "TEAM", team), strings.ReplaceAll(c.body, "TEAM", team), headers...)
		if a.Status != http.StatusOK {
			t.Fatalf("%s: %d %s", c.request, a.Status, a.Body)
		}
		contains(t, a, c.want)
		if team == "" {
			team = decode[boltz.Workspace](t, a, 200).ID
		}
	}
}
