package gpuhistory

import (
	"bytes"
	"compress/gzip"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"berth/gpu"
	"berth/internal/message"
	"berth/model"
	"berth/model/timeline"
	"berth/state"
	"berth/state/statetest"
	"berth/test/support/tier"
)

const unknown = timeline.UnknownLoad

func TestRunsOutliveTheState(t *testing.T) {
	l := newLab(t, "a", "b")
	l.run("train", "a", 3, 0)
	l.pass(time.Minute)
	l.run("nb", "b", 1)
	l.pass(9 * time.Minute)
	l.end("train", 0)
	l.end("nb", 0)
	l.admin(&state.DeleteInstance{ID: "id-train"})
	l.admin(&state.DeleteInstance{ID: "id-nb"})
	l.restart() // the state still has the runs, but not their names
	l.expect("a [0 3] 0s-10m0s train", "b [1] 1m0s-10m0s nb")

	l.pass(time.Hour)
	l.do(system, &state.FoldHistory{Before: l.now.UnixMicro(), Runs: []string{"run-train"}})
	l.admin(&state.RemoveNode{Node: "b"})
	l.restart()
	l.expect("a [0 3] 0s-10m0s train", "b [1] 1m0s-10m0s nb")
	hosts := l.ask(timeline.Query{}).Nodes
	same(t, timeline.LaneRun{GPUs: []int{0, 3}, From: start, Until: start.Add(10 * time.Minute), Run: "run-train", Name: "train", Owner: "anna", Workspace: "lab",
		WorkspaceSlug: "default", Kind: model.KindInteractive, Phase: model.PhaseSucceeded, Rate: 2 * rate, Cost: 1_200_000}, hosts[0].Runs[0])
	if b := hosts[1]; !b.IsRemoved || len(b.Lanes) != 1 || b.Lanes[0].Type != "H100" {
		t.Errorf("the removed host: %+v", b)
	}
	if hosts = l.ask(timeline.Query{From: start.Add(10 * time.Minute)}).Nodes; len(hosts) != 1 || len(hosts[0].Runs) != 0 {
		t.Errorf("after the runs: %+v", hosts)
	}
}

// A restored backup lacks a run that the history has as running.
func TestRunThatTheStateHasLost(t *testing.T) {
	l := newLab(t, "a")
	l.run("nb", "a", 0)
	l.restart()
	l.pass(time.Hour)
	l.Store = newLab(t, "a").Store
	l.expect("a [0] 0s-1h0m0s nb")
}

func TestFilters(t *testing.T) {
	l := newLab(t, "a", "b")
	l.run("one", "a", 1, 2)
	l.run("two", "a", 0)
	l.run("three", "b", 0)
	l.pass(time.Minute)
	same(t, []string{"b [0] 0s- three"}, describe(l.ask(timeline.Query{Node: "b"})))
	answer := l.ask(timeline.Query{Instance: "id-one"})
	same(t, []string{"a [1 2] 0s- one"}, describe(answer))
	if len(answer.Nodes) != 1 || len(answer.Nodes[0].Lanes) != 2 {
		t.Errorf("the lanes of an instance: %+v", answer.Nodes)
	}
	same(t, timeline.Lane{Index: 3, UUID: uuid("a", 3), Type: "H100", Rate: rate, IsFree: true, Load: []byte{}, LoadMin: []byte{}, LoadMax: []byte{}},
		l.ask(timeline.Query{}).Nodes[0].Lanes[3])
}

