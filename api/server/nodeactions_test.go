package server

import (
	"fmt"
	"net/http"
	"testing"
	"testing/synctest"
	"time"

	"berth/api"
	"berth/api/access"
	"berth/model"
	"berth/state"
)

// join adds a host to the cluster.
func (r *rig) join(id, name string) {
	r.T.Helper()
	r.As(model.RoleSystem, "leader", &state.CreateToken{ID: "token-" + id, Role: model.NodeServer, Hash: "h"})
	r.As(model.RoleSystem, "leader", &state.AdmitNode{Token: "token-" + id, Secret: "h", Node: id, Name: name, Role: model.NodeServer, Address: "a:1", Key: "k"})
}

func TestNodeInstructions(t *testing.T) {
	r := newRig(t)
	inst := r.instance("one")
	r.Place(inst.Run)
	order := func(verb, body string) testResponse { return r.request("POST", "nodes/host1/"+verb, body) }
	if n := decode[model.Node](t, order("cordon", ""), 200); !n.Cordoned {
		t.Errorf("cordoned: %+v", n)
	}
	if n := decode[model.Node](t, order("uncordon", ""), 200); n.Cordoned {
		t.Errorf("uncordoned: %+v", n)
	}
	n := decode[model.Node](t, order("drain", `{}`), 200)
	if patience := n.DrainDeadline.Sub(r.View().At()); !n.Draining || patience != time.Hour || len(n.Runs) != 1 || n.Runs[0].Name != "one" {
		t.Errorf("drained for %s: %+v", patience, n)
	}
	wantProblem(t, order("drain", `{"deadline_seconds":-1}`), 422, model.CodeInvalid, "deadline_seconds")
	wantProblem(t, order("fence", ""), 409, model.CodeConflict, "power it off")
	if n = decode[model.Node](t, order("undrain", ""), 200); n.Draining {
		t.Errorf("undrained: %+v", n)
	}
	wantProblem(t, r.request("GET", "nodes/host1/wait?timeout=0s", ""), 409, model.CodeConflict, "isn't draining")
	wantProblem(t, r.request("GET", "nodes/host1/wait?timeout=1h", ""), 422, model.CodeInvalid, "between 0s and 10m")
	wantProblem(t, r.request("POST", "nodes/host1/orphans/stray/reap", ""), 404, model.CodeNotFound, "berth admin node orphans host1")
	wantProblem(t, r.request("POST", "nodes/host9/cordon", ""), 404, model.CodeNotFound, "berth admin node ls")
}

// A removal that is repeated with the same Idempotency-Key succeeds, although the node is gone.
func TestRemoveNodeAgain(t *testing.T) {
	r := newRig(t)
	r.join("node-2", "host2")
	for _, want := range []int{http.StatusNoContent, http.StatusNoContent} {
		if a := r.request("DELETE", "nodes/host2", "", "Idempotency-Key", "k1"); a.Status != want {
			t.Errorf("%d %s", a.Status, a.Body)
		}
	}
	wantProblem(t, r.request("DELETE", "nodes/host2", ""), 404, model.CodeNotFound)
	wantProblem(t, r.request("DELETE", "nodes/host1", ""), 409, model.CodeConflict, "only server")
}

// The response comes as soon as the runs on the node change.
func TestWaitForNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		inst := r.instance("one")
		r.Place(inst.Run)
		decode[model.Node](t, r.request("POST", "nodes/host1/drain", `{"deadline_seconds":0}`), 200)
		got := make(chan testResponse, 1)
		go func() { got <- r.request("GET", "nodes/host1/wait", "") }()
		synctest.Wait()
		select {
		case a := <-got:
			t.Fatalf("before anything happened: %s", a.Body)
		default:
		}
		run := r.View().Run(inst.Run)
		r.Report(model.Report{Runs: []model.RunReport{{Run: run.ID, Epoch: run.Epoch, Phase: model.PhaseStopped}}})
		if n := decode[model.Node](t, <-got, 200); len(n.Runs) > 1 || len(n.Runs) == 1 && n.Runs[0].Phase != model.PhaseStopped {
			t.Errorf("%+v", n.Runs)
		}
	})
}

