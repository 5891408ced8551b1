package attacks

import (
	"context"
	"fmt"
	"io/fs"
	"log/slog"
	"path/filepath"
	"strings"
	"testing"

	"berth/api/client"
	"berth/cluster"
	"berth/cluster/trust"
	"berth/gpu"
	"berth/internal/message"
	"berth/model"
	"berth/test/support/daemon"
	"berth/test/support/ports"
	"berth/test/support/tier"
)

// startWorker joins a worker to the daemon's cluster. The test decides what the worker reports.
func startWorker(t *testing.T, d *daemon.Daemon, name string) (w *cluster.Worker, node string) {
	t.Helper()
	dir, _ := joinHost(t, d, trust.Worker, name)
	node, err := cluster.LoadNodeID(dir)
	if err != nil {
		t.Fatal(err)
	}
	if w, err = cluster.OpenWorker(dir, slog.New(slog.DiscardHandler)); err != nil {
		t.Fatal(err)
	}
	w.SetAgent(nil)
	ctx, cancel := context.WithCancel(context.Background())
	ended := make(chan error, 1)
	go func() { ended <- w.Run(ctx) }()
	t.Cleanup(func() { cancel(); <-ended })
	d.Eventually("the worker is connected", func(ctx context.Context) error { return w.Heartbeat(ctx, model.Heartbeat{Node: node}) })
	return w, node
}

// sendReport sends a report until the server answers, as an agent does. On a busy host, connections break.
func sendReport(d *daemon.Daemon, w *cluster.Worker, r model.Report) (refused error) {
	d.T.Helper()
	d.Eventually("the server answers a report", func(ctx context.Context) error {
		refused = w.Report(ctx, r)
		if model.CodeOf(refused) == model.CodeUnavailable {
			return refused
		}
		return nil
	})
	return refused
}

// TestForgedReports sends reports with the certificate of a worker: about the GPUs, the name and
// the runs of another node, and reports of many MiB.
func TestForgedReports(t *testing.T) {
	tier.Invariant(t)
	t.Parallel()
	d := daemon.New(t, "--tls-listen", ports.Reserve(t))
	d.Up()
	nodes, err := d.Client.Nodes.List(t.Context(), client.ListOptions{})
	if err != nil {
		t.Fatal(err)
	}
	victim := nodes.Items[0]
	devices, err := d.Client.Devices.List(t.Context(), client.ListOptions{})
	if err != nil || len(devices.Items) == 0 {
		t.Fatalf("the GPUs: %+v, %v", devices, err)
	}
	w, eve := startWorker(t, d, "eve")
	stamp := model.BootTimestamp{BootID: "boot-1", BoottimeMS: 1}

	inventory := &gpu.Inventory{Source: "nvml", Devices: []gpu.Info{{UUID: "GPU-of-eve", Parent: devices.Items[0].UUID}}}
	for _, device := range devices.Items {
		inventory.Devices = append(inventory.Devices, device.Info)
	}
	if err := sendReport(d, w, model.Report{Node: eve, Stamp: stamp, Devices: inventory, Ready: &model.Readiness{Ready: true},
		Facts: &model.NodeFacts{Name: victim.Name, CPUMilli: 1, MemoryMiB: 1}}); err != nil {
		t.Fatal(err)
	}
	if devices, err = d.Client.Devices.List(t.Context(), client.ListOptions{}); err != nil {
		t.Fatal(err)
	}
	for _, device := range devices.Items {
		if want := map[bool]string{true: eve, false: victim.ID}[device.UUID == "GPU-of-eve"]; device.Node != want {
			t.Errorf("GPU %s has moved to %s", device.UUID, device.Node)
		}
	}
	if n, err := d.Client.Nodes.Get(t.Context(), victim.Name); err != nil || n.ID != victim.ID {
		t.Errorf("the name %s means node %+v, %v", victim.Name, n, err)
	}
	if n, err := d.Client.Nodes.Get(t.Context(), eve); err != nil || n.Name != "eve" || n.Facts.Name != "eve" {
		t.Errorf("the worker has another name: %+v, %v", n, err)
	}
	victimStamp := d.State().Node(victim.ID).Stamp
	if err := sendReport(d, w, model.Report{Node: victim.ID, Stamp: victimStamp, Ready: &model.Readiness{}}); model.CodeOf(err) != model.CodeDenied {
		t.Errorf("a report in the name of another node: %v", err)
	}

	before := size(t, d.Data())
	for _, length := range []int{1 << 20, 8 << 20} {
		for range 3 {
			if err := sendReport(d, w, model.Report{Node: eve, Stamp: stamp, Ready: &model.Readiness{Text: message.Plain(strings.Repeat("x", length))}}); err == nil {
				t.Fatalf("a message of %d bytes is accepted", length)
			}
		}
	}
	if grown := size(t, d.Data()) - before; grown > 2<<20 {
		t.Errorf("refused reports have added %d KiB to the disk of the server", grown>>10)
	}
	d.Eventually("operators see that reports are refused", func(ctx context.Context) error {
		// A node without recent heartbeats has the reason "unreachable". Heartbeats with an old timestamp don't count.
		stamp.BoottimeMS++
		if err := w.Heartbeat(ctx, model.Heartbeat{Node: eve, Stamp: stamp}); err != nil {
			return err
		}
		n, err := d.Client.Nodes.Get(ctx, eve)
		if err == nil && n.Reason != "report_refused" {
			err = fmt.Errorf("the reason is %q", n.Reason)
		}
		return err
	})
}