func TestFractionsAndSlices(t *testing.T) {
	l := newLab(t, "a")
	gpus := gpusOf("a", 4)
	gpus[2].Unusable = "MIG is enabled"
	slice := gpus[2].NewSlice("3g.40gb", 40_000)
	slice.UUID, slice.Index = "MIG-1", 0
	l.report("a", model.Report{Devices: &gpu.Inventory{Source: "simulated", Devices: append(gpus, slice)}})
	l.runOn("half", "a", model.Resources{GPUCount: 1, GPUType: slice.Type}, model.DeviceAllocation{UUID: "MIG-1", Milli: 1000})
	for _, name := range []string{"x", "y"} {
		l.runOn(name, "a", model.Resources{GPUCount: 1, GPUFraction: 250}, model.DeviceAllocation{UUID: uuid("a", 1), Milli: 250})
	}
	l.measure("a", 2*time.Minute, map[string]float64{"MIG-1": 0.8, uuid("a", 1): 0})
	l.end("half", 0)
	l.report("a", model.Report{Devices: &gpu.Inventory{Source: "simulated", Devices: gpusOf("a", 4)}}) // the slice is destroyed
	same(t, []byte{40, 40}, l.ask(timeline.Query{From: start, StepSeconds: 60}).Nodes[0].Lanes[2].Load)
	l.restart()
	l.expect("a [2] 0s-2m0s half 500/1000 3g.40gb", "a [1] 0s- x 250/1000", "  idle [1] 0s-2m0s 15000", "a [1] 0s- y 250/1000", "  idle [1] 0s-2m0s 15000")
}

func TestLoad(t *testing.T) {
	l := newLab(t, "a", "b")
	first := uuid("a", 0)
	l.measure("a", 30*time.Second, map[string]float64{first: 1})
	l.measure("a", 30*time.Second, map[string]float64{first: 0.5})
	l.measure("a", time.Minute, map[string]float64{first: 0})
	l.measure("b", time.Minute, map[string]float64{first: 1}) // a host can't report the GPUs of other hosts
	l.measure("a", time.Minute, map[string]float64{first: 7})
	lane := func(step int64) timeline.Lane {
		return l.ask(timeline.Query{From: start, To: start.Add(time.Hour), StepSeconds: step}).Nodes[0].Lanes[0]
	}
	same(t, []byte{75, 0, unknown, 100}, lane(60).Load)
	same(t, []byte{38, 100}, lane(120).Load)
	same(t, new(100), lane(60).LoadNow)
	l.pass(time.Minute)
	same(t, nil, lane(60).LoadNow)
}

// One sample survives the mean of its minute, the file, the quarter of an hour that replaces the minute, and a long step.
func TestLoadKeepsExtremes(t *testing.T) {
	l := newLab(t, "a")
	for _, load := range []float64{0.5, 0.97, 0.5, 0.03, 0.5} {
		length := sampleInterval
		if load == 0.5 {
			length = 2 * time.Minute
		}
		l.measure("a", length, map[string]float64{uuid("a", 0): load})
	}
	check := func() {
		t.Helper()
		l.restart()
		lane := l.ask(timeline.Query{From: start, To: start.Add(time.Hour), StepSeconds: 3600}).Nodes[0].Lanes[0]
		same(t, [][]byte{{50}, {3}, {97}}, [][]byte{lane.Load, lane.LoadMin, lane.LoadMax})
	}
	check()
	l.now = start.Add(7 * 24 * time.Hour)
	l.history.prune(l.now)
	l.history.file.appendBudget = -1
	check()
}

func TestRestartWithinAMinuteKeepsItsLoad(t *testing.T) {
	l := newLab(t, "a")
	l.measure("a", 30*time.Second, map[string]float64{uuid("a", 0): 1})
	l.restart()
	l.measure("a", 30*time.Second, map[string]float64{uuid("a", 0): 0})
	same(t, []byte{57}, l.ask(timeline.Query{From: start, StepSeconds: 60}).Nodes[0].Lanes[0].Load)
}

