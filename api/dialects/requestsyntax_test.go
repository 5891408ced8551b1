package dialects_test

import (
	"strings"
	"testing"
	"time"

	"berth/api"
	"berth/api/access"
	"berth/api/apitest"
	"berth/api/dialects/boltz"
	"berth/api/dialects/crud"
	"berth/api/dialects/exalsius"
	"berth/api/dialects/policy"
	"berth/model"
	"berth/state"
)

// The rules in this file hold for all dialects and for the native API.

// Errors about paths have the format of the dialect. The caller is checked before the path.
func TestUnknownPaths(t *testing.T) {
	r := newRig(t)
	r.now = func() time.Time { return r.At }
	for _, c := range []struct {
		wrongMethod, allowed string
		unknown              []string
		message              func(a testResponse, status int) string
	}{
		{"DELETE " + boltzBase, "GET, HEAD, POST", []string{"/compute/v1", "/compute/v1/predictions"}, func(a testResponse, status int) string {
			return decode[boltz.Error](t, a, status).Message
		}},
		{"PUT " + crudBase, "GET, HEAD, POST", []string{"/api/v1", "/api/v1/projects", crudBase + "/x/issues/"}, func(a testResponse, status int) string {
			return decode[crud.Error](t, a, status).Detail
		}},
		{"DELETE /v1/runs/", "GET, HEAD, POST", []string{"/v1/runs/x/y", "/v1/usage"}, func(a testResponse, status int) string {
			return decode[policy.Error](t, a, status).Detail
		}},
		{"PUT /v1/workspaces", "GET, HEAD, POST", []string{"/v1", "/v1/x", "/v1/workspaces/x", "/v1/workspace/x/y"}, func(a testResponse, status int) string {
			return decode[exalsius.Problem](t, a, status).Detail.Detail
		}},
		{"PUT /berth/v1/workspaces", "GET, HEAD, POST", []string{"/", "/berth/v1/x", "/v2"}, func(a testResponse, status int) string {
			return decode[api.Problem](t, a, status).Detail
		}},
	} {
		for _, path := range c.unknown {
			if text := c.message(r.request("GET", path, ""), 404); !strings.Contains(text, path) {
				t.Errorf("GET %s: %q", path, text)
			}
		}
		method, path, _ := strings.Cut(c.wrongMethod, " ")
		a := r.request(method, path, "{}")
		if text := c.message(a, 405); a.Header.Get("Allow") != c.allowed || !strings.Contains(text, c.allowed) {
			t.Errorf("%s: Allow: %s, %q", c.wrongMethod, a.Header.Get("Allow"), text)
		}
		if native := strings.HasPrefix(path, api.BasePath); !native {
			c.message(r.requestAs(access.Principal{}, method, path, "{}"), 401)
			c.message(r.requestAs(access.Principal{}, "GET", c.unknown[0], ""), 401)
		}
	}
}