// A worker invents a GPU that no other host has, to get the runs of others with their secrets.
func TestInventedHardware(t *testing.T) {
	tier.Invariant(t)
	t.Parallel()
	d := daemon.New(t, "--tls-listen", ports.Reserve(t))
	d.Up()
	d.Prepare()
	w, eve := startWorker(t, d, "eve")
	report := model.Report{Node: eve, Stamp: model.BootTimestamp{BootID: "boot-1", BoottimeMS: 1}, Devices: &gpu.Inventory{}, Ready: &model.Readiness{Ready: true},
		Facts: &model.NodeFacts{Name: "eve", GPUSource: "nvml", CPUMilli: 64_000, MemoryMiB: 1 << 20, StorageMiB: 1 << 20}}
	// The first report of a new worker isn't trusted either.
	report.Devices.Devices = []gpu.Info{{UUID: "GPU-invented", Vendor: "NVIDIA", Type: "B900", MemoryMiB: 1 << 20}}
	if err := sendReport(d, w, report); err != nil {
		t.Fatal(err)
	}
	d.Run("up", "-d", "victim", "--template", "demo", "--gpus", "1", "--gpu-type", "B900")
	victim := d.WaitStatus("victim", model.StatusPending, model.ReasonWaitingForAcceptance)
	for command, want := range map[string]string{
		"status": "berth admin node accept eve", "get victim": "berth admin node accept eve", "admin node get eve": "NVIDIA B900 with 1 TiB (GPU-invented)",
		"admin device ls": "hasn't been accepted", "admin device get GPU-invented": "berth admin node accept eve", "events": "node.hardware_waiting",
	} {
		if out := d.Run(strings.Fields(command)...); !strings.Contains(out, want) {
			t.Errorf("berth %s doesn't say %q:\n%s", command, want, out)
		}
	}
	member := d.As("anna", model.RoleOwner)
	if n, err := member.Nodes.Get(t.Context(), "eve"); err != nil || n.Waiting == nil || n.Waiting.Items != nil {
		t.Errorf("a member sees %+v, %v", n, err)
	}
	if _, err := member.Nodes.DoWith(t.Context(), "eve", "accept", model.AcceptNodeRequest{}); model.CodeOf(err) != model.CodeDenied {
		t.Errorf("a member accepts the hardware: %v", err)
	}
	var view model.AssignmentView
	hasRuns := func(want int) func(context.Context) error {
		return func(ctx context.Context) (err error) {
			report.Stamp.BoottimeMS++
			if err := w.Heartbeat(ctx, model.Heartbeat{Node: eve, Stamp: report.Stamp}); err != nil {
				return err
			}
			view, err = w.Assignments(ctx, gpu.Epoch{})
			if err == nil && len(view.Upsert) != want {
				err = fmt.Errorf("the worker has %d runs", len(view.Upsert))
			}
			return err
		}
	}
	d.Eventually("the worker has no run", hasRuns(0))
	if r := d.RunWithInput("", "admin", "node", "accept", "eve"); r.Code != 0 || !strings.Contains(r.Stderr, "GPU-invented") {
		t.Errorf("berth admin node accept: %+v", r)
	}
	d.Eventually("the worker has the run", hasRuns(1))

	if _, err := d.Client.Instances.Do(t.Context(), victim.ID, "stop"); err != nil {
		t.Fatal(err)
	}
	run := view.Upsert[0]
	if err := sendReport(d, w, model.Report{Node: eve, Stamp: report.Stamp, Runs: []model.RunReport{{Run: run.Run, Epoch: run.Epoch, Phase: model.PhaseStopped}},
		Released: []model.DeviceRelease{{Device: "GPU-invented", Run: run.Run, Epoch: run.Epoch}}}); err != nil {
		t.Fatal(err)
	}
}

// size returns the size of all files below a directory.
func size(t *testing.T, dir string) (bytes int64) {
	t.Helper()
	err := filepath.WalkDir(dir, func(_ string, entry fs.DirEntry, err error) error {
		if err != nil || entry.IsDir() {
			return nil //nolint:nilerr // the daemon may delete files meanwhile
		}
		if info, err := entry.Info(); err == nil {
			bytes += info.Size()
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	return bytes
}
