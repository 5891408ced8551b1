package nodeapi

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"

	"berth/cluster/link"
	"berth/gpu"
	"berth/model"
	"berth/state"
	"berth/test/support/tier"
)

// directTransport lets a handler answer without a network.
type directTransport struct{ http.Handler }

func (d directTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	out := httptest.NewRecorder()
	d.ServeHTTP(out, r)
	return out.Result(), nil
}

// whileCurrent returns a context that has ended if the cluster has no leader.
func (c *fakeCluster) whileCurrent(ctx context.Context) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancel(ctx)
	if c.leaderless {
		cancel()
	}
	return ctx, cancel
}

// client returns a Client for testNode.
func (c *fakeCluster) client(servers []ServerAddress, onClusterInfo func(ClusterInfo)) *Client {
	mux := http.NewServeMux()
	Handler{
		ClusterInfo:  func(string) ClusterInfo { return ClusterInfo{Servers: servers} },
		WhileCurrent: c.whileCurrent,
		Reports:      &RequestLimiter{},
	}.Register(mux, c.server(testNode))
	return NewClient(func(ctx context.Context, path string, in, out any) error {
		return link.Call(ctx, &http.Client{Transport: directTransport{mux}}, path, in, out)
	}, onClusterInfo)
}

// A Client gets what a Server answers, secrets included.
func TestClient(t *testing.T) {
	c := newCluster(t, 1)
	sealed, err := c.Seal(model.NewSecret("s3cret"))
	if err != nil {
		t.Fatal(err)
	}
	c.propose(&state.SetRegistry{Host: "ghcr.io", Username: "bot", Password: sealed}, admin)
	inst := createInstance("inst-0", map[string]model.SealedSecret{"token": sealed})
	inst.Spec.Image = "ghcr.io/lab/demo:1"
	c.start(testNode, inst, admin)

	servers := []ServerAddress{{"node-1", "host-1:7181"}}
	var learned []ServerAddress
	client := c.client(servers, func(m ClusterInfo) { learned = m.Servers })

	view, err := client.Assignments(t.Context(), gpu.Epoch{})
	if err != nil || len(view.Upsert) != 1 {
		t.Fatalf("assignments: %+v, %v", view, err)
	}
	if a := view.Upsert[0]; a.Secrets["token"].Reveal() != "s3cret" || a.Login == nil || a.Login.Password.Reveal() != "s3cret" {
		t.Errorf("the secrets of the run are missing: %+v", a)
	}
	stamp := model.BootTimestamp{BootID: "boot-1", BoottimeMS: 3}
	if answer, err := client.GoAhead(t.Context(), "run-inst-0", stamp); err != nil || !answer.Start {
		t.Errorf("go-ahead: %+v, %v", answer, err)
	}
	if err := client.Report(t.Context(), model.Report{Node: testNode, Stamp: stamp}); err != nil {
		t.Errorf("report: %v", err)
	}
	if err := client.Heartbeat(t.Context(), model.Heartbeat{Node: testNode}); err != nil || !slices.Equal(learned, servers) || len(c.heartbeats) != 1 {
		t.Errorf("heartbeat: learned %v, %v", learned, err)
	}
}

// The report of a node doesn't wait for a server that has lost the leader: the node sends the report to the
// next server.
func TestReportWithoutLeader(t *testing.T) {
	c := newCluster(t, 1)
	c.leaderless = true
	report := model.Report{Node: testNode, Stamp: model.BootTimestamp{BootID: "boot-1", BoottimeMS: 3}}
	if err := c.client(nil, nil).Report(t.Context(), report); model.CodeOf(err) != model.CodeUnavailable {
		t.Errorf("the report ended with %v", err)
	}
}

// TestLargeSecrets checks that a user can't start so many runs with large secrets that their node can't read
// its assignments any more.
func TestLargeSecrets(t *testing.T) {
	tier.Invariant(t)
	const large, fitting = 26, 18
	c := newCluster(t, 1)
	c.start(testNode, createInstance("small-0", nil), admin)
	var refs []model.SecretRef
	for i := range model.MaxSecretsPerSpec {
		name := fmt.Sprintf("SECRET_%d", i)
		sealed, err := c.Seal(model.NewSecret(strings.Repeat("<", model.MaxSecretSize))) // six bytes each in JSON
		if err != nil {
			t.Fatal(err)
		}
		c.propose(&state.SetSecret{Workspace: "ws-default", Name: name, Value: sealed}, admin)
		refs = append(refs, model.SecretRef{Name: name})
	}
	for i := range large {
		inst := createInstance(fmt.Sprintf("inst-%d", i), nil)
		inst.Spec.Secrets, inst.Resources.GPUCount = refs, 0
		for range 7 {
			inst.Spec.Command = append(inst.Spec.Command, strings.Repeat("<", model.MaxArgumentSize))
		}
		c.start(testNode, inst, admin)
	}
	client := c.client(nil, nil)
	view, err := client.Assignments(t.Context(), gpu.Epoch{})
	if err != nil || len(view.Upsert) != fitting+1 || len(view.Upsert[0].Secrets) != len(refs) {
		t.Fatalf("%d assignments, %v", len(view.Upsert), err)
	}
	if failed, small := c.View().Run("run-inst-10"), c.View().Run("run-small-0"); failed.Reason != "assignment_too_large" || small.Phase != model.PhaseAssigned {
		t.Errorf("a large run is %s (%s), and the small run is %s", failed.Phase, failed.Reason, small.Phase)
	}
	running := view.Upsert[0].Run
	c.report(running, model.PhaseRunning)
	view, err = client.Assignments(t.Context(), view.At)
	if i := slices.IndexFunc(view.Upsert, func(a model.Assignment) bool { return a.Run == running }); err != nil || i < 0 || view.Upsert[i].Spec.Command != nil {
		t.Errorf("a running run has its command again: %v", err)
	}
}
