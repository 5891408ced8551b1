package metrics_test

import (
	"context"
	"fmt"
	"maps"
	"net/http/httptest"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"berth/gpu"
	"berth/gpu/gputest"
	"berth/internal/message"
	"berth/metrics"
	"berth/model"
	"berth/state"
	"berth/state/statetest"
)

// world is a state that tests change by commands, as the daemon does.
type world struct {
	t     testing.TB
	store *statetest.Store
	clock time.Time
	boots map[string]int64
}

func newWorld(t testing.TB) *world {
	w := &world{t: t, store: statetest.New(), clock: time.Now(), boots: map[string]int64{}}
	w.mustApply(model.RoleSystem, "", &state.InitCluster{ID: "c", Name: "test", Workspace: "ws-1"})
	return w
}

// mustApply applies a command one second after the previous command.
func (w *world) mustApply(role model.Role, by string, cmd state.Command) {
	w.t.Helper()
	if refused := w.apply(role, by, cmd); refused != nil {
		w.t.Fatal(refused)
	}
}

// apply returns the state's refusal, if any.
func (w *world) apply(role model.Role, by string, cmd state.Command) *model.Error {
	w.t.Helper()
	w.clock = w.clock.Add(time.Second)
	res, err := w.store.Propose(cmd, state.Caller{Role: role, Principal: by}, w.clock)
	if err != nil && res.Err == nil {
		w.t.Fatal(err)
	}
	return res.Err
}

func (w *world) applyAsAdmin(cmd state.Command) {
	w.t.Helper()
	w.mustApply(model.RoleClusterAdmin, "admin", cmd)
}

func (w *world) report(node string, r model.Report) {
	w.t.Helper()
	w.boots[node]++
	r.Node, r.Stamp = node, model.BootTimestamp{BootID: "boot", BoottimeMS: w.boots[node]}
	w.mustApply(model.RoleNode, node, &state.Report{Report: r})
}

// node adds a host with GPUs.
func (w *world) node(id, gpuType string, uuids ...string) {
	w.t.Helper()
	inventory := gpu.Inventory{Source: "nvml", DriverVersion: "550.54.15", CUDAVersion: "12.4", Devices: []gpu.Info{}}
	for i, uuid := range uuids {
		inventory.Devices = append(inventory.Devices, gpu.Info{UUID: uuid, Index: i, Type: gpuType, Model: "NVIDIA " + gpuType,
			Vendor: "NVIDIA", MemoryMiB: 15360, PCIBusID: fmt.Sprintf("00000000:%02X:00.0", i+1)})
	}
	w.report(id, model.Report{
		Facts: &model.NodeFacts{Name: "host", Arch: "amd64", Kernel: "6.1.0", Runtime: "containerd 1.6.20",
			CPUMilli: 64000, MemoryMiB: 262144, StorageMiB: 1048576, GPUSource: "nvml", DriverVersion: "550.54.15", CUDAVersion: "12.4"},
		Devices: &inventory, Ready: &model.Readiness{Ready: true},
	})
}

// create creates an instance with a run of the same name, on devices or pending.
func (w *world) create(run, in string, on *state.Suggestion, gpus int) {
	w.t.Helper()
	w.applyAsAdmin(&state.CreateInstance{
		ID: "i-" + run, Workspace: in, Name: run, Kind: model.KindInteractive, Start: true, Run: run,
		Resources: model.Resources{GPUCount: gpus, CPUMilli: 1500, MemoryMiB: 512, StorageMiB: 1024},
		Spec:      model.RunSpec{Image: "i", VolumePath: "/home"},
	})
	if on != nil {
		w.mustApply(model.RoleSystem, "", statetest.PlaceRun(run, *on))
	}
}

func suggestNode(node string, uuids ...string) *state.Suggestion {
	s := &state.Suggestion{Node: node}
	for _, uuid := range uuids {
		s.Devices = append(s.Devices, model.DeviceAllocation{UUID: uuid, Milli: gpu.MilliPerDevice})
	}
	return s
}

func (w *world) reportPhases(run, reason string, phases ...model.Phase) {
	w.t.Helper()
	r := w.store.View().Run(run)
	for _, p := range phases {
		w.report(r.Node, model.Report{Runs: []model.RunReport{{Run: run, Epoch: r.Epoch, Phase: p, Reason: reason}}})
	}
}

// reader is a fake driver with samples and events of the test.
type reader struct {
	*gputest.Fake
	status  gpu.DriverStatus
	samples func(context.Context) ([]gpu.Sample, error)
	events  []gpu.Event
	devices []gpu.Info
}

func (r *reader) Status() gpu.DriverStatus { return r.status }

func (r *reader) Inventory(context.Context) (gpu.Inventory, error) {
	return gpu.Inventory{Devices: r.devices}, nil
}

func (r *reader) Samples(ctx context.Context) ([]gpu.Sample, error) {
	if r.samples == nil {
		return nil, ctx.Err()
	}
	return r.samples(ctx)
}

func (r *reader) Events(_ context.Context, handle func(gpu.Event)) error {
	for _, e := range r.events {
		handle(e)
	}
	return nil
}

