package integration

import (
	"context"
	"crypto/tls"
	"encoding/json"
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

// browser sends requests like a browser that shows berth's page.
type browser struct {
	*rig
	cookie string
	url    string // default: http://127.0.0.1:7180
	header []string
}

func (b *browser) send(method, path, body string, header ...string) testResponse {
	b.T.Helper()
	url := b.url
	if url == "" {
		url = "http://127.0.0.1:7180"
	}
	req := httptest.NewRequestWithContext(b.T.Context(), method, url+path, strings.NewReader(body))
	req.RemoteAddr = "127.0.0.1:50000"
	req.Header.Set("Sec-Fetch-Site", "same-origin")
	for _, pairs := range [][]string{b.header, header} {
		for i := 0; i < len(pairs); i += 2 {
			req.Header.Set(pairs[i], pairs[i+1])
		}
	}
	if b.cookie != "" {
		req.Header.Set("Cookie", b.cookie)
	}
	w := httptest.NewRecorder()
	b.api.Handler().ServeHTTP(w, req)
	return apitest.Recorded(w)
}

// signIn returns the response, and keeps the cookie.
func (b *browser) signIn(body string) testResponse {
	b.T.Helper()
	a := b.send("POST", "/ui/session", body)
	if a.Status == http.StatusOK {
		b.cookie, _, _ = strings.Cut(a.Header.Get("Set-Cookie"), ";")
	}
	return a
}

func (b *browser) signInWithKey(key string) access.SessionInfo {
	b.T.Helper()
	return decode[access.SessionInfo](b.T, b.signIn(`{"key":"`+key+`"}`), 200)
}

func (b *browser) code() model.LoginCode {
	b.T.Helper()
	return decode[model.LoginCode](b.T, b.request("POST", "login-codes", ""), 201)
}

func TestSession(t *testing.T) {
	tier.Invariant(t)
	r := newRig(t)
	b := &browser{rig: r}
	if info := decode[access.SessionInfo](t, b.send("GET", "/ui/session", ""), 200); info != (access.SessionInfo{}) {
		t.Errorf("nobody is signed in: %+v", info)
	}
	wantProblem(t, b.send("GET", api.BasePath+"/workspaces", ""), 401, model.CodeUnauthorized)
	key := r.key(`{"kind":"user","user":"ann"}`)
	info := b.signInWithKey(key.Secret)
	if info.User != "ann" || info.Role != model.RoleMember || info.ExpiresAt == nil {
		t.Errorf("signed in: %+v", info)
	}
	if strings.Contains(b.cookie, key.Secret) {
		t.Error("the cookie shows the API key")
	}
	decode[webApp[model.Workspace]](t, b.send("GET", api.BasePath+"/workspaces", ""), 200)
	if info := decode[access.SessionInfo](t, b.send("GET", "/ui/session", ""), 200); info.User != "ann" || info.Problem != "" {
		t.Errorf("the session: %+v", info)
	}
	// An explicit credential counts more.
	other := r.key(`{"kind":"user","user":"bob"}`)
	if info := decode[access.SessionInfo](t, b.send("GET", "/ui/session", "", "Authorization", "Bearer "+other.Secret), 200); info.User != "bob" {
		t.Errorf("with the key of bob: %+v", info)
	}
	r.request("DELETE", "keys/"+key.ID, "")
	wantProblem(t, b.send("GET", api.BasePath+"/workspaces", ""), 401, model.CodeUnauthorized, "revoked")
	if info := decode[access.SessionInfo](t, b.send("GET", "/ui/session", ""), 200); info.User != "" || !strings.Contains(info.Problem, "revoked") {
		t.Errorf("after the key was revoked: %+v", info)
	}
	a := b.send("DELETE", "/ui/session", "")
	if set := a.Header.Get("Set-Cookie"); a.Status != 204 || !strings.HasPrefix(set, "berth_session=;") || !strings.Contains(set, "Max-Age=0") {
		t.Errorf("signed out: %d %q", a.Status, set)
	}
}

// A session ends after 12 hours, or with its API key.
func TestSessionExpires(t *testing.T) {
	r := newRig(t)
	now := r.At
	r.now = func() time.Time { return now }
	for _, test := range []struct {
		key  string
		life time.Duration
	}{{`{"kind":"user"}`, 12 * time.Hour}, {`{"kind":"user","ttl_seconds":3600}`, time.Hour}} {
		b := &browser{rig: r}
		key := r.key(test.key)
		now = r.At
		end := *b.signInWithKey(key.Secret).ExpiresAt
		if end != now.Add(test.life) {
			t.Errorf("%s: the session ends %s, want after %s", test.key, end, test.life)
		}
		now = end.Add(-1)
		decode[webApp[model.Workspace]](t, b.send("GET", api.BasePath+"/workspaces", ""), 200)
		now = end
		wantProblem(t, b.send("GET", api.BasePath+"/workspaces", ""), 401, model.CodeUnauthorized, "expired")
	}
}

// Browsers add the session cookie to requests of other web pages too. berth gives these requests no rights.
func TestOtherOriginsCantUseTheSession(t *testing.T) {
	tier.Invariant(t)
	r := newRig(t)
	b := &browser{rig: r}
	b.signInWithKey(r.key(`{"kind":"admin"}`).Secret)
	for name, test := range map[string]struct {
		method string
		header []string
		ok     bool
	}{
		"own page":                      {"GET", []string{"Sec-Fetch-Site", "same-origin"}, true},
		"typed address":                 {"GET", []string{"Sec-Fetch-Site", "none"}, true},
		"typed address can't write":     {"POST", []string{"Sec-Fetch-Site", "none"}, false},
		"page of an instance":           {"GET", []string{"Sec-Fetch-Site", "same-site"}, false},
		"writing page of an instance":   {"POST", []string{"Sec-Fetch-Site", "same-site"}, false},
		"another site":                  {"GET", []string{"Sec-Fetch-Site", "cross-site"}, false},
		"websocket of the own page":     {"GET", []string{"Sec-Fetch-Site", "", "Origin", "http://127.0.0.1:7180"}, true},
		"websocket of another port":     {"GET", []string{"Sec-Fetch-Site", "", "Origin", "http://127.0.0.1:8888"}, false},
		"websocket of an instance":      {"GET", []string{"Sec-Fetch-Site", "", "Origin", "http://nb.localhost:7180"}, false},
		"websocket of a sandboxed page": {"GET", []string{"Sec-Fetch-Site", "", "Origin", "null"}, false},
		"no browser":                    {"GET", []string{"Sec-Fetch-Site", ""}, false},
	} {
		a := b.send(test.method, api.BasePath+"/workspaces", `{"slug":"`+strings.ReplaceAll(name, " ", "-")+`"}`, test.header...)
		if ok := a.Status < 300; ok != test.ok {
			t.Errorf("%s: %d %s", name, a.Status, a.Body)
		}
	}
	// DNS rebinding: the name of another site points to 127.0.0.1.
	b.url = "http://evil.example:7180"
	wantProblem(t, b.send("GET", api.BasePath+"/workspaces", ""), 403, model.CodeDenied, "cross-origin")
	wantProblem(t, b.signIn(`{"code":"x"}`), 403, model.CodeDenied, "cross-origin")
	b.url = ""
	wantProblem(t, b.send("POST", "/ui/session", `{"code":"x"}`, "Sec-Fetch-Site", "same-site"), 403, model.CodeDenied)
	wantProblem(t, b.send("DELETE", "/ui/session", "", "Sec-Fetch-Site", "same-site"), 403, model.CodeDenied)
}

// A browser can reach the control socket through ssh -L. The connection then has the rights of root, also
// for requests that other pages cause.
func TestOtherOriginsCantUseTheControlSocket(t *testing.T) {
	tier.Invariant(t)
	r := newRig(t)
	wantProblem(t, r.request("POST", "workspaces", `{"slug":"x"}`, "Sec-Fetch-Site", "cross-site"), 403, model.CodeDenied)
	wantProblem(t, r.request("POST", "workspaces", `{"slug":"x"}`, "Origin", "https://evil.example"), 403, model.CodeDenied)
	if info := decode[access.SessionInfo](t, r.request("GET", "/ui/session", "", "Sec-Fetch-Site", "same-origin"), 200); info.User != admin {
		t.Errorf("the page over the control socket: %+v", info)
	}
	for _, own := range []string{"http://127.0.0.1:7180", "http://localhost:7180", "http://[::1]:7180", "http://berth"} {
		decode[webApp[model.Workspace]](t, r.request("GET", own+api.BasePath+"/workspaces", ""), 200)
	}
	// DNS rebinding: the name of another site points to 127.0.0.1. Browsers send no Sec-Fetch-Site to such an address.
	evil := "http://evil.example:7180"
	wantProblem(t, r.request("GET", evil+api.BasePath+"/workspaces", ""), 403, model.CodeDenied, "127.0.0.1")
	wantProblem(t, r.request("POST", evil+api.BasePath+"/keys", `{"kind":"admin"}`, "Origin", evil), 403, model.CodeDenied, "127.0.0.1")
}

// A cookie without TLS can be read by programs on other ports of the host, so it opens nothing on the TLS port.
func TestCookiesOfTheTLSPort(t *testing.T) {
	r := newRig(t)
	key := r.key(`{"kind":"admin"}`)
	plain, secure := &browser{rig: r}, &browser{rig: r, url: "https://gpu.lab"}
	plain.signInWithKey(key.Secret)
	a := secure.signIn(`{"key":"` + key.Secret + `"}`)
	for _, part := range []string{"__Host-berth_session=", "; Secure", "; HttpOnly", "; SameSite=Strict", "; Path=/"} {
		if set := a.Header.Get("Set-Cookie"); !strings.Contains(set, part) || strings.Contains(set, "Domain") {
			t.Errorf("the cookie %q lacks %q", set, part)
		}
	}
	decode[webApp[model.Workspace]](t, secure.send("GET", api.BasePath+"/workspaces", ""), 200)
	secure.cookie = "__Host-" + plain.cookie
	wantProblem(t, secure.send("GET", api.BasePath+"/workspaces", ""), 401, model.CodeUnauthorized, "Sign in again")
}

func TestLoginCode(t *testing.T) {
	tier.Invariant(t)
	r := newRig(t)
	now := r.At
	r.now = func() time.Time { return now }
	r.restart()
	b := &browser{rig: r}
	c := b.code()
	if info := decode[access.SessionInfo](t, b.signIn(`{"code":"`+c.Code+`"}`), 200); info.User != admin || info.Role != model.RoleClusterAdmin {
		t.Errorf("signed in: %+v", info)
	}
	decode[webApp[model.Workspace]](t, b.send("GET", api.BasePath+"/workspaces", ""), 200)
	wantProblem(t, b.signIn(`{"code":"`+c.Code+`"}`), 401, model.CodeUnauthorized, "already used")

	// A link of another site can't replace the session by that of an attacker.
	ann := &browser{rig: r}
	ann.signInWithKey(r.key(`{"kind":"user","user":"ann"}`).Secret)
	wantProblem(t, ann.signIn(`{"code":"`+b.code().Code+`"}`), 409, model.CodeConflict, "signed in as ann")

	// A code is no cookie, and a cookie is no code.
	_, cookie, _ := strings.Cut(b.cookie, "=")
	wantProblem(t, b.signIn(`{"code":"`+cookie+`"}`), 401, model.CodeUnauthorized, "invalid")
	b.cookie = "berth_session=" + b.code().Code
	wantProblem(t, b.send("GET", api.BasePath+"/workspaces", ""), 401, model.CodeUnauthorized, "Sign in again")

	late := b.code()
	now = late.ExpiresAt
	wantProblem(t, b.signIn(`{"code":"`+late.Code+`"}`), 401, model.CodeUnauthorized, "expired")
	early := b.code()
	now = now.Add(time.Second)
	r.restart()
	wantProblem(t, b.signIn(`{"code":"`+early.Code+`"}`), 401, model.CodeUnauthorized, "restarted")
	for _, bad := range []string{``, `{}`, `{"key":"a","code":"b"}`, `{"token":"a"}`} {
		wantProblem(t, b.signIn(bad), 400, model.CodeMalformed, "body")
	}
	wantProblem(t, b.signIn(`{"code":"`+strings.Repeat("a", access.MaxSignInBody)+`"}`), 413, model.CodeMalformed, "max 16 KiB")
}

// A code has the rights of the API key that has created it, with all limits of the key.
func TestLimitedKeysInABrowser(t *testing.T) {
	r := newRig(t)
	b := &browser{rig: r}
	key := r.key(`{"kind":"workspace","user":"ann","read_only":true}`)
	info := b.signInWithKey(key.Secret)
	if info.Workspace != key.Workspace || !info.ReadOnly {
		t.Errorf("signed in: %+v", info)
	}
	wantProblem(t, b.send("POST", api.BasePath+"/instances", `{"name":"nb"}`), 403, model.CodeDenied, "read-only")
	wantProblem(t, b.signIn(`{"key":"`+r.key(`{"kind":"admin","allowed_ips":["10.0.0.1"]}`).Secret+`"}`), 403, model.CodeDenied, "isn't allowed from")
	metrics := r.key(`{"kind":"metrics"}`).Secret
	wantProblem(t, b.signIn(`{"key":"`+metrics+`"}`), 403, model.CodeDenied, "/metrics")
	wantProblem(t, apitest.Request(t.Context(), r.api.Handler(), "POST", api.BasePath+"/login-codes",
		"", "Authorization", "Bearer "+metrics), 403, model.CodeDenied, "/metrics")

	answer := apitest.Request(t.Context(), r.api.Handler(), "POST", api.BasePath+"/login-codes", "",
		"Authorization", "Bearer "+r.key(`{"kind":"user","user":"ann"}`).Secret)
	code := decode[model.LoginCode](t, answer, 201)
	if info := decode[access.SessionInfo](t, b.signIn(`{"code":"`+code.Code+`"}`), 200); info.User != "ann" {
		t.Errorf("signed in by a code: %+v", info)
	}
}

// The session never opens /metrics, and the requests of a session have a rate limit.
func TestLimitsOfSessions(t *testing.T) {
	r := newRig(t)
	b := &browser{rig: r, url: "https://gpu.lab"}
	b.signInWithKey(r.key(`{"kind":"admin"}`).Secret)
	req := httptest.NewRequestWithContext(context.Background(), "GET", "https://gpu.lab/metrics", nil)
	req.TLS = &tls.ConnectionState{}
	req.Header.Set("Cookie", b.cookie)
	req.Header.Set("Sec-Fetch-Site", "same-origin")
	w := httptest.NewRecorder()
	r.api.RemoteHandler().ServeHTTP(w, req)
	if w.Code != http.StatusUnauthorized {
		t.Errorf("/metrics with a cookie: %d", w.Code)
	}
	r.now = func() time.Time { return r.At }
	r.restart(func(c *api.Config) { c.RequestsPerSecond = 1 })
	status := 0
	for range 20 {
		status = b.send("GET", api.BasePath+"/workspaces", "").Status
	}
	if status != http.StatusTooManyRequests {
		t.Errorf("the last of 20 requests: %d", status)
	}
	for range 20 {
		status = (&browser{rig: r}).signIn(`{"code":"wrong"}`).Status
	}
	if status != http.StatusTooManyRequests {
		t.Errorf("the last of 20 wrong codes: %d", status)
	}
}

func TestUIHeaders(t *testing.T) {
	r := newRig(t)
	mux := http.NewServeMux()
	ui := http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { _ = json.NewEncoder(w).Encode("page") })
	worker := access.New(access.Config{UI: ui}, access.API{Now: time.Now})
	worker.Register(mux)
	for path, want := range map[string]int{"/": http.StatusFound, "/ui/": 200, "/ui/x.js": 200, "/other": 404} {
		a := apitest.Request(t.Context(), mux, "GET", path, "")
		if a.Status != want {
			t.Errorf("%s: %d, want %d", path, a.Status, want)
		}
		if policy := a.Header.Get("Content-Security-Policy"); want == 200 && !strings.Contains(policy, "default-src 'none'") {
			t.Errorf("%s has the policy %q", path, policy)
		}
	}
	if a := r.request("GET", "/ui/", ""); a.Status != 404 {
		t.Errorf("without a page: %d", a.Status)
	}
	if a := r.request("GET", "/ui/session", ""); a.Header.Get("Cache-Control") != "no-store" || a.Header.Get("Content-Security-Policy") == "" {
		t.Errorf("headers of the session: %v", a.Header)
	}
}

// TestStreamsEndWithTheSession checks that a stream in a browser doesn't last longer than the browser's session. The
// session is the only limit for a user whom the identity provider has blocked.
func TestStreamsEndWithTheSession(t *testing.T) {
	tier.Invariant(t)
	r := newRig(t)
	b := &browser{rig: r}
	info := decode[access.SessionInfo](t, b.signIn(`{"code":"`+b.code().Code+`"}`), 200)
	r.now = func() time.Time { return info.ExpiresAt.Add(-time.Millisecond) }
	if a := b.send("GET", api.BasePath+"/events/stream?after=now", ""); a.Status != 200 { // returns when the stream ends
		t.Errorf("the stream: %d %s", a.Status, a.Body)
	}
}

// Only a code of another user is refused while a browser has a session: a key isn't part of a link.
func TestSignInAgain(t *testing.T) {
	b := &browser{rig: newRig(t)}
	for range 2 {
		decode[access.SessionInfo](t, b.signIn(`{"code":"`+b.code().Code+`"}`), 200)
	}
	if info := b.signInWithKey(b.key(`{"kind":"user","user":"ann"}`).Secret); info.User != "ann" {
		t.Errorf("signed in: %+v", info)
	}
}
