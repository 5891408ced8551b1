package server

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"

	"berth/api"
	"berth/api/apitest"
	"berth/internal/message"
	"berth/model"
	"berth/state"
)

func TestOpenAPI(t *testing.T) {
	r := newRig(t)
	a := r.request("GET", "/openapi.json", "")
	for _, unwanted := range []string{"$schema", "ErrorModel", `["array","null"]`} {
		if strings.Contains(string(a.Body), unwanted) {
			t.Errorf("the description has %s", unwanted)
		}
	}
	var doc struct {
		OpenAPI    string
		Paths      map[string]map[string]json.RawMessage
		Components struct {
			Schemas map[string]struct {
				Required             []string
				Properties           map[string]json.RawMessage
				AdditionalProperties any
			}
		}
	}
	if err := json.Unmarshal(a.Body, &doc); err != nil {
		t.Fatal(err)
	}
	if !strings.HasPrefix(doc.OpenAPI, "3.1") {
		t.Errorf("openapi %q", doc.OpenAPI)
	}
	// docs/openapi/native.json lists the routes: TestPublishedDocuments in dialects compares them.
	for path, methods := range doc.Paths {
		for method, op := range methods {
			if !strings.Contains(string(op), `"default":{"$ref":"#/components/responses/Problem"}`) {
				t.Errorf("%s %s doesn't describe its problems: %s", method, path, op)
			}
		}
	}
	body := doc.Components.Schemas["CreateInstanceRequest"]
	if !slices.Equal(body.Required, []string{"name", "template"}) || body.AdditionalProperties != false {
		t.Errorf("CreateInstanceRequest %+v", body)
	}
	if string(doc.Components.Schemas["UpdateWorkspaceRequest"].Properties["name"]) == "" ||
		!strings.Contains(string(doc.Components.Schemas["UpdateWorkspaceRequest"].Properties["name"]), "null") {
		t.Errorf("UpdateWorkspaceRequest.name %s", doc.Components.Schemas["UpdateWorkspaceRequest"].Properties["name"])
	}
	// Answers are open for later properties, and require the fields that are always there.
	if key := doc.Components.Schemas["SSHKey"]; !slices.Contains(key.Required, "public_key") || key.AdditionalProperties != nil {
		t.Errorf("SSHKey %+v", key)
	}
	if _, twice := doc.Components.Schemas["TemplateBody"]; twice {
		t.Error("a template is described twice")
	}
	if strings.Contains(string(r.request("GET", "status", "").Body), "$schema") {
		t.Error("answers have $schema")
	}
}

func TestHealth(t *testing.T) {
	r := newRig(t)
	get := func(h http.Handler, path string) testResponse {
		w := httptest.NewRecorder()
		h.ServeHTTP(w, httptest.NewRequest("GET", "http://127.0.0.1:7180"+path, nil))
		return apitest.Recorded(w)
	}
	for path, want := range map[string]string{
		"/livez": `{"status":"alive"}`, "/readyz": `{"status":"ready"}`, "/version": `"version":"1.2.3"`, "/metrics": "berth_up 1",
	} {
		if a := get(r.api.Handler(), path); a.Status != 200 || !strings.Contains(string(a.Body), want) {
			t.Errorf("%s: %d %s", path, a.Status, a.Body)
		}
	}
	wantProblem(t, get(r.api.Handler(), "/berth/v1/status"), 401, model.CodeUnauthorized, "API key")
	r.Report(model.Report{Ready: &model.Readiness{Reason: "runtime_unavailable", Text: message.New("containerd is gone")}})
	wantProblem(t, get(r.api.Handler(), "/readyz"), 503, model.CodeUnavailable, "containerd is gone")
	r.Leader = ""
	wantProblem(t, get(r.api.Handler(), "/readyz"), 503, model.CodeUnavailable, "no cluster leader")
	if a := get(r.api.Handler(), "/livez"); a.Status != 200 {
		t.Errorf("livez without a leader: %d", a.Status)
	}
}

// After a panic, the server still handles requests.
func TestPanic(t *testing.T) {
	r := newRig(t)
	r.api.DryRun = func(state.View, *model.Run, int) []model.Placement { panic("boom") }
	wantProblem(t, r.dryRun(""), 500, model.CodeInternal, "berthd log")
	decode[model.Overview](t, r.request("GET", "status", ""), 200)
}

func TestEveryCodeHasAStatus(t *testing.T) {
	for code, want := range map[model.Code]int{
		model.CodeInvalid: 422, model.CodeMalformed: 400, model.CodeNotFound: 404, model.CodeExists: 409,
		model.CodeConflict: 409, model.CodeDenied: 403, model.CodeUnauthorized: 401, model.CodeUnavailable: 503,
		model.CodeIdempotencyKeyReused: 422, model.CodeVersionMismatch: 412,
		model.CodeInternal: 500, model.CodeTooManyRequests: 429, model.CodeWorkspaceArchived: 409,
		model.CodeKillSwitch: 409, model.CodeUserBlocked: 409, model.CodeWorkspaceBudget: 409, model.CodeUserBudget: 409,
		model.CodeSpendingLimit: 409, model.CodeMonthlyRuns: 409, model.CodeConcurrency: 409, model.CodeMissingPrice: 409,
	} {
		if got := api.ProblemOf(model.Errorf(code, "x")).Status; got != want {
			t.Errorf("%s: %d, want %d", code, got, want)
		}
	}
}
