package agent

import (
	"archive/tar"
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"berth/agent/containerspec"
	"berth/gpu"
	"berth/gpu/gputest"
	"berth/internal/message"
	"berth/model"
	"berth/runtime"
)

// leaveContainer creates a running container as if an earlier agent had started it.
func (h *host) leaveContainer(t *testing.T, id, cluster string, epoch gpu.Epoch, devices ...string) {
	t.Helper()
	a := &model.Assignment{Run: id, Epoch: epoch}
	var known []gpu.ContainerDevice
	for _, d := range devices {
		a.Devices = append(a.Devices, model.DeviceAllocation{UUID: d, Milli: 1000})
		known = append(known, gpu.ContainerDevice{Name: d})
	}
	if err := h.SetDevices(t.Context(), known); err != nil {
		t.Fatal(err)
	}
	if _, err := h.Create(t.Context(), containerspec.New(cluster, testImage, "", a, &containerspec.Resources{})); err != nil {
		t.Fatal(err)
	}
	if _, err := h.Start(t.Context(), id); err != nil {
		t.Fatal(err)
	}
}

func TestContainersNobodyKnowsAreLeftRunning(t *testing.T) {
	inSynctest(t, func(t *testing.T, h *host) {
		c := h.cluster
		c.at = gpu.Epoch{Incarnation: 2, Index: 50}
		h.leaveContainer(t, "unknown", "cluster-1", gpu.Epoch{Incarnation: 2, Index: 5}, uuid(0))
		h.leaveContainer(t, "foreign", "cluster-2", gpu.Epoch{Incarnation: 2, Index: 5})
		h.leaveContainer(t, "earlier", "cluster-1", gpu.Epoch{Incarnation: 1, Index: 900})
		d := h.startDaemon("")
		advance(time.Hour)
		since := model.BootTimestamp{BootID: "boot-1", BoottimeMS: time.Hour.Milliseconds()}
		want := []model.Orphan{
			{Container: "earlier", Cluster: "cluster-1", Epoch: gpu.Epoch{Incarnation: 1, Index: 900},
				Devices: []string{}, Reason: "earlier_incarnation", Started: since},
			{Container: "foreign", Cluster: "cluster-2", Epoch: gpu.Epoch{Incarnation: 2, Index: 5}, Devices: []string{}, Reason: "other_cluster", Started: since},
			{Container: "unknown", Cluster: "cluster-1", Epoch: gpu.Epoch{Incarnation: 2, Index: 5},
				Devices: []string{uuid(0)}, Reason: "unknown_run", Milli: 1000, Started: since},
		}
		if diff := cmp.Diff(want, c.nodeReports().orphans); diff != "" {
			t.Error(diff)
		}
		for id, state := range h.containers() {
			if state != runtime.StateRunning {
				t.Errorf("%s is %s", id, state)
			}
		}

		// No other run gets the device until an operator ends the container.
		c.place("run-1", nil, uuid(0))
		advance(time.Minute)
		if r := c.runState("run-1"); r.Phase != model.PhasePulling || r.reason != "device_busy" || !strings.Contains(r.message, "unknown") {
			t.Errorf("%s (%s: %s)", r.Phase, r.reason, r.message)
		}
		h.Exit("unknown", 0)
		if err := h.Delete(t.Context(), "unknown"); err != nil {
			t.Fatal(err)
		}
		advance(time.Minute)
		if got := c.phases("run-1"); got != "pulling, starting, running" {
			t.Errorf("phases: %s", got)
		}
		if len(c.nodeReports().orphans) != 2 {
			t.Errorf("orphans: %v", c.nodeReports().orphans)
		}
		d.stop(t)
		c.check(t)
	})
}

// An order to kill an orphan affects only quarantined containers.
func TestAQuarantinedContainerEndsByAnOrder(t *testing.T) {
	inSynctest(t, func(t *testing.T, h *host) {
		c := h.cluster
		c.at = gpu.Epoch{Incarnation: 2, Index: 50}
		h.leaveContainer(t, "foreign", "cluster-2", gpu.Epoch{Incarnation: 2, Index: 5}, uuid(0))
		h.leaveContainer(t, "stays", "cluster-2", gpu.Epoch{Incarnation: 2, Index: 5})
		c.place("run-1", nil, uuid(1))
		c.killOrphans("run-1") // an assigned run can't be killed as an orphan
		d := h.startDaemon("")
		advance(time.Minute)
		c.killOrphans("foreign")
		waitIdle()
		if left := h.containers(); len(left) != 2 || left["stays"] != runtime.StateRunning || left["run-1"] != runtime.StateRunning {
			t.Errorf("left: %v", left)
		}
		if orphans := c.nodeReports().orphans; len(orphans) != 1 || orphans[0].Container != "stays" {
			t.Errorf("orphans: %v", orphans)
		}
		c.place("run-2", nil, uuid(0))
		advance(time.Minute)
		if got := c.phases("run-2"); got != "pulling, starting, running" {
			t.Errorf("phases of a run on its device: %s", got)
		}
		d.stop(t)
	})
}

