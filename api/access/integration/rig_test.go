// Package integration tests package access through the whole API. As tests of access itself, they would make Go
// compile every API package a second time.
package integration

import (
	"log/slog"
	"net/http"
	"strings"
	"testing"
	"time"

	"go.uber.org/goleak"

	"berth/api"
	"berth/api/access"
	"berth/api/apitest"
	"berth/api/server"
	"berth/model"
	"berth/state"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

const admin = apitest.Admin

type testCluster struct{ *apitest.Cluster }

func (testCluster) Status() api.ClusterStatus { return api.ClusterStatus{} }

// rig serves the API on a cluster of apitest.
type rig struct {
	*apitest.Cluster
	api *server.API
	now func() time.Time // the clock of the server
}

func newRig(t testing.TB) *rig {
	r := &rig{Cluster: apitest.NewCluster(t), now: time.Now}
	r.restart()
	return r
}

// restart replaces the server by a new one with the same cluster.
func (r *rig) restart(changes ...func(*api.Config)) {
	r.T.Helper()
	c := api.Config{
		Cluster: testCluster{r.Cluster}, Version: "1.2.3", NodeID: apitest.NodeID, Log: slog.New(slog.DiscardHandler),
		Explain: apitest.Explain, DryRun: apitest.DryRun, Metrics: http.NotFoundHandler(), Now: func() time.Time { return r.now() },
	}
	for _, change := range changes {
		change(&c)
	}
	var err error
	if r.api, err = server.New(c); err != nil {
		r.T.Fatal(err)
	}
}

type testResponse = apitest.Response

// request sends a request as a cluster admin. header holds pairs of name and value.
func (r *rig) request(method, path, body string, header ...string) testResponse {
	r.T.Helper()
	ctx := access.WithPrincipal(r.T.Context(), access.Principal{User: admin, Role: model.RoleClusterAdmin})
	if !strings.HasPrefix(path, "/") && !strings.HasPrefix(path, "http://") {
		path = api.BasePath + "/" + path
	}
	return apitest.Request(ctx, r.api.Handler(), method, path, body, header...)
}

func (r *rig) key(body string) model.IssuedKey {
	r.T.Helper()
	return decode[model.IssuedKey](r.T, r.request("POST", "keys", body), 201)
}

// workspaceOf creates a workspace with an owner.
func (r *rig) workspaceOf(user, slug string) string {
	r.T.Helper()
	return r.As(model.RoleClusterAdmin, user, &state.CreateWorkspace{ID: "workspace-" + slug, Slug: slug}).Object
}

type webApp[T any] struct {
	Items      []T    `json:"items"`
	NextCursor string `json:"next_cursor"`
}

func decode[T any](t testing.TB, a testResponse, status int) T {
	t.Helper()
	return apitest.Decode[T](t, a, status)
}

func wantProblem(t testing.TB, a testResponse, status int, code model.Code, parts ...string) {
	t.Helper()
	p := decode[struct {
		api.Problem
		Summary map[string]string `json:"error"` // only at a web app's hostname
	}](t, a, status)
	if p.Code != code {
		t.Errorf("problem %+v, want code %s", p, code)
	}
	for _, part := range parts {
		if !strings.Contains(p.Detail, part) {
			t.Errorf("detail %q lacks %q", p.Detail, part)
		}
	}
}
