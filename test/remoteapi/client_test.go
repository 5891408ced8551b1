package remoteapi

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"go.uber.org/goleak"

	"berth/api/client"
	"berth/model"
	"berth/test/support/fakecluster"
	"berth/test/support/testenv"
)

const demoImage = "docker.io/library/demo:latest"

// startLocal starts a cluster with the template "demo" and returns a client on the control
// socket. The test fails if a goroutine is left at its end.
func startLocal(t *testing.T) (*fakecluster.Server, *client.Client) {
	t.Helper()
	t.Cleanup(func() { goleak.VerifyNone(t) })
	socket := filepath.Join(testenv.SocketDir(t), "berth.sock")
	s, err := fakecluster.Start(socket, socket+".refused", fakecluster.Config{Templates: []model.Template{
		{Name: "demo", Spec: model.Spec{Image: "demo"}, Kind: model.KindInteractive},
	}})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(s.Close)
	return s, adminClient(t, socket)
}

func must[T any](t *testing.T) func(T, error) T {
	return func(v T, err error) T {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
		return v
	}
}

func TestClientAndAPI(t *testing.T) {
	c, cl := startLocal(t)
	ctx := t.Context()
	name := "Team A"
	w := must[*model.Workspace](t)(cl.Workspaces.Create(ctx, model.CreateWorkspaceRequest{Name: &name}))
	w = must[*model.Workspace](t)(cl.Workspaces.Update(ctx, w.Slug, model.UpdateWorkspaceRequest{Name: model.Optional[string]{Set: true}}, w.ModifyIndex))
	if w.Name != nil {
		t.Errorf("workspace %+v", w)
	}
	if _, err := cl.Workspaces.Update(ctx, w.ID, model.UpdateWorkspaceRequest{}, 1); model.CodeOf(err) != model.CodeVersionMismatch {
		t.Errorf("old index: %v", err)
	}
	job := model.Template{Name: "job", Spec: model.Spec{Image: "demo"}, Kind: model.KindJob}
	must[*model.Template](t)(cl.Templates.Create(ctx, job))
	must[*model.Template](t)(cl.PutTemplate(ctx, job))
	cpu := int64(500)
	inst := must[*model.Instance](t)(cl.Instances.Create(ctx, model.CreateInstanceRequest{
		Name: "one", Template: model.TemplateChoice{Name: "demo"}, Resources: model.ResourceRequest{CPUMilli: &cpu},
	}))
	if inst.Resources.CPUMilli != 500 || inst.Workspace == w.ID {
		t.Errorf("created %+v", inst)
	}
	stopped := false
	other := must[*model.Instance](t)(cl.Instances.Create(ctx, model.CreateInstanceRequest{
		Name: "two", Workspace: "team-a", Template: model.TemplateChoice{Name: "demo"}, Start: &stopped,
	}))
	if other.Workspace != w.ID {
		t.Errorf("created %+v", other)
	}
	images := must[[]model.NodeImage](t)(cl.ImportImage(ctx, strings.NewReader("12345"), client.ImportOptions{Node: "host1"}, nil))
	if len(images) != 1 || images[0].Size != 5 {
		t.Errorf("images %+v", images)
	}
	waited := make(chan error, 1)
	go func() {
		_, err := cl.Wait(ctx, inst.ID, "running", 30*time.Second, nil)
		waited <- err
	}()
	must[*model.Run](t)(cl.Runs.Get(ctx, inst.Run))
	if err := c.ReportPhase(ctx, "one", model.PhaseRunning, "", ""); err != nil {
		t.Fatal(err)
	}
	if err := <-waited; err != nil {
		t.Error(err)
	}
	why := must[*model.Explanation](t)(cl.ExplainInstance(ctx, inst.ID))
	if why.Status != model.StatusRunning {
		t.Errorf("why %+v", why)
	}
	if s := must[*model.Overview](t)(cl.Status(ctx)); s.Nodes.Ready != 1 || s.Runs["running"] != 1 || s.Devices["free"] != 2 {
		t.Errorf("status %+v", s)
	}
	if v := must[*model.VersionInfo](t)(cl.Version(ctx)); v.Version != "1.2.3-test" {
		t.Errorf("version %+v", v)
	}
	must[*model.Instance](t)(cl.DeleteInstance(ctx, inst.ID))
	if err := c.ReportPhase(ctx, "one", model.PhaseStopped, "", ""); err != nil {
		t.Fatal(err)
	}
	if _, err := cl.Wait(ctx, inst.ID, "deleted", 10*time.Second, nil); err != nil {
		t.Error(err)
	}
	for e, err := range cl.FollowEvents(ctx, client.EventFilter{Object: inst.ID}) {
		if err != nil {
			t.Fatal(err)
		}
		if e.Type == "instance.gone" {
			break
		}
	}
	must[*model.Workspace](t)(cl.Workspaces.Do(ctx, w.ID, "archive"))
	if err := cl.RemoveImage(ctx, demoImage, "", ""); err != nil {
		t.Error(err)
	}
	if err := cl.Templates.Delete(ctx, "job"); err != nil {
		t.Error(err)
	}
}

// The server accepts every filter that the client has for a list.
func TestClientAndAPILists(t *testing.T) {
	_, cl := startLocal(t)
	ctx := t.Context()
	for i := range 120 {
		no := false
		must[*model.Instance](t)(cl.Instances.Create(ctx,
			model.CreateInstanceRequest{Name: fmt.Sprint("i", i), Template: model.TemplateChoice{Name: "demo"}, Start: &no}))
	}
	n := 0
	for _, err := range client.All(ctx, cl.Instances, client.ListOptions{Workspace: "*", Status: "STOPPED", Limit: 50}) {
		if err != nil {
			t.Fatal(err)
		}
		n++
	}
	if n != 120 {
		t.Errorf("%d instances", n)
	}
	lists := map[string]error{}
	_, lists["runs"] = cl.Runs.List(ctx, client.ListOptions{Workspace: "default", Instance: "x", Phase: "pending", Node: "host1"})
	_, lists["devices"] = cl.Devices.List(ctx, client.ListOptions{Node: "host1", State: "free"})
	_, lists["images"] = cl.Images.List(ctx, client.ListOptions{Node: "host1"})
	_, lists["events"] = cl.Events.List(ctx, client.ListOptions{Object: "x", After: "1.0", Consistency: "stale"})
	_, lists["nodes"] = cl.Nodes.List(ctx, client.ListOptions{Limit: 1})
	_, lists["templates"] = cl.Templates.List(ctx, client.ListOptions{})
	_, lists["workspaces"] = cl.Workspaces.List(ctx, client.ListOptions{Consistency: "consistent"})
	_, lists["instance runs"] = cl.InstanceRuns("i1").List(ctx, client.ListOptions{})
	for name, err := range lists {
		if err != nil {
			t.Errorf("%s: %v", name, err)
		}
	}
}
