package state

import (
	"fmt"
	goruntime "runtime"
	"slices"
	"testing"
	"time"

	"berth/model"
	"berth/state/billing"
)

const (
	busyNodes = 100
	busyRuns  = 10_000
	endedRuns = 100_000
)

// newBusyWorld returns a cluster with prices, 10 000 active runs in 20 workspaces, and node n1
// with one free GPU.
func newBusyWorld(b *testing.B) *world {
	w := newWorld(b)
	w.applyLine("init")
	for _, price := range []string{"gpu:*=1", "gpu:A100=2", "gpu:A100-SXM4=2.50", "gpu:H100=4", "gpu:L4=0.50", "cpu=0.02", "memory=0.005"} {
		w.applyLine("price " + price)
	}
	for n := range busyNodes {
		w.applyLine(fmt.Sprintf(
			"report n%d facts ready cpu=1000000 memory=1000000 gpus=GPU-%d.0,GPU-%d.1,GPU-%d.2,GPU-%d.3,GPU-%d.4,GPU-%d.5,GPU-%d.6,GPU-%d.7",
			n, n, n, n, n, n, n, n, n))
	}
	for n := range 20 {
		w.applyLine(fmt.Sprintf("workspace w%d slug=team-%d plan=scale", n+1, n+1))
		w.applyLine(fmt.Sprintf("update w%d max=20000", n+1))
	}
	for n := range busyRuns {
		on := fmt.Sprintf("n%d", n%busyNodes)
		if n < 7*busyNodes {
			on = fmt.Sprintf("gpus=1 on=%s/GPU-%d.%d", on, n%busyNodes, n/busyNodes)
		} else {
			on = "on=" + on
		}
		w.applyLine(fmt.Sprintf("create i%d in=w%d storage=1 by=system run=r%05d %s", n, 1+n%20, n, on))
	}
	return w
}

// applyLine applies a transcript command without checking the invariants.
func (w *world) applyLine(text string) {
	l := parseLine(w.t, text)
	by, cmd := l.caller(), w.build(l)
	w.addStamps(cmd, l)
	if res := w.applyUnchecked(cmd, by); res.Err != nil {
		w.t.Fatalf("%s: %v", text, res.Err)
	}
	if place := w.placementOf(l); place != nil {
		w.applyUnchecked(place, Caller{Role: model.RoleSystem})
	}
}

func (w *world) applyUnchecked(cmd Command, by Caller) Result {
	w.index++
	w.clock = w.clock.Add(time.Millisecond)
	entry, err := Encode(cmd, by, w.clock)
	if err != nil {
		w.t.Fatal(err)
	}
	res, err := w.store.Apply(w.index, entry)
	if err != nil {
		w.t.Fatal(err)
	}
	return res
}

// setAllBudgets sets all four kinds of budgets for workspace w1.
func (w *world) setAllBudgets() {
	w.applyLine("update w1 daily=9000000 user-daily=9000000 spending=9000000")
	w.applyLine("cluster-set daily=900000000")
}

// reportTimes reports the median, the 10th percentile and the minimum. Other processes on the
// host distort a mean.
func reportTimes(b *testing.B, took []time.Duration, unit string, per time.Duration) {
	slices.Sort(took)
	b.ReportMetric(float64(took[len(took)/2])/float64(per), unit)
	b.ReportMetric(float64(took[len(took)/10])/float64(per), unit+"-p10")
	b.ReportMetric(float64(took[0])/float64(per), unit+"-min")
	b.ReportMetric(0, "ns/op")
}

// BenchmarkStartAmongMany measures a start on the last free GPU of n1 among 10 000 active runs,
// without and with budgets, and the part of admission and billing in a start. Goal for that
// part: ≤ 20 µs.
func BenchmarkStartAmongMany(b *testing.B) {
	w := newBusyWorld(b)
	w.applyLine("create bench in=w1 gpus=1")
	b.Run("free", func(b *testing.B) { w.benchStarts(b) })
	w.setAllBudgets()
	b.Run("budgets", func(b *testing.B) { w.benchStarts(b) })
	b.Run("money", func(b *testing.B) { w.benchMoney(b) })
}

