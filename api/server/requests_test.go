package server

import (
	"context"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"berth/api"
	"berth/api/access"
	"berth/api/apitest"
	"berth/model"
	"berth/test/support/tier"
)

func TestRequestIDs(t *testing.T) {
	r := newRig(t)
	if id := r.request("GET", "status", "", "X-Request-Id", "mine-1").Header.Get("X-Request-Id"); id != "mine-1" {
		t.Errorf("given id became %q", id)
	}
	for _, bad := range []string{"", "a b", "a\x7f", strings.Repeat("x", 129)} {
		if id := r.request("GET", "status", "", "X-Request-Id", bad).Header.Get("X-Request-Id"); len(id) != 36 {
			t.Errorf("%q became %q", bad, id)
		}
	}
	// The client's request id isn't used in the log, where ids identify repeated proposals.
	r.request("POST", "workspaces", `{}`, "X-Request-Id", "mine-2")
	r.request("POST", "workspaces", `{}`, "X-Request-Id", "mine-2")
	a, b := r.Callers[len(r.Callers)-2], r.Callers[len(r.Callers)-1]
	if a.RequestID == b.RequestID || a.RequestID == "mine-2" || len(a.RequestID) != 36 {
		t.Errorf("request ids in the log: %q, %q", a.RequestID, b.RequestID)
	}
	if a.Principal != admin || a.Role != model.RoleClusterAdmin {
		t.Errorf("caller %+v", a)
	}
}

// A known caller without rights gets the reason on every path that needs a caller.
func TestRefusal(t *testing.T) {
	r := newRig(t)
	why := model.Errorf(model.CodeDenied, "run berth login")
	for _, path := range []string{"/status", "/workspaces", "/events/stream"} {
		req := httptest.NewRequestWithContext(access.WithAuthError(access.WithPrincipal(t.Context(), adminPrincipal), why),
			"GET", "http://berthd"+api.BasePath+path, nil)
		w := httptest.NewRecorder()
		r.api.Handler().ServeHTTP(w, req)
		wantProblem(t, apitest.Recorded(w), 403, model.CodeDenied, "berth login")
	}
}

func TestUnknownPathsAndMethods(t *testing.T) {
	r := newRig(t)
	for _, path := range []string{"/", "/berth/v1", "/berth/v1/nope", "/berth/v1/instances/", "/nope"} {
		wantProblem(t, r.request("GET", path, ""), 404, model.CodeNotFound, path)
	}
	a := r.request("PUT", "workspaces", `{}`)
	wantProblem(t, a, 405, model.CodeMalformed, "allowed: GET, HEAD, POST")
	if a.Header.Get("Allow") != "GET, HEAD, POST" {
		t.Errorf("Allow %q", a.Header.Get("Allow"))
	}
}

func TestBodiesAreBounded(t *testing.T) {
	r := newRig(t)
	big := `{"name":"a","description":"` + strings.Repeat("x", api.MaxBody) + `"}`
	wantProblem(t, r.request("POST", "workspaces", big), 413, model.CodeMalformed, "1 MiB")
	wantProblem(t, r.request("POST", "workspaces", `{}`, "Content-Type", "text/plain"), 415, model.CodeMalformed)
	fits := `{"description":"` + strings.Repeat("x", api.MaxBody-18) + `"}`
	if len(fits) != api.MaxBody {
		t.Fatalf("%d bytes", len(fits))
	}
	wantProblem(t, r.request("POST", "workspaces", fits), 422, model.CodeInvalid, "max 4096")
}

func TestNoLeader(t *testing.T) {
	r := newRig(t)
	r.Down = model.Errorf(model.CodeUnavailable, "no leader is known")
	a := r.request("POST", "workspaces", `{}`)
	wantProblem(t, a, 503, model.CodeUnavailable, "no leader")
	if a.Header.Get("Retry-After") != "1" {
		t.Errorf("Retry-After %q", a.Header.Get("Retry-After"))
	}
	r.Down = io.ErrUnexpectedEOF
	wantProblem(t, r.request("POST", "workspaces", `{}`), 500, model.CodeInternal)
}

func TestConsistency(t *testing.T) {
	r := newRig(t)
	for _, how := range []string{"", "default", "stale", "consistent"} {
		a := r.request("GET", "workspaces?consistency="+how, "")
		if age := a.Header.Get("X-Berth-Age-Ms"); a.Status != 200 || (age == "7") != (how == "stale") {
			t.Errorf("%s: %d, age %q", how, a.Status, age)
		}
	}
	if r.Verified != 1 {
		t.Errorf("leadership was verified %d times, want once", r.Verified)
	}
	wantProblem(t, r.request("GET", "workspaces?consistency=maybe", ""), 422, model.CodeInvalid, "query.consistency")
}