// When a fenced host returns, its old run is killed before the next run gets the
// device.
func TestAFencedRunIsKilledWhenItsNodeReturns(t *testing.T) {
	inSynctest(t, func(t *testing.T, h *host) {
		c := h.cluster
		h.startRun(t, command("ignore-term")).stop(t)
		c.markLost("run-1", true)
		c.place("run-2", nil, uuid(0))
		c.reported = func(r model.RunReport) {
			if r.Run == "run-2" && r.Phase == model.PhaseStarting && c.hasContainer("run-1") {
				t.Error("the next run starts beside it")
			}
		}
		d := h.startDaemon("")
		advance(time.Minute)
		if left := h.containers(); len(left) != 1 || left["run-2"] != runtime.StateRunning {
			t.Errorf("left: %v", left)
		}
		if d.Stats().Reaped != 1 {
			t.Errorf("stats: %+v", d.Stats())
		}
		d.stop(t)
		c.check(t)
	})
}

func TestAnOrphanIsReapedOnAVerifiedViewOnly(t *testing.T) {
	inSynctest(t, func(t *testing.T, h *host) {
		c := h.cluster
		h.startRun(t, command("ignore-term")).stop(t)
		c.markLost("run-1", false)
		c.edit("run-1", func(r *clusterRun) { r.held = map[string]bool{} }) // fenced, so it isn't assigned any more
		c.configure(func() { c.lag = true })
		d := h.startDaemon("")
		advance(time.Minute)
		if h.containers()["run-1"] != runtime.StateRunning || len(c.nodeReports().orphans) != 0 {
			t.Error("ended on a view older than its label")
		}
		c.configure(func() { c.lag, c.deaf = false, true })
		advance(time.Minute)
		if h.containers()["run-1"] != runtime.StateRunning {
			t.Error("ended without a leader")
		}
		c.configure(func() { c.deaf = false; c.runs["run-1"].held[uuid(0)] = true })
		advance(30 * time.Second)
		if left := h.containers(); len(left) != 0 {
			t.Errorf("left: %v", left)
		}
		if got := c.phases("run-1"); got != "pulling, starting, running, release "+uuid(0) {
			t.Errorf("phases: %s", got)
		}
		if d.Stats().Reaped != 1 || d.Stats().Runs != 0 {
			t.Errorf("stats: %+v", d.Stats())
		}
		d.stop(t)
		c.check(t)
	})
}

// A run that has ended for the cluster is killed at once, and its devices are
// released.
func TestALostRunIsKilledWhenItsNodeReturns(t *testing.T) {
	inSynctest(t, func(t *testing.T, h *host) {
		d := h.startRun(t, command("ignore-term"))
		h.cluster.markLost("run-1", false)
		waitIdle()
		if got := h.cluster.phases("run-1"); got != "pulling, starting, running, release "+uuid(0) {
			t.Errorf("phases: %s", got)
		}
		d.stop(t)
		h.cluster.check(t)
	})
}

// A view older than the last accepted one is refused, even after a restart of the
// agent.
func TestAnOldViewIsIgnored(t *testing.T) {
	inSynctest(t, func(t *testing.T, h *host) {
		c := h.cluster
		h.startRun(t, nil).stop(t)
		run, at := c.runs["run-1"], c.at
		c.configure(func() { delete(c.runs, "run-1"); c.at = epochAt(1) })
		d := h.startDaemon("")
		advance(time.Minute)
		if len(c.nodeReports().orphans) != 0 || d.Stats().GoAheads != 0 {
			t.Errorf("an old view was acted on: %+v", d.Stats())
		}
		c.applyEntry(func() { c.runs["run-1"] = run; c.at = at })
		advance(time.Minute)
		if d.Stats().Adoptions != 1 {
			t.Errorf("not adopted: %+v", d.Stats())
		}
		d.stop(t)
		c.check(t)
	})
}