func (w *world) benchStarts(b *testing.B) {
	var took []time.Duration
	stamp := w.boots["n1"]
	for b.Loop() {
		w.clock = w.clock.Add(time.Millisecond)
		run := fmt.Sprintf("b%08d", w.index)
		took = append(took, w.timeStart(run, &Suggestion{Node: "n1", Stamp: &stamp, Devices: []model.DeviceAllocation{{UUID: "GPU-1.7", Milli: 1000}}}))
		w.endOn(run, "GPU-1.7")
	}
	reportTimes(b, took, "µs/start", time.Microsecond)
}

func (w *world) benchMoney(b *testing.B) {
	inst := w.store.View().Instance("bench")
	s := &Suggestion{Node: "n1", Devices: []model.DeviceAllocation{{UUID: "GPU-1.7", Milli: 1000}}}
	stamp := w.boots["n1"]
	var took []time.Duration
	for b.Loop() {
		t := withRules(&entryTx{Txn: w.store.db.Load().Begin(),
			env: Envelope{Caller: Caller{Principal: "alice", Role: model.RoleClusterAdmin}}, index: w.index + 1, at: w.clock})
		run := t.runs.next(inst, "new")
		begun := time.Now()
		ask := newAdmissionRequest(t, run, s, t.at)
		ask.countsWaiting = true
		if denial := t.admit(ask); denial != nil {
			b.Fatal(denial)
		}
		t.countMonthlyRun(run)
		t.books().Start(billing.NewMeter(run, inst, ask.quote), &stamp, stamp.BootID)
		t.flushBooks()
		took = append(took, time.Since(begun))
	}
	reportTimes(b, took, "µs/admission", time.Microsecond)
}

// BenchmarkRenewLeases renews 10 000 due leases under four budgets in one entry.
// Goal: ≤ 20 ms.
func BenchmarkRenewLeases(b *testing.B) {
	w := newBusyWorld(b)
	w.setAllBudgets()
	w.moveMeters("n1")
	c := &RenewLeases{Node: "n1", Stamp: w.boots["n1"]}
	for m := range billing.Meters.All(w.store.View().txn) {
		c.Runs = append(c.Runs, model.RunLifetime{Run: m.Run})
	}
	if len(c.Runs) != busyRuns {
		b.Fatalf("%d runs", len(c.Runs))
	}
	b.Run("renew", func(b *testing.B) {
		var took []time.Duration
		for b.Loop() {
			c.Stamp.BoottimeMS += 16 * 60_000
			for i := range c.Runs {
				c.Runs[i].LivedMS += 16 * 60_000
			}
			w.clock = w.clock.Add(16 * time.Minute)
			entry, err := Encode(c, Caller{Role: model.RoleSystem}, w.clock)
			if err != nil {
				b.Fatal(err)
			}
			w.index++
			begun := time.Now()
			if _, err := w.store.Apply(w.index, entry); err != nil {
				b.Fatal(err)
			}
			took = append(took, time.Since(begun))
			if m := w.store.View().Meter("r00000"); m.Lease.GrantNumber < uint64(len(took)) {
				b.Fatal("it wasn't renewed: ", m)
			}
		}
		reportTimes(b, took, "ms/10000-renewals", time.Millisecond)
	})
	b.Run("plan", func(b *testing.B) {
		beat := model.Heartbeat{Node: "n1", Stamp: c.Stamp, Runs: c.Runs}
		var took []time.Duration
		for b.Loop() {
			begun := time.Now()
			w.store.View().Costs(w.clock).Leases(beat)
			took = append(took, time.Since(begun))
		}
		reportTimes(b, took, "ms/10000-leases", time.Millisecond)
	})
}

// moveMeters moves all meters to one node and gives each a price.
func (w *world) moveMeters(node string) {
	db := w.store.db.Load()
	txn := db.Begin()
	for _, m := range collect(billing.Meters.All(txn)) {
		n := *m
		n.Node, n.Rate = node, 1_234_567
		n.Lease.End.BootID = w.boots[node].BootID
		n.Reservations, n.GrantedMS = nil, 0
		billing.Meters.Put(txn, &n)
	}
	db.Commit(txn)
}