func TestIdleAgreesWithTheLedger(t *testing.T) {
	l := newLab(t, "a")
	l.run("nb", "a", 0, 1)
	measure := func(d time.Duration, first, second float64) {
		l.measure("a", d, map[string]float64{uuid("a", 0): first, uuid("a", 1): second})
	}
	measure(time.Minute, 0, 0) // a pause
	measure(time.Minute, 1, 1)
	l.expect("a [0 1] 0s- nb")
	measure(3*time.Minute, 0, 0)
	l.expect("a [0 1] 0s- nb", "  idle [0 1] 2m0s- 240000")
	measure(time.Minute, 1, 1)
	measure(4*time.Minute, 1, 0)
	l.expect("a [0 1] 0s- nb", "  idle [0 1] 2m0s-5m0s 240000", "  idle [1] 6m0s- 180000")
	same(t, 420_000, l.ask(timeline.Query{}).Nodes[0].Runs[0].IdleCost)

	l.end("nb", 2*time.Minute+3*time.Minute/2+time.Second) // the node has counted a second more
	l.restart()
	l.expect("a [0 1] 0s-10m0s nb", "  idle [0 1] 2m0s-5m0s 241000", "  idle [1] 6m0s-10m0s 181000")
	var ledger int64
	for entry := range l.View().Costs(l.now).RunLedger("run-nb") {
		ledger += model.Cost(entry.Rate, entry.Unused.IdleMS)
	}
	same(t, 422_000, ledger)
	same(t, ledger, l.ask(timeline.Query{}).Nodes[0].Runs[0].IdleCost)
}

func TestIdleOnAHostWithAWrongClock(t *testing.T) {
	l := newLab(t, "a")
	l.run("nb", "a", 0)
	l.pass(time.Hour)
	at := l.now.Add(5 * time.Hour)
	l.history.AddSamples(l.View(), "a", []gpu.Sample{{UUID: uuid("a", 0), At: at,
		IdleSince: at.Add(-11 * time.Minute), Values: map[gpu.Quantity]float64{gpu.Utilization: 0}}}, l.now)
	l.expect("a [0] 0s- nb", "  idle [0] 49m0s- 600000")
}

// A time.Duration ends at 292 years. With times beyond, a worker could make any number of long idle spans.
func TestIdleTimesOfALyingWorker(t *testing.T) {
	l := newLab(t, "a")
	l.run("nb", "a", 0)
	l.pass(time.Hour)
	var samples []gpu.Sample
	for i := range 100 {
		at := l.now.AddDate(1000+i, 0, 0)
		samples = append(samples, gpu.Sample{UUID: uuid("a", 0), At: at, IdleSince: at.AddDate(0, -6, 0), Values: map[gpu.Quantity]float64{gpu.Utilization: 0}})
	}
	l.history.AddSamples(l.View(), "a", samples, l.now)
	same(t, []Idle{{Run: "run-nb", From: start, Until: l.now.Add(sampleInterval)}}, l.history.idle["run-nb"])
}

// A server that was cut off for days gets a state without a run whose end the server has missed.
func TestRunThatTheStateHasForgotten(t *testing.T) {
	l := newLab(t, "a")
	active := Run{Node: "a", LaneRun: timeline.LaneRun{Run: "old", Name: "old", Workspace: "lab", GPUs: []int{0}, From: start}}
	l.history.AddRun(active)
	l.pass(72 * time.Hour)
	l.run("new", "a", 0)
	l.expect("a [0] 0s-72h0m0s old", "a [0] 72h0m0s- new")

	guess, known := *l.history.runs["old"], active
	known.Until, known.Phase = start.Add(time.Hour), model.PhaseSucceeded
	l.history.AddRun(known) // the servers copy from each other, in any order
	l.history.AddRun(guess)
	l.expect("a [0] 0s-1h0m0s old", "a [0] 72h0m0s- new")
}