// A new message for the same reason doesn't raise the modify index, but it ends a wait for changes.
func TestWaitSeesNewMessage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		inst := r.instance("one")
		r.Place(inst.Run)
		run := r.View().Run(inst.Run)
		report := func(message string) {
			r.Report(model.Report{Runs: []model.RunReport{
				{Run: run.ID, Epoch: run.Epoch, Phase: model.PhasePulling, Reason: "pulling_image", Message: message},
			}})
		}
		report("layer 1")
		index := r.View().Instance(inst.ID).ModifyIndex

		start := time.Now()
		got := make(chan testResponse, 1)
		go func() {
			got <- r.request("GET", fmt.Sprintf("instances/%s/wait?phase=running&timeout=1m&after=%d", inst.ID, index), "")
		}()
		synctest.Wait()
		report("layer 2")

		shown := decode[model.Instance](t, <-got, 200)
		if shown.Message != "layer 2" || shown.ModifyIndex != index || time.Since(start) > 0 {
			t.Errorf("after %s: the message is %q at index %d, want index %d", time.Since(start), shown.Message, shown.ModifyIndex, index)
		}
	})
}

func TestTokens(t *testing.T) {
	r := newRig(t)
	r.join("node-2", "host2")
	all := decode[api.Page[model.JoinToken]](t, r.request("GET", "cluster/tokens", ""), 200)
	if len(all.Items) != 1 || all.Items[0].UsesLeft != 0 || all.Items[0].Hash != "" {
		t.Errorf("%+v", all.Items)
	}
	if a := r.request("DELETE", "cluster/tokens/token-node-2", ""); a.Status != http.StatusNoContent {
		t.Errorf("%d %s", a.Status, a.Body)
	}
	wantProblem(t, r.request("DELETE", "cluster/tokens/none", ""), 404, model.CodeNotFound, "berth admin cluster token ls")
}

// TestDrainPreview compares the preview of a drain with the real drain.
func TestDrainPreview(t *testing.T) {
	for _, c := range []struct {
		template  model.Template
		afterStop model.AfterStop
		hasDisk   bool
	}{
		{model.Template{Name: "plain", Kind: model.KindInteractive}, model.AfterStopMoves, false},
		{model.Template{Name: "kept", Kind: model.KindInteractive, Spec: model.Spec{VolumePath: "/data"}}, model.AfterStopWaits, true},
		{model.Template{Name: "once", Kind: model.KindJob}, model.AfterStopNone, false},
	} {
		r := newRig(t)
		c.template.Image = "demo"
		r.putTemplate(c.template)
		inst := decode[model.Instance](t, r.request("POST", "instances", `{"name":"one","template":{"name":"`+c.template.Name+`"},"max_duration_seconds":3600}`), 201)
		r.Place(inst.Run)
		r.SetPhase(inst.Run, model.PhaseRunning, "running")
		shown := decode[model.Node](t, r.request("GET", "nodes/host1", ""), 200).Runs[0]
		if shown.AfterStop != c.afterStop || *shown.HasDisk != c.hasDisk || shown.User != admin || shown.EndsAt.IsZero() {
			t.Errorf("%s: %+v", c.template.Name, shown)
		}
		hidden := decode[model.Node](t, r.requestAs(access.Principal{User: "eve", Role: model.RoleMember}, "GET", "nodes/host1", ""), 200).Runs[0]
		if hidden != (model.NodeRun{Phase: model.PhaseRunning, EndsAt: hidden.EndsAt}) {
			t.Errorf("a stranger sees %+v", hidden)
		}
		decode[model.Node](t, r.request("POST", "nodes/host1/drain", `{"deadline_seconds":0}`), 200)
		r.SetPhase(inst.Run, model.PhaseStopped, "stop_requested")
		after := decode[model.Instance](t, r.request("GET", "instances/one", ""), 200)
		if hasNext := after.Run != inst.Run; hasNext != (c.afterStop != model.AfterStopNone) {
			t.Errorf("%s: after the drain, the instance is %s with a next run: %v", c.template.Name, after.Status, hasNext)
		}
	}
}
