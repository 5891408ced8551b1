package server

import (
	"context"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"berth/api"
	"berth/api/apitest"
	"berth/model"
	"berth/state"
	"berth/test/support/tier"
)

// requestWithoutPrincipal sends a request on a connection without an identity.
func (r *rig) requestWithoutPrincipal(method, path, body string, header ...string) testResponse {
	r.T.Helper()
	req := httptest.NewRequestWithContext(r.T.Context(), method, path, strings.NewReader(body))
	req.Header.Set("Content-Type", "application/json")
	for i := 0; i < len(header); i += 2 {
		req.Header.Set(header[i], header[i+1])
	}
	w := httptest.NewRecorder()
	r.api.Handler().ServeHTTP(w, req)
	return apitest.Recorded(w)
}

func (r *rig) key(body string) model.IssuedKey {
	r.T.Helper()
	return decode[model.IssuedKey](r.T, r.request("POST", "keys", body), 201)
}

func TestAPIKeys(t *testing.T) {
	r := newRig(t)
	ask := func(key string) testResponse {
		return r.requestWithoutPrincipal("GET", api.BasePath+"/workspaces", "", "Authorization", "Bearer "+key)
	}
	root := r.key(`{"kind":"admin","name":"ci"}`)
	if root.User != admin || !strings.HasPrefix(root.Secret, "berth_"+root.ID+"_") || len(root.Secret) < 80 {
		t.Errorf("made %+v", root)
	}
	decode[api.Page[model.Workspace]](t, ask(root.Secret), 200)
	decode[api.Page[model.Workspace]](t, r.requestWithoutPrincipal("GET", api.BasePath+"/workspaces", "", "X-Api-Key", root.Secret), 200)

	wantProblem(t, r.requestWithoutPrincipal("GET", api.BasePath+"/workspaces", ""), 401, model.CodeUnauthorized, "API key")
	wantProblem(t, r.requestWithoutPrincipal("GET", api.BasePath+"/workspaces", "", "Authorization", "Basic "+root.Secret), 401, model.CodeUnauthorized, "berth_")
	for _, bad := range []string{"berth_", "berth_x", "berth_x_y", root.Secret[:len(root.Secret)-1], root.Secret + "0", "eyJhbGciOi"} {
		wantProblem(t, ask(bad), 401, model.CodeUnauthorized, "API key")
	}
	// A credential in the request counts more than the identity of the connection.
	wantProblem(t, r.request("GET", "workspaces", "", "Authorization", "Bearer berth_x_y"), 401, model.CodeUnauthorized, "unknown API key")

	again := decode[model.IssuedKey](t, r.request("POST", "keys/"+root.ID+"/rotate", ""), 200)
	wantProblem(t, ask(root.Secret), 401, model.CodeUnauthorized, "unknown API key")
	decode[api.Page[model.Workspace]](t, ask(again.Secret), 200)
	if a := r.request("DELETE", "keys/"+root.ID, ""); a.Status != http.StatusNoContent {
		t.Errorf("revoke: %d %s", a.Status, a.Body)
	}
	wantProblem(t, ask(again.Secret), 401, model.CodeUnauthorized, "revoked")

	short := r.key(`{"kind":"admin","ttl_seconds":60}`)
	r.now = func() time.Time { return short.ExpiresAt }
	wantProblem(t, ask(short.Secret), 401, model.CodeUnauthorized, "expired")
	if list := string(r.request("GET", "keys", "").Body); strings.Contains(list, "hash") || strings.Contains(list, model.HashKey(again.Secret)) {
		t.Errorf("a list shows hashes: %s", list)
	}
}

// A workspace key gives access to one workspace, and not to other workspaces of its user.
func TestWorkspaceKey(t *testing.T) {
	r := newRig(t)
	mine, other := r.workspaceOf("bob", "mine"), r.workspaceOf("bob", "other")
	k := r.key(`{"workspace":"mine","user":"bob"}`)
	ask := func(method, path, body string) testResponse {
		return r.requestWithoutPrincipal(method, api.BasePath+"/"+path, body, "Authorization", "Bearer "+k.Secret)
	}
	seen := decode[api.Page[model.Workspace]](t, ask("GET", "workspaces", ""), 200)
	if len(seen.Items) != 1 || seen.Items[0].ID != mine {
		t.Errorf("sees %+v", seen.Items)
	}
	wantProblem(t, ask("GET", "workspaces/"+other, ""), 404, model.CodeNotFound)
	wantProblem(t, ask("PATCH", "workspaces/"+other, `{"description":"x"}`), 404, model.CodeNotFound)
	if i := decode[model.Instance](t, ask("POST", "instances", `{"name":"one","template":{"name":"demo"}}`), 201); i.Workspace != mine {
		t.Errorf("made in %s", i.Workspace)
	}
	keys := decode[api.Page[model.Key]](t, ask("GET", "keys", ""), 200)
	if len(keys.Items) != 1 || keys.Items[0].ID != k.ID {
		t.Errorf("sees keys %+v", keys.Items)
	}
	wantProblem(t, r.requestWithoutPrincipal("GET", api.BasePath+"/status",
		"", "Authorization", "Bearer "+r.key(`{"kind":"metrics"}`).Secret), 403, model.CodeDenied, "/metrics")
	wantProblem(t, r.request("POST", "keys", `{"kind":"user","workspace":"mine"}`), 422, model.CodeInvalid, "workspace")
}