// Another server has acknowledged a workspace that this server doesn't know yet.
func TestWriteToServerBehind(t *testing.T) {
	r := newRig(t)
	for _, c := range []struct{ write, method, path, body string }{
		{`{"slug":"late"}`, "PATCH", "workspaces/late", `{"description":"known"}`},
		{`{"slug":"later"}`, "POST", "instances", `{"name":"one","workspace":"later","template":{"name":"demo"}}`},
	} {
		old := r.View()
		decode[model.Workspace](t, r.request("POST", "workspaces", c.write), 201)
		r.Behind = &old
		if a := r.request(c.method, c.path, c.body); a.Status >= 300 {
			t.Errorf("%s %s: %d %s", c.method, c.path, a.Status, a.Body)
		}
	}
	r.Verified = 0
	wantProblem(t, r.request("PATCH", "workspaces/nowhere", `{}`), 404, model.CodeNotFound)
	if r.Verified != 1 {
		t.Errorf("leadership was verified %d times, want once", r.Verified)
	}
}

// TestServer uses a real connection to test the HTTP server's limits and shutdown.
func TestServer(t *testing.T) {
	r := newRig(t)
	s := r.serve(t)
	req, _ := http.NewRequest("GET", s.url+"/livez", nil)
	req.Header.Set("X-Long", strings.Repeat("x", 80<<10))
	res, err := http.DefaultClient.Do(req)
	if err != nil {
		t.Fatal(err)
	}
	res.Body.Close()
	if res.StatusCode != http.StatusRequestHeaderFieldsTooLarge {
		t.Errorf("headers of 80 KiB: %s", res.Status)
	}
	if s.server.ReadHeaderTimeout != 10*time.Second || s.server.WriteTimeout != 0 {
		t.Errorf("timeouts %v, %v", s.server.ReadHeaderTimeout, s.server.WriteTimeout)
	}
	// An open stream doesn't block the shutdown.
	stream := s.events(t, "/events/stream?after=now")
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	if err := s.server.Shutdown(ctx); err != nil {
		t.Fatalf("shutdown with an open stream: %v", err)
	}
	for range stream {
		t.Error("an event came, though nothing happened")
	}
}

func FuzzBodies(f *testing.F) {
	for _, seed := range []string{
		`{}`, `{"name":null}`, `{"name":"a","template":{"name":"demo"}}`,
		`{"name":"a","template":{"name":"demo","variables":{"port":"1"}},"resources":{"gpu_count":1}}`,
		`{"settings":{"a":[1,2]},"data_retention":{"unit":"days","value":3}}`, `{"template":"demo"}`, `[`, "\x00", `{"name":"t","image":"demo","kind":"job"}`,
	} {
		f.Add([]byte(seed))
	}
	rig := apitest.FuzzFixture(f, newRig, func(r *rig) *apitest.Cluster { return r.Cluster })
	const id = "01980000-0000-7000-8000-000000000002"
	routes := [][2]string{{"POST", "workspaces"}, {"PATCH", "workspaces/" + id}, {"POST", "templates"}, {"POST", "instances"}}
	f.Fuzz(func(t *testing.T, body []byte) {
		r := rig(t)
		for _, route := range routes {
			a := r.request(route[0], route[1], string(body))
			if a.Status >= 500 {
				t.Errorf("%s %s %q: %d %s", route[0], route[1], body, a.Status, a.Body)
			}
			if a.Status >= 300 {
				wantProblem(t, a, a.Status, decode[api.Problem](t, a, a.Status).Code)
			}
		}
	})
}

