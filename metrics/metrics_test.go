package metrics_test

import (
	"context"
	"flag"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/opencontainers/go-digest"

	"berth/gpu"
	"berth/gpu/gputest"
	"berth/internal/message"
	"berth/metrics"
	"berth/model"
	"berth/state"
	"berth/state/statetest"
	"berth/test/support/need"
	"berth/test/support/tier"
)

var updateGolden = flag.Bool("rewrite", false, "write the golden scrape anew")

const goldenFile = "testdata/scrape.txt"

// sample returns a leader's scrape that has all of berth's metrics.
func sample(t *testing.T) string {
	w := newWorld(t)
	w.node("node-1", "T4", "GPU-a", "GPU-b", "GPU-c")
	w.node("node-2", "A100-SXM4-80GB", "GPU-d")
	r := &reader{Fake: gputest.New("Tesla T4", 1), status: gpu.DriverStatus{LastSuccess: time.UnixMilli(1767225600500), Restarts: 2},
		samples: func(context.Context) ([]gpu.Sample, error) {
			return []gpu.Sample{fullSample("GPU-a"), {UUID: "GPU-b", Values: map[gpu.Quantity]float64{gpu.Temperature: 30}}}, nil
		},
		events: []gpu.Event{{UUID: "GPU-c", Kind: gpu.EventError, Code: 79}, {UUID: "GPU-c", Kind: gpu.EventLost}},
	}
	c := config(w, "node-1", r)
	c.DCGM = metrics.DCGMBoth
	m := metrics.New(c)
	if err := m.ObserveDriver(r).Events(t.Context(), func(gpu.Event) {}); err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	go func() { _ = m.Run(ctx) }()
	synctest.Wait()
	w.create("run-1", "ws-1", suggestNode("node-1", "GPU-a"), 1)
	w.reportPhases("run-1", "ok", model.PhasePulling, model.PhaseStarting, model.PhaseRunning)
	w.create("run-2", "ws-1", nil, 1)
	w.create("run-3", "ws-1", suggestNode("node-1", "GPU-b"), 1)
	w.reportPhases("run-3", "ok", model.PhaseStarting, model.PhaseRunning)
	w.report("node-1", model.Report{Runs: []model.RunReport{{Run: "run-3", Epoch: w.store.View().Run("run-3").Epoch, Phase: model.PhaseRunning,
		LivedMS: 3_600_000, Unused: model.UnusedTime{IdleMS: 900_000}}}})
	w.reportPhases("run-3", "exited", model.PhaseSucceeded)
	w.report("node-1", model.Report{
		Health: []model.DeviceHealth{{Device: "GPU-c", Health: gpu.Unhealthy, Reason: "xid_79", Text: message.New("gone"),
			Notices: []gpu.Notice{{Reason: gpu.ReasonPCIeNarrow, Text: message.New("narrow")}}}},
		Images: &[]model.NodeImage{{Reference: "a", Digest: "sha256:1", Size: 1000}, {Reference: "b", Digest: "sha256:1", Size: 1000}},
	})
	w.mustApply(model.RoleClusterAdmin, "root", &state.DrainDevice{UUID: "GPU-c"})
	w.report("node-2", model.Report{Ready: &model.Readiness{Reason: "runtime_unavailable", Text: message.New("containerd at /run/x doesn't answer")}})
	w.addLimitedWorkspace("ws-2", "run-4", "node-1")
	w.applyAsAdmin(&state.CreateInstance{
		ID: "i-chat", Workspace: "ws-1", Name: "chat", Kind: model.KindInteractive, Start: true, Run: "run-5",
		Resources: model.Resources{CPUMilli: 100, MemoryMiB: 64},
		Spec: model.RunSpec{Image: "i", VolumePath: "/home", Serve: 80,
			Ports: []model.Port{{Name: "80", Number: "80", Protocol: "HTTP"}}},
	})
	w.mustApply(model.RoleSystem, "", statetest.PlaceRun("run-5", *suggestNode("node-1")))
	w.reportPhases("run-5", "exited", model.PhaseStarting, model.PhaseFailed)
	w.applyAsAdmin(&state.CreateToken{ID: "token", Role: model.NodeWorker, Hash: "h"})
	w.mustApply(model.RoleSystem, "", &state.AdmitNode{Token: "token", Secret: "h", Node: "node-3", Name: "worker", Role: model.NodeWorker, Key: "k"})
	w.node("node-3", "T4")
	w.node("node-3", "T4", "GPU-e")
	w.mustApply(model.RoleSystem, "", &state.SetReachable{Node: "node-2"})
	w.applyAsAdmin(&state.FenceNode{Node: "node-2"})
	w.mustApply(model.RoleSystem, "", &state.SetReachable{Node: "node-2", Reachable: true})
	for _, request := range []struct {
		route, method string
		lasting       bool
		status        int
	}{{"/berth/v1/instances/{id}", "GET", false, 200}, {"/berth/v1/instances", "POST", false, 201}, {"", "BREW", false, 404}} {
		m.Observe(request.route, request.method, request.lasting)(request.status)
	}
	m.ObserveServiceRequest("delivered", 0)
	m.ObserveServiceRequest("delivered", 48*time.Second)
	m.Observe("/berth/v1/events/stream", "GET", true)
	m.Observe("/berth/v1/instances", "GET", false)
	synctest.Wait()
	return scrape(t, m) + workerLines(t, w)
}

