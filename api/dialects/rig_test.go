package dialects_test

import (
	"context"
	"io"
	"log/slog"
	"strings"
	"testing"
	"time"

	"go.uber.org/goleak"

	"berth/api"
	"berth/api/access"
	"berth/api/apitest"
	"berth/api/dialects"
	"berth/api/server"
	"berth/model"
	"berth/model/oci"
	"berth/state"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

const (
	boltzBase   = "/compute/v1/admin/workspaces"
	crudBase    = "/api/v1/workspaces"
	problemType = "application/problem+json"
	ndjson      = "application/x-ndjson"
)

var adminPrincipal = access.Principal{User: apitest.Admin, Role: model.RoleClusterAdmin}

func memberPrincipal(name string) access.Principal {
	return access.Principal{User: name, Role: model.RoleMember}
}

type testCluster struct{ *apitest.Cluster }

func (c testCluster) Status() api.ClusterStatus { return api.ClusterStatus{Leader: c.Leader} }

// rig serves all dialects and the native API on a cluster of apitest.
type rig struct {
	*apitest.Cluster
	api *server.API
	now func() time.Time // the clock of the server
}

func newRig(t testing.TB) *rig {
	r := &rig{Cluster: apitest.NewCluster(t), now: time.Now}
	a, err := server.New(api.Config{
		Cluster: testCluster{r.Cluster}, Version: "1.2.3", NodeID: apitest.NodeID, Log: slog.New(slog.DiscardHandler),
		Explain: apitest.Explain, DryRun: apitest.DryRun, Dialects: dialects.All(), Now: func() time.Time { return r.now() },
	})
	if err != nil {
		t.Fatal(err)
	}
	r.api = a
	return r
}

type testResponse = apitest.Response

// request sends a request as a cluster admin. Paths without a leading slash belong to the
// native API. header holds pairs of name and value.
func (r *rig) request(method, path, body string, header ...string) testResponse {
	return r.requestAs(adminPrincipal, method, path, body, header...)
}

func (r *rig) requestAs(p access.Principal, method, path, body string, header ...string) testResponse {
	r.T.Helper()
	if !strings.HasPrefix(path, "/") {
		path = api.BasePath + "/" + path
	}
	a := apitest.Request(access.WithPrincipal(r.T.Context(), p), r.api.Handler(), method, path, body, header...)
	apitest.DocumentOf(r.T, r.api.Handler()).CheckAnswer(r.T, method, path, a)
	return a
}

func decode[T any](t testing.TB, a testResponse, status int) T {
	t.Helper()
	return apitest.Decode[T](t, a, status)
}

// instance creates an instance, which stays pending.
func (r *rig) instance(name string) model.Instance {
	r.T.Helper()
	return decode[model.Instance](r.T, r.request("POST", "instances", `{"name":"`+name+`","template":{"name":"demo"}}`), 201)
}

// running creates an instance whose run is running.
func (r *rig) running(name string) model.Instance {
	r.T.Helper()
	inst := r.instance(name)
	r.Place(inst.Run)
	r.SetPhase(inst.Run, model.PhaseRunning, "running")
	return inst
}

func (r *rig) putTemplate(t model.Template) {
	r.T.Helper()
	r.As(model.RoleClusterAdmin, apitest.Admin, &state.PutTemplate{Template: t})
}

// team creates a workspace with an owner, an admin and a member, whose names are their roles.
func (r *rig) team(slug string) model.Workspace {
	r.T.Helper()
	w := decode[model.Workspace](r.T, r.request("POST", "workspaces", `{"slug":"`+slug+`"}`), 201)
	for _, role := range []string{"owner", "admin", "member"} {
		decode[model.Member](r.T, r.request("POST", "workspaces/"+slug+"/members", `{"user":"`+role+`","role":"`+role+`"}`), 201)
	}
	return w
}

// agentWithLogs is a node's agent that can only write the output of a run.
type agentWithLogs struct {
	model.NodeService
	text string
}

func (a agentWithLogs) Logs(_ context.Context, _ string, _ model.LogSpec, w io.Writer) error {
	_, err := io.WriteString(w, a.text)
	return err
}

func (agentWithLogs) Pulling(string) (oci.PullProgress, bool) { return oci.PullProgress{}, false }
