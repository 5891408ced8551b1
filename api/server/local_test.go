package server

import (
	"context"
	"io"
	"net/http"
	"net/http/httptest"
	"testing"

	"berth/api"
	"berth/api/access"
	"berth/model"
)

func TestWhoSeesLocalRuns(t *testing.T) {
	r := newRig(t)
	withLocal := func(c *api.Config) {
		c.LocalView = func(context.Context) model.LocalView { return model.LocalView{} }
		c.LocalLogs = func(context.Context, string, model.LogSpec, io.Writer) error { return nil }
	}
	server, worker := newAPI(t, r.Cluster, withLocal), newAPI(t, r.Cluster, func(c *api.Config) {
		withLocal(c)
		c.Cluster, c.WorkerStatus, c.ServerTransport = nil, func() model.Overview { return model.Overview{} }, func() http.RoundTripper { return nil }
	})
	key := r.key(`{"kind":"admin"}`).Secret
	for name, c := range map[string]struct {
		node                  *API
		socketUser, key, host string
		want                  int
	}{
		"root on a worker":           {worker, "root", "", "localhost", http.StatusOK},
		"group berth on a worker":    {worker, "anna", "", "localhost", http.StatusForbidden},
		"anonymous on a worker":      {worker, "", "", "localhost", http.StatusUnauthorized},
		"key on a worker":            {worker, "root", key, "localhost", http.StatusServiceUnavailable},
		"DNS rebinding via a tunnel": {worker, "root", "", "evil.example", http.StatusForbidden},
		"group berth on a server":    {server, "anna", "", "localhost", http.StatusOK},
		"anonymous on a server":      {server, "", "", "localhost", http.StatusUnauthorized},
		"key on a server":            {server, "", key, "localhost", http.StatusForbidden},
	} {
		ctx := t.Context()
		if c.socketUser != "" {
			ctx = access.WithPrincipal(ctx, access.Principal{User: c.socketUser, Role: model.RoleClusterAdmin})
		}
		for _, path := range []string{"/local/runs", "/local/runs/r1/logs"} {
			w, q := httptest.NewRecorder(), httptest.NewRequestWithContext(ctx, http.MethodGet, "http://"+c.host+path, http.NoBody)
			q.Header.Set("X-Api-Key", c.key)
			if c.node.Handler().ServeHTTP(w, q); w.Code != c.want {
				t.Errorf("%s, %s: status %d, want %d: %s", name, path, w.Code, c.want, w.Body)
			}
		}
	}
}
