package workload

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"path"
	"testing"
	"time"

	"berth/api/client"
	"berth/model"
)

func TestSetupJobName(t *testing.T) {
	nameAfter := func(change func(*model.Instance)) string {
		s := &setup{planned: &model.Instance{Plan: &model.InstancePlan{}}}
		change(s.planned)
		return s.jobName("upload")
	}

	plain := nameAfter(func(*model.Instance) {})
	for what, change := range map[string]func(*model.Instance){
		"spelling of the image": func(i *model.Instance) { i.Plan.Spec.Image = "python:3" },
		"submitter":             func(i *model.Instance) { i.Parent = "notebook" },
		"project":               func(i *model.Instance) { i.Project = "thesis" },
		"node":                  func(i *model.Instance) { i.Resources.NodeSelector = "host-2" },
	} {
		if nameAfter(change) == plain {
			t.Errorf("a setup with another %s would be joined", what)
		}
	}
}

func TestRebuildDoesNotJoinASave(t *testing.T) {
	saving := &model.Instance{
		Kind:    model.KindJob,
		Desired: model.DesiredRunning,
		Status:  model.StatusPending,
		Reason:  model.ReasonSavingImage,
	}
	if !canJoinSetup(saving, false /* rebuild */) {
		t.Error("a plain command doesn't join the save")
	}
	if canJoinSetup(saving, true /* rebuild */) {
		t.Error("a rebuild joins the save")
	}
}

func TestSetupThatJustSucceededHasNotFailed(t *testing.T) {
	earlier := &model.Instance{ID: "box", SetupJob: "setup"}
	for awaited, want := range map[string]bool{"": false, "setup": true} {
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if path.Base(r.URL.Path) == "setup" {
				w.Header().Set("Content-Type", "application/problem+json")
				w.WriteHeader(http.StatusNotFound)
				_ = json.NewEncoder(w).Encode(map[string]any{"code": model.CodeNotFound, "detail": "not found"})
				return
			}
			w.Header().Set("Content-Type", "application/json")
			_ = json.NewEncoder(w).Encode(model.Instance{ID: "box", SetupJob: awaited})
		}))
		t.Cleanup(server.Close)

		cl, err := client.New(client.Options{Addr: server.URL})
		if err != nil {
			t.Fatal(err)
		}
		if got := hasFailedSetup(t.Context(), cl, earlier); got != want {
			t.Errorf("with the setup gone and the instance waiting for %q: got %v, want %v", awaited, got, want)
		}
	}
}

func TestOnlyASlowRerunShouldBeIncremental(t *testing.T) {
	first := setupBuild{}
	rerun := setupBuild{rerun: true}
	update := setupBuild{rerun: true, request: model.CreateInstanceRequest{Incremental: &model.IncrementalSetup{}}}

	if !rerun.shouldBeIncremental(2 * time.Minute) {
		t.Error("no suggestion after a slow rerun")
	}
	if rerun.shouldBeIncremental(time.Second) || first.shouldBeIncremental(time.Hour) || update.shouldBeIncremental(time.Hour) {
		t.Error("a needless suggestion")
	}
}