// fullSample returns a sample of all quantities, each with another value.
func fullSample(uuid string) gpu.Sample {
	values := map[gpu.Quantity]float64{
		gpu.Utilization: .97, gpu.MemoryUtilization: .41, gpu.MemoryUsed: 1 << 33, gpu.MemoryFree: 1 << 32, gpu.MemoryTotal: 3 << 32,
		gpu.Temperature: 64, gpu.MemoryTemperature: 71, gpu.Power: 251.5, gpu.PowerLimit: 400, gpu.Energy: 123456789.25,
		gpu.SMClock: 1.41e9, gpu.MemoryClock: 1.593e9, gpu.FanSpeed: .3, gpu.ECCCorrected: 2, gpu.ECCUncorrected: 1,
		gpu.PCIeWidth: 8, gpu.PCIeMaxWidth: 16, gpu.RetiredPagesCorrected: 5, gpu.RetiredPagesUncorrected: 2, gpu.RetirementPending: 0,
		gpu.ECCMode: 1, gpu.RemappedRowsUncorrected: 2,
		gpu.RemappedRows: 3, gpu.RemapPending: 1, gpu.RemapFailed: 0, gpu.PCIeReplays: 4, gpu.PCIeTX: 1.5e9, gpu.PCIeRX: 2.5e9,
		gpu.ThrottleReasons: 0x24, gpu.RecoveryAction: 1,
	}
	return gpu.Sample{UUID: uuid, Values: values}
}

// config returns the configuration of the leader on node n.
func config(w *world, n string, r gpu.Driver) metrics.Config {
	ready := make(chan struct{})
	close(ready)
	return metrics.Config{
		Ready: ready, Version: "1.2.3", Node: n, View: func() state.View { return w.store.View() }, GPU: r, NodeName: "host",
		Raft: func() metrics.Raft {
			return metrics.Raft{Leader: true, HasLeader: true, Term: 2, TermsLed: 1, CommitIndex: 9, AppliedIndex: 8, SnapshotIndex: 5}
		},
		Agent: func() metrics.Agent {
			return metrics.Agent{Starts: 1, Adoptions: 2, Ends: 3, Kills: 4, Reaped: 5, GoAheads: 9, Reports: 6, ReportFailures: 7, Runs: 10, Orphans: 8,
				Pulls: 2, PullTime: 90 * time.Second}
		},
		Disks: func(context.Context) ([]metrics.Disk, error) {
			return []metrics.Disk{{Name: "data", Size: 1000, Free: 600}, {Name: "images", Size: 2000, Free: 300}}, nil
		},
		RunSamples: func() []model.RunSample {
			return []model.RunSample{
				{Run: "run-1", Values: map[gpu.Quantity]float64{model.RunCPU: 1.5,
					model.RunMemoryUsed: 3 << 28, model.RunGPUUtilization: 0.93, model.RunGPUMemoryUsed: 1 << 30}},
				{Run: "run-4", Values: map[gpu.Quantity]float64{model.RunCPU: 0}},
			}
		},
		GPUSamples: func() []gpu.Sample {
			var samples []gpu.Sample
			for d := range w.store.View().NodeDevices(n) {
				sample := gpu.Sample{UUID: d.UUID}
				if d.State == gpu.Held {
					sample.IdleSince = time.Now().Add(-5 * time.Minute)
				}
				samples = append(samples, sample)
			}
			return samples
		},
		Guard:   func(context.Context) (metrics.Guard, error) { return metrics.Guard{Entries: 3, HasError: true}, nil },
		History: func() metrics.History { return metrics.History{Retention: 90 * 24 * time.Hour, Failed: true} },
		Deliveries: func() map[string]metrics.DeliveryCount {
			return map[string]metrics.DeliveryCount{"slack": {Delivered: 3, Failed: 1}}
		},
		Warnings: func() []model.StatusWarning {
			w := model.StatusWarning{Severity: model.SeverityError, Code: model.WarningNodeCheck, Reason: "disk-data", Text: message.New("full")}
			return []model.StatusWarning{w, w}
		},
		Snapshots: func() metrics.Snapshots { return metrics.Snapshots{Latest: time.Unix(1_767_225_600, 0), Failed: true} },
	}
}

// scrape returns the answer to GET /metrics.
func scrape(t testing.TB, m *metrics.Metrics) string {
	t.Helper()
	got := httptest.NewRecorder()
	m.Handler().ServeHTTP(got, httptest.NewRequest("GET", "/metrics", nil))
	if got.Code != 200 {
		t.Fatalf("%d %s", got.Code, got.Body)
	}
	return got.Body.String()
}

// series returns the values of a scrape by name and labels.
func series(t testing.TB, text string) map[string]float64 {
	t.Helper()
	all := map[string]float64{}
	for line := range strings.Lines(text) {
		if strings.HasPrefix(line, "#") {
			continue
		}
		line = strings.TrimSpace(line)
		cut := strings.LastIndexByte(line, ' ')
		value, err := strconv.ParseFloat(line[cut+1:], 64)
		if err != nil {
			t.Fatalf("%q: %v", line, err)
		}
		all[line[:cut]] = value
	}
	return all
}

// seriesOf returns the series of some metrics.
func seriesOf(all map[string]float64, families ...string) map[string]float64 {
	out := maps.Clone(all)
	maps.DeleteFunc(out, func(name string, _ float64) bool { return !slices.Contains(families, family(name)) })
	return out
}

func family(series string) string {
	name, _, _ := strings.Cut(series, "{")
	return name
}
