package state

import (
	"crypto/sha256"
	"fmt"
	"io"
	"slices"
	"testing"
	"time"

	"berth/model"
)

// BenchmarkStart applies the two entries of a start on a node with 8 GPUs, 7 of them held, in a
// cluster with 40 active runs. It reports the median and the 10th percentile, since the mean
// depends on other processes. Goal: at most 50 µs.
func BenchmarkStart(b *testing.B) {
	w := newWorld(b)
	w.play("init\nreport n1 facts ready cpu=1000000 memory=1000000 gpus=GPU-0,GPU-1,GPU-2,GPU-3,GPU-4,GPU-5,GPU-6,GPU-7")
	w.play("report n2 facts ready cpu=1000000 memory=1000000\nupdate w0 max=1000")
	for n := range 40 {
		on := fmt.Sprintf("gpus=1 on=n1/GPU-%d", n)
		if n >= 7 {
			on = "on=n2"
		}
		w.play(fmt.Sprintf("create i%d storage=1 run=r%d %s", n, n, on))
	}
	w.play("create bench gpus=1")
	place := &Suggestion{Node: "n1", Devices: []model.DeviceAllocation{{UUID: "GPU-7", Milli: 1000}}}
	n := 0
	var took []time.Duration
	for b.Loop() {
		n++
		run := fmt.Sprintf("b%08d", n)
		took = append(took, w.timeStart(run, place))
		w.end(run)
	}
	slices.Sort(took)
	b.ReportMetric(float64(took[len(took)/2].Nanoseconds())/1000, "µs/start")
	b.ReportMetric(float64(took[len(took)/10].Nanoseconds())/1000, "µs/p10")
	b.ReportMetric(0, "ns/op")
}

// timeStart starts the instance "bench" and places the run, and returns the time that the state needs for both.
func (w *world) timeStart(run string, place *Suggestion) (took time.Duration) {
	for _, cmd := range []Command{&StartInstance{ID: "bench", Run: run}, &PlaceRuns{Placements: []Placement{{Run: run, Suggestion: *place}}}} {
		by := Caller{RequestID: run, Principal: "alice", Role: model.RoleClusterAdmin}
		if _, isPlacement := cmd.(*PlaceRuns); isPlacement {
			by = Caller{Role: model.RoleSystem}
		}
		entry, err := Encode(cmd, by, w.clock)
		if err != nil {
			w.t.Fatal(err)
		}
		w.index++
		begun := time.Now()
		res, err := w.store.Apply(w.index, entry)
		took += time.Since(begun)
		if err != nil || res.Err != nil {
			w.t.Fatal(err, res.Err)
		}
	}
	if got := w.store.View().Run(run); got.Phase != model.PhaseAssigned {
		w.t.Fatal(got)
	}
	return took
}

// end reports that a run has ended and its device is free.
func (w *world) end(run string) { w.endOn(run, "GPU-7") }

func (w *world) endOn(run, device string) {
	w.index++
	epoch := w.store.View().Run(run).Epoch
	entry, err := Encode(&Report{model.Report{Node: "n1", Stamp: w.boots["n1"],
		Runs:     []model.RunReport{{Run: run, Epoch: epoch, Phase: model.PhaseStopped, Reason: "stopped"}},
		Released: []model.DeviceRelease{{Device: device, Run: run, Epoch: epoch}},
	}}, Caller{Role: model.RoleNode, Principal: "n1"}, w.clock)
	if err != nil {
		w.t.Fatal(err)
	}
	if _, err := w.store.Apply(w.index, entry); err != nil {
		w.t.Fatal(err)
	}
}

// BenchmarkSnapshot takes and writes a snapshot with 100 000 runs. Apply waits only while the
// snapshot is taken.
func BenchmarkSnapshot(b *testing.B) {
	w := newWorld(b)
	w.play("init")
	db := w.store.db.Load()
	txn := db.Begin()
	for n := range 100_000 {
		runs.Put(txn, &model.Run{ID: fmt.Sprintf("r%08d", n), Instance: "i", Workspace: "w0", User: "alice", Kind: model.KindJob,
			Phase: model.PhaseSucceeded, Desired: model.RunDesiredStopped, Reason: "succeeded", Message: "it ended with exit code 0", Node: "n1",
			Devices: []model.DeviceAllocation{{UUID: "GPU-0", Milli: 1000}}, Resources: model.Resources{GPUCount: 1, CPUMilli: 1000},
			Spec: model.RunSpec{Image: "demo:latest", Command: []string{"train"}}, Since: w.clock})
	}
	db.Commit(txn)
	b.Run("take", func(b *testing.B) {
		for b.Loop() {
			w.store.Snapshot()
		}
	})
	b.Run("digest", func(b *testing.B) {
		for b.Loop() {
			if err := w.store.Snapshot().WriteWithoutProse(sha256.New()); err != nil {
				b.Fatal(err)
			}
		}
	})
	b.Run("write", func(b *testing.B) {
		for b.Loop() {
			if err := w.store.Snapshot().Write(io.Discard); err != nil {
				b.Fatal(err)
			}
		}
	})
}