// Some clients write UUIDs in upper case.
func TestIDsInCapitals(t *testing.T) {
	r := newRig(t)
	w := r.team("vision")
	inst := r.running("one")
	project := decode[model.Project](t, r.request("POST", "workspaces/"+w.ID+"/projects", `{"title":"p"}`), 201)
	external := r.startExternalRun(`{}`)
	cluster := r.View().Cluster().ID
	for _, request := range []string{
		"GET " + boltzBase + "/ID" + w.ID, "GET " + boltzBase + "?after_id=ID" + w.ID,
		"GET " + crudBase + "/ID" + w.ID, "GET " + crudBase + "/ID" + w.ID + "/projects/ID" + project.ID,
		"GET /v1/runs/ID" + external, "POST /v1/runs/ID" + external + `/end {"status":"COMPLETED"}`,
		"GET /v1/workspace/ID" + inst.ID, "GET /v1/cluster/ID" + cluster, "POST /v1/workspace/ID" + inst.ID + "/stop",
		`POST /v1/workspaces {"name":"two","cluster_id":"ID` + cluster + `","template":{"name":"demo"},"resources":{}}`,
		"GET /berth/v1/workspaces/ID" + w.ID, "GET /berth/v1/workspaces/ID" + w.ID + "/projects/ID" + project.ID,
		"GET /berth/v1/instances/ID" + inst.ID, "GET /berth/v1/runs/ID" + inst.Run, "GET /berth/v1/nodes/ID" + apitest.NodeID,
		`POST /berth/v1/instances {"name":"three","template":{"name":"demo"},"workspace":"ID` + w.ID + `","project":"ID` + project.ID + `"}`,
	} {
		method, rest, _ := strings.Cut(inCapitals(request), " ")
		path, body, _ := strings.Cut(rest, " ")
		if a := r.request(method, path, body, "X-Berth-Workspace", strings.ToUpper(w.ID)); a.Status/100 != 2 {
			t.Errorf("%s: %d %s", request, a.Status, a.Body)
		}
	}
	for list, id := range map[string]string{"runs?instance=": inst.ID, "events?object=": inst.Run, "audit?object=": inst.ID} {
		lower, upper := r.request("GET", list+id, ""), r.request("GET", list+strings.ToUpper(id), "")
		if string(lower.Body) != string(upper.Body) || !strings.Contains(string(upper.Body), id) {
			t.Errorf("%s: %s, and with capitals %s", list, lower.Body, upper.Body)
		}
	}
}

// inCapitals writes each id after the marker "ID" in capitals.
func inCapitals(request string) string {
	parts := strings.Split(request, "ID")
	for i, part := range parts[1:] {
		parts[i+1] = strings.ToUpper(part[:len(apitest.NodeID)]) + part[len(apitest.NodeID):]
	}
	return strings.Join(parts, "")
}

// Some clients write whole numbers with a fraction or an exponent.
func TestWholeNumbers(t *testing.T) {
	r := newRig(t)
	for _, c := range []struct{ request, body, want string }{
		{"POST " + boltzBase, `{"name":"a","data_retention":{"unit":"days","value":1.0e1}}`, `{"data_retention":{"unit":"days","value":10}}`},
		{"PUT " + boltzBase + "/default/spending-limit", `{"type":"lifetime","limit":{"amount":2e1,"currency":"MILLI_USD"}}`,
			`{"limit":{"amount":20,"currency":"MILLI_USD"}}`},
		{"PATCH /v1/workspace/", `{"max_concurrent_runs":20.0}`, `{"max_concurrent_runs":20}`},
		{"PATCH " + crudBase + "/default", `{"settings":{"size":20.0,"text":"2e1"}}`, `{"settings":{"size":20.0,"text":"2e1"}}`},
		{"PATCH /berth/v1/workspaces/default",
			`{"limits":{"daily_budget_micro_usd":1.5e1,"max_concurrent_runs":30.00},"description":"2e1 \" 20.0"}`,
			`{"description":"2e1 \" 20.0"}`},
	} {
		method, path, _ := strings.Cut(c.request, " ")
		contains(t, r.request(method, path, c.body), c.want)
	}
	limits := r.View().DefaultWorkspace().Limits
	if *limits.DailyBudget != 15 || *limits.MaxConcurrentRuns != 30 {
		t.Errorf("limits: %+v", limits)
	}
	r.As(model.RoleClusterAdmin, apitest.Admin, &state.SetPrice{Resource: "gpu", GPUType: "*"}) // the budget needs a price
	created := decode[struct {
		ID string `json:"workspace_id"`
	}](t, r.request("POST", "/v1/workspaces", `{"name":"two","cluster_id":"`+r.View().Cluster().ID+
		`","template":{"name":"demo"},"resources":{"gpu_count":1.0,"cpu_cores":2.0}}`), 201)
	if got := r.View().Instance(created.ID).Resources; got.GPUCount != 1 || got.CPUMilli != 2000 {
		t.Errorf("resources: %+v", got)
	}
	for _, amount := range []string{"1.5", "1e99", "-1.0"} {
		if a := r.request("PATCH", "workspaces/default", `{"limits":{"daily_budget_micro_usd":`+amount+`}}`); a.Status != 422 {
			t.Errorf("%s: %d %s", amount, a.Status, a.Body)
		}
	}
}