func TestAnOlderPlacementNeverGetsTheDevice(t *testing.T) {
	inSynctest(t, func(t *testing.T, h *host) {
		c := h.cluster
		d := h.startRun(t, nil)
		c.stop("run-1", "user_stop")
		advance(time.Second)
		old := epochAt(c.runState("run-1").Epoch.Index - 1)
		d.stop(t)
		d = h.startDaemon("") // the checkpoint has the highest epoch
		waitIdle()
		c.place("run-0", func(a *model.Assignment) { a.Epoch = old }, uuid(0))
		advance(time.Minute)
		if r := c.runState("run-0"); r.Phase != model.PhaseFailed || r.reason != "stale_epoch" || len(h.createdSpecs()) != 1 {
			t.Errorf("%s (%s), %d containers made", r.Phase, r.reason, len(h.createdSpecs()))
		}
		d.stop(t)
		c.check(t)
	})
}

// A late older view changes nothing.
func TestViewsOutOfOrder(t *testing.T) {
	inSynctest(t, func(t *testing.T, h *host) {
		d := h.startDaemon("")
		d.stop(t)
		view := func(index uint64, snapshot bool) model.AssignmentView {
			return model.AssignmentView{Cluster: "cluster-1", At: epochAt(index), Snapshot: snapshot}
		}
		fresh, err := New(d.cfg)
		if err != nil {
			t.Fatal(err)
		}
		for _, step := range []struct {
			view model.AssignmentView
			want bool
		}{
			{view(20, false), false}, // changes to an unknown view
			{view(20, true), true},
			{view(19, true), false},
			{view(20, false), true},
			{view(21, false), true},
		} {
			if got := fresh.acceptView(step.view); got != step.want {
				t.Errorf("view at %d (snapshot: %v) accepted: %v", step.view.At.Index, step.view.Snapshot, got)
			}
		}
	})
}

// No run gets a device before all existing containers are inspected.
func TestDevicesOfFoundContainersAreHeld(t *testing.T) {
	inSynctest(t, func(t *testing.T, h *host) {
		h.leaveContainer(t, "unknown", "cluster-1", epochAt(5), uuid(0))
		h.cluster.place("run-1", nil, uuid(0))
		release := h.Block("Inspect")
		d := h.startDaemon("")
		advance(time.Second)
		if r := h.cluster.runState("run-1"); r.reason != "device_busy" || len(h.createdSpecs()) != 0 {
			t.Errorf("%s (%s), %d containers made", r.Phase, r.reason, len(h.createdSpecs()))
		}
		release()
		d.stop(t)
		h.cluster.check(t)
	})
}

// A quarantined container is adopted when its run is assigned.
func TestAQuarantinedContainerCanBeAssigned(t *testing.T) {
	inSynctest(t, func(t *testing.T, h *host) {
		c := h.cluster
		h.startRun(t, nil).stop(t)
		run := c.runs["run-1"]
		c.applyEntry(func() { delete(c.runs, "run-1") })
		d := h.startDaemon("")
		advance(time.Minute)
		if len(c.nodeReports().orphans) != 1 {
			t.Errorf("orphans: %v", c.nodeReports().orphans)
		}
		c.applyEntry(func() { run.modified = c.at.Index; c.runs["run-1"] = run })
		waitIdle()
		if len(c.nodeReports().orphans) != 0 || d.Stats().Adoptions != 1 {
			t.Errorf("orphans: %v, stats: %+v", c.nodeReports().orphans, d.Stats())
		}
		d.stop(t)
		c.check(t)
	})
}

// An agent ends when the checkpoint can't be written, because two runs could
// otherwise get the same device.
func TestAFailingDiskEndsTheAgent(t *testing.T) {
	inSynctest(t, func(t *testing.T, h *host) {
		d := h.startDaemon("")
		waitIdle()
		draft := filepath.Join(h.dir, "agent.json.new")
		if err := errors.Join(os.RemoveAll(draft), os.Mkdir(draft, 0o700)); err != nil {
			t.Fatal(err)
		}
		h.cluster.place("run-1", nil, uuid(0))
		if err := <-d.done; err == nil || !strings.Contains(err.Error(), "agent.json") {
			t.Errorf("Run: %v", err)
		}
		if len(h.createdSpecs()) != 0 {
			t.Error("a container was made")
		}
	})
}