func TestOutages(t *testing.T) {
	l := newLab(t, "a", "b")
	l.pass(time.Minute)
	l.report("a", model.Report{Health: []model.DeviceHealth{{Device: uuid("a", 3), Health: gpu.Unhealthy, Reason: "xid_48", Severity: gpu.Broken,
		Text: message.New("a double-bit memory error").Advise("reset the GPU")}}})
	l.do(system, &state.SetReachable{Node: "b"})
	l.pass(59 * time.Second)
	l.do(system, &state.SetReachable{Node: "b", Reachable: true}) // too short
	l.pass(time.Second)
	l.do(system, &state.SetReachable{Node: "b"})
	l.pass(time.Minute)
	l.expect("a [3] 1m0s- broken: a double-bit memory error 120000", "b [0 1 2 3] 2m0s- down: node unreachable 240000")
	if hosts := l.ask(timeline.Query{}).Nodes; hosts[0].Lanes[3].IsFree || hosts[1].Lanes[0].IsFree || !hosts[0].Lanes[2].IsFree {
		t.Errorf("free GPUs: %+v", hosts)
	}

	l.restart() // both outages end while the server is off
	l.MustPropose(t, &state.SetReachable{Node: "b", Reachable: true}, system, l.now)
	l.pass(time.Minute)
	l.MustPropose(t, &state.Report{Report: model.Report{Node: "a", Stamp: model.BootTimestamp{BootID: "boot", BoottimeMS: 1 << 30},
		Health: []model.DeviceHealth{{Device: uuid("a", 3), Health: gpu.Healthy}}}}, statetest.Node("a"), l.now)
	l.pass(time.Minute)
	l.admin(&state.CordonNode{Node: "a", On: true})
	l.pass(time.Minute)
	l.admin(&state.CordonNode{Node: "a"})
	l.restart()
	l.expect("a [3] 1m0s-4m0s broken: a double-bit memory error 180000", "a [0 1 2 3] 5m0s-6m0s maintenance: node cordoned 240000",
		"b [0 1 2 3] 2m0s-3m0s down: node unreachable 240000")
}

// After a boot without GPU 1, the driver gives the index 1 to another GPU.
func TestMissingGPUKeepsALane(t *testing.T) {
	l := newLab(t, "a")
	gpus := gpusOf("a", 4)
	gpus[2].Index, gpus[3].Index = 1, 2
	l.report("a", model.Report{Devices: &gpu.Inventory{Source: "simulated", Devices: []gpu.Info{gpus[0], gpus[2], gpus[3]}}})
	l.expect("a [3] 0s- broken: driver no longer lists the GPU 0")
}

func TestShortRunsAreJoined(t *testing.T) {
	l := newLab(t, "a")
	for i, owner := range []string{"anna", "anna", "anna", "bob", "anna"} {
		from := start.Add(time.Duration(i) * 10 * time.Minute)
		l.history.AddRun(Run{Node: "a",
			LaneRun: timeline.LaneRun{Run: fmt.Sprint(i), Instance: fmt.Sprint("sweep_", i), Name: fmt.Sprint("sweep_", i), Array: "sweep",
				Owner: owner, Workspace: "lab", GPUs: []int{0}, From: from, Until: from.Add(9 * time.Minute), Cost: 5}})
	}
	l.pass(time.Hour)
	answer := l.ask(timeline.Query{StepSeconds: 600})
	same(t, []string{"a [0] 0s-29m0s sweep x3", "a [0] 30m0s-39m0s sweep_3", "a [0] 40m0s-49m0s sweep_4"}, describe(answer))
	same(t, 15, answer.Nodes[0].Runs[0].Cost)
	same(t, 5, len(describe(l.ask(timeline.Query{StepSeconds: 540}))))
}

