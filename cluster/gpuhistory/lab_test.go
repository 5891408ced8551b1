package gpuhistory

import (
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"berth/gpu"
	"berth/model"
	"berth/model/timeline"
	"berth/state"
	"berth/state/statetest"
)

// start is the time at which each lab begins; also the first time of testing/synctest.
var start = time.Date(2000, 1, 1, 0, 0, 0, 0, time.UTC)

// rate is the price of a GPU: 1000 micro-USD a second.
const rate = 3_600_000

var (
	system  = state.Caller{Role: model.RoleSystem, Principal: "leader"}
	discard = slog.New(slog.DiscardHandler)
)

// lab is a cluster whose hosts have 4 GPUs each. Its store sees each change of the state.
type lab struct {
	*statetest.Store
	t       testing.TB
	now     time.Time
	dir     string
	history *Store
}

func newLab(t testing.TB, hosts ...string) *lab {
	l := &lab{Store: statetest.New(), t: t, now: start, dir: t.TempDir()}
	l.history = Open(l.dir, discard)
	l.do(system, &state.InitCluster{ID: "cluster", Name: "test", Workspace: "lab"})
	l.admin(&state.SetPrice{Resource: "gpu", GPUType: "*", Amount: rate})
	for i, host := range hosts {
		if i > 0 {
			l.do(system, &state.CreateToken{ID: host, Role: model.NodeServer, Hash: "h"})
			l.do(system, &state.AdmitNode{Token: host, Secret: "h", Node: host, Name: host, Role: model.NodeServer, Address: host + ":1", Key: host})
		}
		l.report(host, model.Report{
			Facts: &model.NodeFacts{Name: host, BootID: "boot", CPUMilli: 64000,
				MemoryMiB: 1 << 20, StorageMiB: 1 << 20, GPUSource: "simulated", Sharing: "timeslice"},
			Devices: &gpu.Inventory{Source: "simulated", Devices: gpusOf(host, 4)}, Ready: &model.Readiness{Ready: true},
			Images: &[]model.NodeImage{{Reference: "demo:latest", Digest: "sha256:0", Size: 1}},
		})
		l.do(system, &state.SetReachable{Node: host, Reachable: true})
	}
	return l
}

// uuid returns UUIDs whose order differs from the order of the indexes.
func uuid(host string, index int) string { return fmt.Sprintf("GPU-%s-%d", host, 9-index) }

func gpusOf(host string, count int) (all []gpu.Info) {
	for i := range count {
		all = append(all, gpu.Info{UUID: uuid(host, i), Index: i, Model: "NVIDIA H100", Type: "H100", Vendor: "NVIDIA", MemoryMiB: 80_000, NUMANode: -1})
	}
	return all
}

func (l *lab) do(by state.Caller, cmd state.Command) {
	l.t.Helper()
	l.MustPropose(l.t, cmd, by, l.now)
	l.history.Observe(l.View(), l.now)
}

func (l *lab) admin(cmd state.Command) { l.t.Helper(); l.do(statetest.Admin("anna"), cmd) }

func (l *lab) pass(d time.Duration) { l.now = l.now.Add(d) }

func (l *lab) report(host string, r model.Report) {
	l.t.Helper()
	r.Node, r.Stamp = host, model.BootTimestamp{BootID: "boot", BoottimeMS: l.now.Sub(start).Milliseconds() + 1}
	l.do(statetest.Node(host), &state.Report{Report: r})
}

// run starts an instance on whole GPUs. The id of its run is "run-" and the name.
func (l *lab) run(name, host string, indexes ...int) {
	l.t.Helper()
	var devices []model.DeviceAllocation
	for _, index := range indexes {
		devices = append(devices, model.DeviceAllocation{UUID: uuid(host, index), Milli: gpu.MilliPerDevice})
	}
	l.runOn(name, host, model.Resources{GPUCount: len(indexes)}, devices...)
}