func TestTheNodeReportsItself(t *testing.T) {
	inSynctest(t, func(t *testing.T, h *host) {
		c := h.cluster
		h.conf = func(conf *Config) {
			conf.DNSProblem = func() message.Text { return message.New("no DNS server") }
			conf.DiskProblem = func() string { return "nearly full" }
			hasAnswered := false
			conf.Interfaces = func(string) (used, faster model.NetworkInterface, err error) {
				if hasAnswered { // a failure must cause no report
					return used, faster, errors.New("interrupted")
				}
				hasAnswered = true
				return model.NetworkInterface{Name: "eth0"}, model.NetworkInterface{Name: "ib0"}, nil
			}
		}
		d := h.startDaemon("")
		waitIdle()
		want := &model.NodeFacts{Name: "alpha", BootID: "boot-1", Runtime: "fake 1", GPUSource: "nvml", DriverVersion: "550.54.15", CUDAVersion: "12.4",
			PublishAddress: "127.0.0.1", DNSProblem: message.New("no DNS server"), DiskProblem: "nearly full",
			GangInterface: model.NetworkInterface{Name: "eth0"}, FasterInterface: model.NetworkInterface{Name: "ib0"}}
		if diff := cmp.Diff(want, c.nodeReports().facts); diff != "" {
			t.Error(diff)
		}
		if len(c.nodeReports().devices.Devices) != 2 || !c.nodeReports().ready.Ready || len(c.nodeReports().images) != 1 {
			t.Errorf("devices %v, ready %v, images %v", c.nodeReports().devices, c.nodeReports().ready, c.nodeReports().images)
		}
		reports := d.Stats().Reports
		advance(time.Hour)
		if n := d.Stats().Reports - reports; n > 0 {
			t.Errorf("%d reports of nothing new", n)
		}
		more, _ := gputest.New(gpuModel, 3).Inventory(t.Context())
		h.gpus.Set(more)
		h.AddImage("second")
		advance(hardwareInterval)
		advance(reconcileInterval)
		if len(c.nodeReports().devices.Devices) != 3 || len(c.nodeReports().images) != 2 {
			t.Errorf("after a change: devices %v, images %v", c.nodeReports().devices, c.nodeReports().images)
		}
		d.stop(t)
		c.check(t)
	})
}

func TestARuntimeThatGoesAndComesBack(t *testing.T) {
	inSynctest(t, func(t *testing.T, h *host) {
		c := h.cluster
		repeat(5, func() { h.FailNext("Info", runtime.ErrUnavailable) })
		d := h.startDaemon("")
		waitIdle()
		if c.nodeReports().ready == nil || c.nodeReports().ready.Ready || c.nodeReports().ready.Reason != "runtime_unavailable" {
			t.Errorf("readiness without a runtime: %+v", c.nodeReports().ready)
		}
		c.place("run-1", nil, uuid(0))
		advance(time.Minute)
		if got := c.phases("run-1"); !c.nodeReports().ready.Ready || got != "pulling, starting, running" {
			t.Errorf("ready %+v; phases: %s", c.nodeReports().ready, got)
		}
		repeat(6, func() { h.FailNext("Info", runtime.ErrUnavailable) })
		repeat(2, func() { h.FailNext("Create", runtime.ErrUnavailable) })
		c.place("run-2", nil, uuid(1))
		waitIdle()
		if r := c.runState("run-2"); c.nodeReports().ready.Ready || r.reason != "runtime_unavailable" {
			t.Errorf("ready %+v; run-2 %s (%s)", c.nodeReports().ready, r.Phase, r.reason)
		}
		advance(time.Minute)
		if got := c.phases("run-2"); !c.nodeReports().ready.Ready || got != "pulling, starting, running" {
			t.Errorf("ready %+v; phases: %s", c.nodeReports().ready, got)
		}
		d.stop(t)
		c.check(t)
	})
}