func TestPeriods(t *testing.T) {
	tier.Invariant(t)
	l := newLab(t, "a")
	l.measure("a", 10*time.Minute, map[string]float64{uuid("a", 0): 1})
	year := func(y int) time.Time { return time.Date(y, 1, 1, 0, 0, 1, 0, time.UTC) }
	for want, q := range map[string]timeline.Query{
		"must be after start time": {From: start, To: start},
		"must be in the past":      {From: l.now.Add(time.Second)},
		"after 1970":               {From: year(1900), To: year(1960)},
	} {
		if _, err := l.history.Timeline(l.View(), l.now, q, seesAll); err == nil ||
			model.ErrorOf(err).Code != model.CodeInvalid || !strings.Contains(err.Error(), want) {
			t.Errorf("%+v: %v, want %q", q, err, want)
		}
	}
	answer := l.ask(timeline.Query{From: start.Add(150 * time.Second), StepSeconds: 61})
	if answer.StepSeconds != 120 || !answer.From.Equal(start.Add(2*time.Minute)) || len(answer.Nodes[0].Lanes[0].Load) != 4 {
		t.Errorf("rounding: %+v", answer)
	}
	same(t, 60, l.ask(timeline.Query{From: l.now.Add(-maxSteps * time.Minute), StepSeconds: 1}).StepSeconds)
	same(t, 120, l.ask(timeline.Query{From: l.now.Add(-(maxSteps + 1) * time.Minute), StepSeconds: 1}).StepSeconds)
	if load := l.ask(timeline.Query{From: year(1), To: year(9999), StepSeconds: 1}).Nodes[0].Lanes[0].Load; len(load) > maxSteps || load[len(load)-1] != 100 {
		t.Errorf("all years: %v", load)
	}
	same(t, []byte{}, l.ask(timeline.Query{From: year(2001), To: year(2002)}).Nodes[0].Lanes[0].Load)
}

func TestNumberOfRunsIsBounded(t *testing.T) {
	l := newLab(t, "a")
	for i := range maxRuns + 1 {
		name := fmt.Sprint(i)
		l.history.AddRun(Run{Node: "a", LaneRun: timeline.LaneRun{Run: name, Name: name,
			Workspace: "lab", GPUs: []int{0}, From: start, Until: start.Add(time.Duration(i+1) * time.Hour)}})
	}
	l.run("young", "a", 1)
	l.pass(time.Minute)
	answer := l.ask(timeline.Query{})
	if runs := answer.Nodes[0].Runs; answer.OmittedRuns != 2 || len(runs) != maxRuns || runs[len(runs)-1].Name != "young" {
		t.Errorf("%d runs, %d omitted", len(runs), answer.OmittedRuns)
	}
}

// BenchmarkFleet has 400 GPUs with five weeks of history, in which each GPU has a new run every 6 hours.
func BenchmarkFleet(b *testing.B) {
	var hosts []string
	for i := range 100 {
		hosts = append(hosts, fmt.Sprint("host-", i))
	}
	l, random := newLab(b, hosts...), rand.New(rand.NewPCG(1, 2))
	l.pass(Retention)
	for i := range 400 {
		load := Load{Node: hosts[i/4], GPU: i % 4, From: start, Percent: make([]byte, Retention/time.Minute)}
		for j := range load.Percent {
			load.Percent[j] = byte(80 + random.IntN(21))
		}
		l.history.AddLoad(load)
		for from := start; from.Before(l.now); from = from.Add(6 * time.Hour) {
			id := func() string { return fmt.Sprintf("01980000-0000-7000-%017x", random.Uint64()) }
			l.history.AddRun(Run{Node: load.Node, LaneRun: timeline.LaneRun{Run: id(), Instance: id(),
				Name: fmt.Sprint("train-", random.IntN(100)), Owner: "anna", Workspace: "lab",
				GPUs: []int{load.GPU}, From: from, Until: from.Add(5 * time.Hour), Kind: model.KindJob, Phase: model.PhaseSucceeded, Rate: rate, Cost: 5 * rate}})
		}
	}
	l.history.prune(l.now)
	b.Run("restart", func(b *testing.B) {
		for b.Loop() {
			l.restart()
		}
		b.ReportMetric(float64(fileSize(b, l.dir))/1e6, "MB")
	})
	for _, period := range []time.Duration{48 * time.Hour, Retention} {
		b.Run(period.String(), func(b *testing.B) {
			var text []byte
			for b.Loop() {
				text, _ = json.Marshal(l.ask(timeline.Query{From: l.now.Add(-period), StepSeconds: int64(period.Seconds()) / 192}))
			}
			var packed bytes.Buffer
			w := gzip.NewWriter(&packed)
			_, _ = w.Write(text)
			_ = w.Close()
			b.ReportMetric(float64(len(text))/1000, "kB")
			b.ReportMetric(float64(packed.Len())/1000, "kB-gzip")
		})
	}
}