// Texts that no container or replica could use are refused.
func TestHostileTexts(t *testing.T) {
	tier.Invariant(t)
	r := newRig(t)
	template := func(field string) string { return `{"name":"bad","image":"demo",` + field + `}` }
	for body, field := range map[string]string{
		template(`"command":[` + strings.Repeat(`"",`, 140_000) + `""]`):           "command",
		template(`"command":["a\u0000"]`):                                          "command",
		template(`"env":[{"name":"A","value":"a\u0000"}]`):                         "env.A",
		template(`"description":"a\u0000"`):                                        "description",
		template(`"storage_policy":"nonsense"`):                                    "storage_policy",
		template(`"variables":[` + strings.Repeat(`{"name":"a"},`, 200) + `{}]`):   "variables",
		template(`"resources":{"gpu_type":"a\u0000"}`):                             "resources.gpu_type",
		strings.Replace(template(`"kind":"job"`), `:"demo"`, `:"demo\u0000"`, 1):   "image",
		strings.Replace(template(`"kind":"job"`), `:"bad"`, `:"ba\u0000d"`, 1):     "name",
		template(`"ports":[` + strings.Repeat(`{"name":"a"},`, 100) + `{}]`):       "ports",
		template(`"volume_path":"/a\u0000"`):                                       "volume_path",
		template(`"variables":[{"name":"a","type":"string","default":"a\u0000"}]`): "template.variables.a",
	} {
		if p := wantProblem(t, r.request("POST", "templates", body), 422, model.CodeInvalid); p.Fields[field] == "" {
			t.Errorf("%.80s: %v, want it to be about %s", body, p.Fields, field)
		}
	}
	for body, field := range map[string]string{
		`{"name":"a","template":{"name":"demo"},"storage_policy":"nonsense"}`:                              "storage_policy",
		`{"name":"a","template":{"name":"demo"},"project":"none"}`:                                         "project",
		`{"name":"a","template":{"name":"demo"},"description":"a\u0000"}`:                                  "description",
		`{"name":"a","template":{"name":"secretive","variables":{"password":"hunter2\u0000"}}}`:            "template.variables.password",
		`{"name":"a","template":{"name":"demo"},"resources":{"gpu_type":"a\u0000"}}`:                       "resources.gpu_type",
		`{"name":"a","template":{"name":"demo","variables":{"port":"` + strings.Repeat("1", 5000) + `"}}}`: "template.variables.port",
	} {
		if p := wantProblem(t, r.request("POST", "instances", body), 422, model.CodeInvalid); p.Fields[field] == "" || strings.Contains(p.Detail, "hunter2") {
			t.Errorf("%.80s: %v %s, want it to be about %s", body, p.Fields, p.Detail, field)
		}
	}
	if p := wantProblem(t, r.request("POST", "workspaces", `{"name":"a\nb"}`), 422, model.CodeInvalid); p.Fields["name"] == "" {
		t.Errorf("a workspace of two lines: %v", p.Fields)
	}
	if inst := r.instance("after"); inst.ID == "" {
		t.Error("nothing works any more")
	}
}

func TestRequestBoundaries(t *testing.T) {
	r := newRig(t)
	for length, isOwn := range map[int]bool{128: true, 129: false} {
		id := strings.Repeat("x", length)
		if got := r.request("GET", "status", "", "X-Request-Id", id).Header.Get("X-Request-Id"); (got == id) != isOwn {
			t.Errorf("a request id of %d characters became %q", length, got)
		}
	}
	for _, c := range []struct {
		method, path string
		header       []string
		status       int
	}{
		{"POST", "workspaces", []string{"Idempotency-Key", strings.Repeat("x", 255)}, 201},
		{"POST", "workspaces", []string{"Idempotency-Key", strings.Repeat("x", 256)}, 422},
		{"GET", "nodes/host1/wait?timeout=10m", nil, 200}, // no run is there, so the response comes at once
		{"GET", "nodes/host1/wait?timeout=10m0.000000001s", nil, 422},
		{"GET", "nodes/host1/wait?timeout=0s", nil, 200},
		{"GET", "nodes/host1/wait?timeout=-1ns", nil, 422},
		{"GET", "instances/one/wait?phase=stopped&timeout=10m", nil, 200},
		{"GET", "instances/one/wait?phase=stopped&timeout=10m0.000000001s", nil, 422},
		{"GET", "instances/one/wait?phase=stopped&timeout=0s", nil, 200},
		{"GET", "instances/one/wait?phase=stopped&timeout=-1ns", nil, 422},
		{"GET", "usage?since=2026-01-02&until=2026-01-02", nil, 200},
		{"GET", "usage?since=2026-01-02&until=2026-01-01", nil, 422},
	} {
		if strings.HasPrefix(c.path, "instances/one") && r.View().InstanceByName(r.View().DefaultWorkspace().ID, "one") == nil {
			r.request("POST", "instances", `{"name":"one","template":{"name":"demo"},"start":false}`)
		}
		body := ""
		if c.method == "POST" {
			body = `{}`
		}
		if a := r.request(c.method, c.path, body, c.header...); a.Status != c.status {
			t.Errorf("%s %s: %d %s, want %d", c.method, c.path, a.Status, a.Body, c.status)
		}
	}
}

func TestRequestIDIsPrintable(t *testing.T) {
	for id, isOwn := range map[string]bool{"!~": true, " a": false, "a\x7f": false} {
		if got := requestID(&http.Request{Header: http.Header{"X-Request-Id": {id}}}); (got == id) != isOwn {
			t.Errorf("the request id %q became %q", id, got)
		}
	}
}