func (l *lab) runOn(name, host string, needs model.Resources, devices ...model.DeviceAllocation) {
	l.t.Helper()
	needs.CPUMilli, needs.MemoryMiB = 1000, 512
	l.admin(&state.CreateInstance{ID: "id-" + name, Run: "run-" + name, Workspace: "lab", Name: name, Template: model.TemplateRef{Name: "plain"}, Resources: needs,
		Kind: model.KindInteractive, Start: true, Spec: model.RunSpec{Image: "demo:latest", ImageDigest: "sha256:0", Stoppable: true}})
	l.do(system, statetest.PlaceRun("run-"+name, state.Suggestion{Node: host, Devices: devices}))
	run := l.View().Run("run-" + name)
	if run.Phase != model.PhaseAssigned {
		l.t.Fatalf("%s has no place: %s", name, run.Message)
	}
	l.report(host, model.Report{Runs: []model.RunReport{{Run: run.ID, Epoch: run.Epoch, Phase: model.PhaseRunning, Reason: "running"}}})
}

// end ends the run of an instance, with the idle time that its node has counted.
func (l *lab) end(name string, idle time.Duration) {
	l.t.Helper()
	run := l.View().Run("run-" + name)
	r := model.Report{Runs: []model.RunReport{{Run: run.ID, Epoch: run.Epoch, Phase: model.PhaseSucceeded, Reason: "exited", ExitCode: new(0),
		LivedMS: l.now.Sub(run.Times.Running).Milliseconds(), Unused: model.UnusedTime{IdleMS: idle.Milliseconds()}}}}
	for _, d := range run.Devices {
		r.Released = append(r.Released, model.DeviceRelease{Device: d.UUID, Run: run.ID, Epoch: run.Epoch})
	}
	l.report(run.Node, r)
}

// measure lets time pass while a host reports loads by UUID. A load of 0 is idle since the beginning of that time.
func (l *lab) measure(host string, d time.Duration, loads map[string]float64) {
	for since := l.now; l.now.Before(since.Add(d)); l.pass(sampleInterval) {
		var samples []gpu.Sample
		for device, load := range loads {
			r := gpu.Sample{UUID: device, At: l.now, Values: map[gpu.Quantity]float64{gpu.Utilization: load}}
			if load == 0 {
				r.IdleSince = since
			}
			samples = append(samples, r)
		}
		l.history.AddSamples(l.View(), host, samples, l.now)
	}
}

var seesAll = Reader{CanSee: func(string) bool { return true }, LatestEnd: (*model.Run).LatestEnd}

func (l *lab) ask(q timeline.Query) *timeline.Timeline {
	l.t.Helper()
	answer, err := l.history.Timeline(l.View(), l.now, q, seesAll)
	if err != nil {
		l.t.Fatal(err)
	}
	return answer
}

// restart saves the history and reads the file into a new store.
func (l *lab) restart() {
	l.t.Helper()
	if err := l.history.Save(); err != nil {
		l.t.Fatal(err)
	}
	l.history = Open(l.dir, discard)
}

// describe returns a line for each run, idle span and outage. Times count from the start.
func describe(answer *timeline.Timeline) (lines []string) {
	period := func(from, until time.Time) string {
		if until.IsZero() {
			return from.Sub(start).String() + "-"
		}
		return from.Sub(start).String() + "-" + until.Sub(start).String()
	}
	for _, h := range answer.Nodes {
		for _, r := range h.Runs {
			line := fmt.Sprintf("%s %v %s %s", h.Name, r.GPUs, period(r.From, r.Until), r.Name)
			if r.FractionMilli > 0 {
				line = strings.TrimSpace(fmt.Sprintf("%s %d/1000 %s", line, r.FractionMilli, r.Slice))
			}
			if r.Count > 0 {
				line += fmt.Sprintf(" x%d", r.Count)
			}
			lines = append(lines, line)
			for _, i := range r.Idle {
				lines = append(lines, fmt.Sprintf("  idle %v %s %d", i.GPUs, period(i.From, i.Until), i.Cost))
			}
		}
		for _, o := range h.Outages {
			lines = append(lines, fmt.Sprintf("%s %v %s %s: %s %d", h.Name, o.GPUs, period(o.From, o.Until), o.Kind, o.Cause, o.Cost))
		}
	}
	return lines
}

// expect compares all that has happened since the start.
func (l *lab) expect(want ...string) {
	l.t.Helper()
	same(l.t, want, describe(l.ask(timeline.Query{From: start, To: l.now.Add(time.Second), StepSeconds: 60})))
}

func same[T any](t testing.TB, want, got T) {
	t.Helper()
	if diff := cmp.Diff(want, got); diff != "" {
		t.Errorf("-want +got:\n%s", diff)
	}
}