// While the GPUs can't be read, running containers are managed, and new runs with
// GPUs wait.
func TestGPUsThatCannotBeRead(t *testing.T) {
	inSynctest(t, func(t *testing.T, h *host) {
		c := h.cluster
		h.startRun(t, nil).stop(t)
		inventory, _ := h.gpus.Inventory(t.Context())
		h.gpus.Fail(errors.New("driver_unresponsive"))
		d := h.startDaemon("")
		c.place("run-2", nil, uuid(1))
		c.stop("run-1", "user_stop")
		advance(time.Minute)
		// The device stays held until the driver answers.
		if r := c.runState("run-1"); r.Phase != model.PhaseStopped || !r.held[uuid(0)] || !r.stuck[uuid(0)] {
			t.Errorf("run-1 is %s, held %v, stuck %v", r.Phase, r.held, r.stuck)
		}
		if r := c.runState("run-2"); c.nodeReports().ready.Reason != "gpu_unavailable" || r.reason != "gpu_unavailable" {
			t.Errorf("ready %+v; run-2 %s (%s)", c.nodeReports().ready, r.Phase, r.reason)
		}
		h.gpus.Set(inventory)
		advance(time.Minute)
		if r := c.runState("run-2"); !c.nodeReports().ready.Ready || r.Phase != model.PhaseRunning {
			t.Errorf("ready %+v; run-2 %s (%s)", c.nodeReports().ready, r.Phase, r.reason)
		}
		if r := c.runState("run-1"); r.listed() {
			t.Errorf("run-1 has %v", r.held)
		}
		d.stop(t)
		c.check(t)
	})
}

func TestImages(t *testing.T) {
	inSynctest(t, func(t *testing.T, h *host) {
		c := h.cluster
		d := h.startRun(t, nil)
		h.AddImage("unused")
		if err := d.RemoveImage(t.Context(), "unused"); err != nil {
			t.Error(err)
		}
		if len(c.nodeReports().images) != 1 {
			t.Errorf("images the cluster knows of: %v", c.nodeReports().images)
		}
		h.FailNext("RemoveImage", runtime.ErrUnavailable)
		for _, test := range []struct {
			reference string
			code      model.Code
			says      string
		}{
			{"unused", model.CodeUnavailable, "alpha"},
			{"unused", model.CodeNotFound, "berth image ls"},
			{testImage, model.CodeConflict, "run run-1"},
		} {
			err := d.RemoveImage(t.Context(), test.reference)
			if model.CodeOf(err) != test.code || !strings.Contains(err.Error(), test.says) {
				t.Errorf("remove %s: %v", test.reference, err)
			}
		}
		for _, test := range []struct {
			fails error
			code  model.Code
		}{
			{nil, model.CodeInvalid}, // an empty archive
			{runtime.ErrUnavailable, model.CodeUnavailable},
			{errors.New("disk full"), model.CodeInternal},
		} {
			if test.fails != nil {
				h.FailNext("Import", test.fails)
			}
			if _, err := d.ImportImage(t.Context(), strings.NewReader(""), ""); model.CodeOf(err) != test.code {
				t.Errorf("import: %v, want code %s", err, test.code)
			}
		}
		stored, err := d.ImportImage(t.Context(), imageArchive(t, "imported"), "")
		if err != nil || len(stored) != 1 || len(c.nodeReports().images) != 2 || c.nodeReports().images[1] != stored[0] {
			t.Errorf("import gave %v, %v; the cluster knows of %v", stored, err, c.nodeReports().images)
		}
		c.configure(func() { c.deaf = true })
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if err := d.RemoveImage(ctx, "imported"); model.CodeOf(err) != model.CodeUnavailable {
			t.Errorf("while the cluster is away: %v", err)
		}
		d.stop(t)
		c.check(t)
	})
}

// imageArchive returns an OCI image layout with one empty image.
func imageArchive(t *testing.T, name string) io.Reader {
	t.Helper()
	digest := func(text string) string { return fmt.Sprintf("%x", sha256.Sum256([]byte(text))) }
	config := "{}"
	manifest := fmt.Sprintf(`{"config": {"digest": "sha256:%s"}}`, digest(config))
	files := map[string]string{
		"oci-layout":                       `{"imageLayoutVersion": "1.0.0"}`,
		"blobs/sha256/" + digest(config):   config,
		"blobs/sha256/" + digest(manifest): manifest,
		"index.json": fmt.Sprintf(`{"manifests": [{"digest": "sha256:%s", "annotations": {"org.opencontainers.image.ref.name": %q}}]}`,
			digest(manifest), name),
	}
	var b bytes.Buffer
	w := tar.NewWriter(&b)
	for path, text := range files {
		if err := w.WriteHeader(&tar.Header{Name: path, Mode: 0o644, Size: int64(len(text))}); err != nil {
			t.Fatal(err)
		}
		if _, err := w.Write([]byte(text)); err != nil {
			t.Fatal(err)
		}
	}
	if err := w.Close(); err != nil {
		t.Fatal(err)
	}
	return &b
}