// BenchmarkUsage measures the usage of a workspace with 100 000 ended runs in 30 days by 10
// users. Goal: ≤ 5 ms. The benchmark also reports the bytes for each ended run, in a snapshot
// and on the heap, before and after history forgets the runs.
func BenchmarkUsage(b *testing.B) {
	heap := heapInUse()
	w := newWorld(b)
	w.applyLine("init")
	w.applyLine("workspace w1 slug=team plan=scale")
	empty := len(snapshotOf(b, w.store))
	w.fillEnded()
	b.Run("workspace", func(b *testing.B) {
		for b.Loop() {
			w.store.View().Costs(w.clock).WorkspaceUsage("w1")
		}
	})
	b.Run("query", func(b *testing.B) {
		for b.Loop() {
			w.store.View().Costs(time.Time{}).Usage(model.UsageQuery{Workspace: "w1", By: []string{"user", "day"}})
		}
	})
	b.Run("ended", func(b *testing.B) {
		for b.Loop() {
			b.ReportMetric(float64(len(snapshotOf(b, w.store))-empty)/endedRuns, "snapshot-B/run")
			b.ReportMetric(float64(heapInUse()-heap)/endedRuns, "heap-B/run")
		}
	})
	w.foldAll()
	b.Run("folded", func(b *testing.B) {
		for b.Loop() {
			b.ReportMetric(float64(len(snapshotOf(b, w.store))-empty)/endedRuns, "snapshot-B/run")
			b.ReportMetric(float64(heapInUse()-heap)/endedRuns, "heap-B/run")
		}
	})
}

func heapInUse() int64 {
	goruntime.GC()
	goruntime.GC()
	var m goruntime.MemStats
	goruntime.ReadMemStats(&m)
	return int64(m.HeapAlloc)
}

// fillEnded starts and ends 100 000 runs.
func (w *world) fillEnded() {
	w.applyLine("report n1 facts ready cpu=1000000 memory=1000000")
	w.applyLine("price cpu=0.10")
	for n := range endedRuns {
		w.clock = w.clock.Add(26 * time.Second) // 30 days
		run := fmt.Sprintf("01980000-0000-7000-9000-%012d", n)
		user := fmt.Sprintf("user%d", n%10)
		by := Caller{Principal: user, Role: model.RoleClusterAdmin}
		c := &CreateInstance{ID: "i" + run, Workspace: "w1", Name: fmt.Sprintf("job-%d", n), Template: model.TemplateRef{Name: "shell"}, Kind: model.KindJob,
			Resources: model.Resources{CPUMilli: 1000, MemoryMiB: 64, StorageMiB: 1},
			Spec:      model.RunSpec{Image: "demo:latest", ImageDigest: "sha256:1", Command: []string{"train", "--epochs", "3"}, Stoppable: true},
			Start:     true, Run: run}
		if res := w.applyUnchecked(c, by); res.Err != nil {
			w.t.Fatal(res.Err)
		}
		w.applyUnchecked(&PlaceRuns{Placements: []Placement{{Run: run, Suggestion: Suggestion{Node: "n1"}}}}, Caller{Role: model.RoleSystem})
		w.ended(run, n)
		w.applyUnchecked(&DeleteInstance{ID: c.ID}, by)
	}
}

func (w *world) ended(run string, n int) {
	r := w.store.View().Run(run)
	w.applyUnchecked(&Report{model.Report{Node: "n1", Stamp: w.boots["n1"],
		Runs: []model.RunReport{{Run: run, Epoch: r.Epoch, Phase: model.PhaseSucceeded, LivedMS: int64(1000 + n%3_000_000), Reason: "succeeded",
			Message: "it ended with exit code 0", ExitCode: ptr(0)}}}}, Caller{Role: model.RoleNode, Principal: "n1"})
}

func (w *world) foldAll() {
	w.clock = w.clock.Add(30 * 24 * time.Hour)
	for range endedRuns / maxWorkPerTick {
		w.applyLine("tick")
	}
	for _, gone := range []func(chunk []string) (Command, Caller){
		func(chunk []string) (Command, Caller) {
			return &Report{model.Report{Node: "n1", Stamp: w.boots["n1"], Expired: chunk}}, Caller{Role: model.RoleNode, Principal: "n1"}
		},
		func(chunk []string) (Command, Caller) {
			return &FoldHistory{Before: w.clock.Add(-48 * time.Hour).UnixMicro(), Runs: chunk}, Caller{Role: model.RoleSystem}
		},
	} {
		var all []string
		for r := range w.store.View().AllRuns() {
			all = append(all, r.ID)
		}
		for chunk := range slices.Chunk(all, 1000) {
			cmd, by := gone(chunk)
			w.applyUnchecked(cmd, by)
		}
	}
	for range w.store.View().AllRuns() {
		w.t.Fatal("a run is left")
	}
}