// TestReadOnlyKey checks that a read-only key changes nothing and opens no terminal, also with requests that
// write no log entry.
func TestReadOnlyKey(t *testing.T) {
	tier.Invariant(t)
	r := newRig(t)
	inst := r.started("one")
	k := r.key(`{"kind":"admin","read_only":true}`)
	ask := func(method, path, body string, header ...string) testResponse {
		return r.requestWithoutPrincipal(method, api.BasePath+"/"+path, body, append(header, "Authorization", "Bearer "+k.Secret)...)
	}
	decode[model.Instance](t, ask("GET", "instances/"+inst.ID, ""), 200)
	for _, route := range []string{"POST instances/" + inst.ID + "/stop", "DELETE keys/" + k.ID,
		"PUT instances/" + inst.ID + "/files?path=/x", "POST instances"} {
		method, path, _ := strings.Cut(route, " ")
		wantProblem(t, ask(method, path, `{}`), 403, model.CodeDenied, "read-only")
	}
	wantProblem(t, ask("GET", "instances/"+inst.ID+"/exec", "", "Upgrade", "websocket"), 403, model.CodeDenied, "read-only")
}

// TestKeyOfClients checks that a key with allowed_ips is refused for clients with other addresses. Only a worker
// can name another address than that of its connection.
func TestKeyOfClients(t *testing.T) {
	tier.Invariant(t)
	r := newRig(t)
	k := r.key(`{"kind":"admin","allowed_ips":["192.0.2.0/24","2001:db8::1"]}`)
	here := r.key(`{"kind":"admin","allowed_ips":["127.0.0.1"]}`)
	ask := func(h http.Handler, key, from string, header ...string) testResponse {
		q := httptest.NewRequestWithContext(t.Context(), http.MethodGet, api.BasePath+"/status", http.NoBody)
		q.RemoteAddr = from
		for i := 0; i < len(header); i += 2 {
			q.Header.Set(header[i], header[i+1])
		}
		q.Header.Set("X-Api-Key", key)
		w := httptest.NewRecorder()
		h.ServeHTTP(w, q)
		return apitest.Recorded(w)
	}
	remote, forwarded := r.api.RemoteHandler(), r.api.ForwardedHandler()
	for name, a := range map[string]testResponse{
		"in the network":         ask(remote, k.Secret, "192.0.2.200:1234"),
		"mapped":                 ask(remote, k.Secret, "[::ffff:192.0.2.200]:1234"),
		"version 6":              ask(remote, k.Secret, "[2001:db8::1]:1234"),
		"the control socket":     ask(r.api.Handler(), here.Secret, "@"),
		"over a worker":          ask(forwarded, k.Secret, "198.51.100.1:1234", "X-Forwarded-For", "192.0.2.1"),
		"the worker's own users": ask(forwarded, k.Secret, "192.0.2.1:1234"),
	} {
		if a.Status != http.StatusOK {
			t.Errorf("%s: %d %s", name, a.Status, a.Body)
		}
	}
	for name, a := range map[string]testResponse{
		"another network":    ask(remote, k.Secret, "192.0.3.1:1234"),
		"a forged header":    ask(remote, k.Secret, "198.51.100.1:1234", "X-Forwarded-For", "192.0.2.1"),
		"the control socket": ask(r.api.Handler(), k.Secret, "@"),
		"over a worker":      ask(forwarded, k.Secret, "192.0.2.1:1234", "X-Forwarded-For", "198.51.100.1"),
	} {
		if a.Status != http.StatusForbidden || !strings.Contains(string(a.Body), "isn't allowed from") {
			t.Errorf("%s: %d %s", name, a.Status, a.Body)
		}
	}
}

func TestWhenAKeyWasUsed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		k := r.key(`{"kind":"admin"}`)
		r.now = func() time.Time { return k.CreatedAt.Add(time.Hour) }
		ctx, stop := context.WithCancel(t.Context())
		defer stop()
		go func() { _ = r.api.Run(ctx) }() // always returns nil
		use := func() (noted int) {
			before := len(r.Callers)
			r.requestWithoutPrincipal("GET", api.BasePath+"/status", "", "Authorization", "Bearer "+k.Secret)
			time.Sleep(time.Hour)
			synctest.Wait()
			return len(r.Callers) - before
		}
		if n := use(); n != 1 || !r.View().Key(k.ID).LastUsedAt.Equal(k.CreatedAt.Add(time.Hour)) {
			t.Fatalf("%d notes, used at %s", n, r.View().Key(k.ID).LastUsedAt)
		}
		if n := use(); n != 0 {
			t.Errorf("%d notes of a use at the same time", n)
		}
	})
}

// workspaceOf creates a workspace with an owner.
func (r *rig) workspaceOf(user, slug string) string {
	r.T.Helper()
	return r.As(model.RoleClusterAdmin, user, &state.CreateWorkspace{ID: "workspace-" + slug, Slug: slug}).Object
}

// BenchmarkKey measures a small request with an API key.
func BenchmarkKey(b *testing.B) {
	r := newRig(b)
	var last model.IssuedKey
	for range 1000 {
		last = r.key(`{"kind":"user"}`)
	}
	for b.Loop() {
		if a := r.requestWithoutPrincipal("GET", "/livez", "", "X-Api-Key", last.Secret); a.Status != http.StatusOK {
			b.Fatal(a)
		}
	}
}
