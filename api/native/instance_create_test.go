package native_test

import (
	"context"
	"log/slog"
	"net/http"
	"testing"

	"berth/api"
	"berth/api/access"
	"berth/api/apitest"
	"berth/api/native"
	"berth/model"
	"berth/state"
)

// cutOffCluster is a server that can't reach the leader.
type cutOffCluster struct {
	*apitest.Cluster
	err error
}

func (cutOffCluster) Status() api.ClusterStatus { return api.ClusterStatus{} }

func (c *cutOffCluster) Consistent(context.Context) (state.View, error) { return c.View(), c.err }

// A missing object in a field makes the request invalid, but only after the leader has confirmed that the object is missing.
func TestObjectsInFields(t *testing.T) {
	c, mux := &cutOffCluster{Cluster: apitest.NewCluster(t)}, http.NewServeMux()
	s, err := api.NewService(api.Config{Cluster: c, Version: "1", NodeID: apitest.NodeID, Log: slog.Default(), Explain: apitest.Explain, DryRun: apitest.DryRun})
	if err != nil {
		t.Fatal(err)
	}
	s.Serve(mux, api.NewNativeRoutes(native.Register))
	ctx := access.WithPrincipal(t.Context(), access.Principal{User: "root", Role: model.RoleClusterAdmin})
	for cause, want := range map[error]int{nil: 422, context.Canceled: 503, access.ErrShutdown: 503} {
		c.err = cause
		for _, field := range []string{"project", "volume"} {
			body := `{"name": "nb", "template": {"name": "demo"}, "` + field + `": "nowhere"}`
			if got := apitest.Request(ctx, mux, "POST", api.BasePath+"/instances", body); got.Status != want {
				t.Errorf("%s, when the leader answers with %v: %d %s", field, cause, got.Status, got.Body)
			}
		}
	}
	if err := native.AsInvalidField("project", model.Errorf(model.CodeConflict, "several")); model.CodeOf(err) != model.CodeInvalid {
		t.Errorf("an ambiguous name: %v", err)
	}
}

func TestChooseIdleTimeout(t *testing.T) {
	w := &model.Workspace{DefaultIdleTimeout: 7200}
	zero, hour := new(int64(0)), new(int64(3600))
	for name, c := range map[string]struct {
		change  func(*model.RunSpec, *model.Template, *model.CreateInstanceRequest)
		timeout int64 // -1: the request is invalid
	}{
		"nothing is set":  {func(*model.RunSpec, *model.Template, *model.CreateInstanceRequest) {}, 7200},
		"no GPU":          {func(_ *model.RunSpec, t *model.Template, _ *model.CreateInstanceRequest) { t.Resources.GPUCount = 0 }, 0},
		"a job":           {func(_ *model.RunSpec, t *model.Template, _ *model.CreateInstanceRequest) { t.Kind = model.KindJob }, 7200},
		"not stoppable":   {func(s *model.RunSpec, _ *model.Template, _ *model.CreateInstanceRequest) { s.Stoppable = false }, 0},
		"template: never": {func(_ *model.RunSpec, t *model.Template, _ *model.CreateInstanceRequest) { t.IdleTimeout = zero }, 0},
		"request: never":  {func(_ *model.RunSpec, _ *model.Template, b *model.CreateInstanceRequest) { b.IdleTimeout = zero }, 0},
		"never, without a GPU": {func(_ *model.RunSpec, t *model.Template, b *model.CreateInstanceRequest) {
			t.Resources.GPUCount, b.IdleTimeout = 0, zero
		}, 0},
		"a timeout without a GPU": {func(_ *model.RunSpec, t *model.Template, b *model.CreateInstanceRequest) {
			t.Resources.GPUCount, b.IdleTimeout = 0, hour
		}, -1},
	} {
		spec, request := &model.RunSpec{Stoppable: true}, &model.CreateInstanceRequest{}
		template := &model.Template{Kind: model.KindInteractive, Resources: model.Resources{GPUCount: 1}}
		c.change(spec, template, request)
		err := native.ChooseIdleTimeout(spec, w, template, request)
		if (err != nil) != (c.timeout < 0) || err == nil && spec.IdleTimeout != c.timeout {
			t.Errorf("%s: timeout %d, %v", name, spec.IdleTimeout, err)
		}
	}
}