// workerLines returns the lines that only the scrape of a worker has. A worker must send nothing about Raft or
// snapshots: alerts would take it for a server without a leader.
func workerLines(t *testing.T, w *world) (lines string) {
	c := config(w, "node-3", &reader{Fake: gputest.New("Tesla T4", 1)})
	c.View, c.Raft = state.New().View, func() metrics.Raft { return metrics.Raft{IsWorker: true, ConnectedServers: 2} }
	for line := range strings.Lines(scrape(t, metrics.New(c))) {
		if strings.Contains(line, "berth_raft_") || strings.Contains(line, "berth_saved_snapshot_") {
			t.Errorf("a worker sends %s", line)
		}
		if strings.Contains(line, "berth_worker_") {
			lines += line
		}
	}
	return lines
}

func TestSharedLayersCountOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		w.node("node-1", "T4")

		shared := model.ImageBlob{Digest: digest.FromString("shared").String(), Bytes: 3000}
		var images []model.NodeImage
		var names []state.NamedImage
		for _, reference := range []string{"docker.io/library/env:1", "docker.io/library/env:2"} {
			own := model.ImageBlob{Digest: digest.FromString(reference).String(), Bytes: 5}
			images = append(images, model.NodeImage{Reference: reference, Digest: own.Digest, Size: 3005})
			names = append(names,
				state.NamedImage{Reference: reference, Digest: own.Digest, Blobs: []model.ImageBlob{own, shared}})
		}
		w.report("node-1", model.Report{Images: &images})
		w.applyAsAdmin(&state.SetImageNames{Images: names})

		m := metrics.New(config(w, "node-1", &reader{Fake: gputest.New("Tesla T4", 1)}))
		const want = `berth_images_bytes{node="node-1"} 3010` + "\n"
		if !strings.Contains(scrape(t, m), want) {
			t.Errorf("the scrape lacks %s", want)
		}
	})
}

// TestScrape compares berth's own metrics with a golden scrape.
func TestScrape(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		own := slices.DeleteFunc(strings.SplitAfter(sample(t), "\n"), func(line string) bool {
			return !strings.Contains(line, "berth_") && !strings.Contains(line, "DCGM_")
		})
		text := strings.Join(own, "")
		if *updateGolden {
			if err := os.WriteFile(goldenFile, []byte(text), 0o600); err != nil {
				t.Fatal(err)
			}
		}
		want, err := os.ReadFile(goldenFile)
		if err != nil {
			t.Fatal(err)
		}
		if diff := cmp.Diff(string(want), text); diff != "" {
			t.Errorf("-want +got (-rewrite takes what it got):\n%s", diff)
		}
	})
}

// promtool accepts all names, units, types and help texts, except those with names of
// dcgm-exporter.
func TestGoldenIsClean(t *testing.T) {
	tier.Gate(t)
	need.Programs(t, "promtool")
	raw, err := os.ReadFile(goldenFile)
	if err != nil {
		t.Fatal(err)
	}
	own := slices.DeleteFunc(strings.SplitAfter(string(raw), "\n"), func(line string) bool { return strings.Contains(line, "DCGM_") })
	check := exec.Command("promtool", "check", "metrics")
	check.Stdin = strings.NewReader(strings.Join(own, ""))
	if out, err := check.CombinedOutput(); err != nil || len(out) > 0 {
		t.Errorf("promtool: %v\n%s", err, out)
	}
}

// A follower sends only the metrics of its own host, because sums over all servers would else
// count twice.
func TestFollowerTellsOnlyOfItsHost(t *testing.T) {
	w := newWorld(t)
	w.node("node-1", "T4", "GPU-a")
	w.node("node-2", "T4", "GPU-b")
	c := config(w, "node-2", &reader{Fake: gputest.New("Tesla T4", 1)})
	leads := false
	c.Raft = func() metrics.Raft { return metrics.Raft{Leader: leads, HasLeader: true} }
	m := metrics.New(c)
	scrape(t, m) // from here on it counts
	w.create("run-1", "ws-1", suggestNode("node-1", "GPU-a"), 1)
	got := series(t, scrape(t, m))
	for name := range got {
		if strings.Contains(name, "node-1") || strings.Contains(name, "GPU-a") || strings.HasPrefix(name, "berth_runs") {
			t.Errorf("a follower tells %s", name)
		}
	}
	if got["berth_run_pending_seconds_count"] != 0 {
		t.Error("a follower counts what the leader counts")
	}
	if got[`berth_device_state{device="GPU-b",state="free"}`] != 1 {
		t.Error("it doesn't tell of its own device")
	}
	leads = true
	got = series(t, scrape(t, m))
	if got[`berth_runs{kind="interactive",phase="assigned"}`] != 1 || got["berth_run_pending_seconds_count"] != 0 {
		t.Error("the new leader doesn't tell what it should, or counts what the one before has counted")
	}
}

func TestAgeOfBackups(t *testing.T) {
	w := newWorld(t)
	w.node("node-1", "T4", "GPU-a")
	w.node("node-2", "T4", "GPU-b")
	w.create("run-1", "ws-1", suggestNode("node-1"), 0)
	w.report("node-1", model.Report{Volumes: []model.VolumeReport{{ID: "run-1", OnDisk: true}}})
	for _, failure := range []string{"", "full", "full", "full"} {
		w.applyAsAdmin(&state.BackUpVolume{ID: "run-1"})
		for c := range w.store.View().OpenBackups() {
			w.mustApply(model.RoleSystem, "", &state.EndBackup{ID: c.ID, Head: "sum", Error: failure})
		}
	}
	got := series(t, scrape(t, metrics.New(config(w, "node-1", &reader{Fake: gputest.New("Tesla T4", 1)}))))
	for name, want := range map[string]int64{`berth_volumes_by_backup{backup="changed"}`: 1, "berth_backups_late": 1,
		"berth_volumes_oldest_backup_timestamp_seconds": state.LastBackup(w.store.View(), "run-1").CreatedAt.Unix()} {
		if int64(got[name]) != want {
			t.Errorf("%s is %v, want %d", name, got[name], want)
		}
	}
}
