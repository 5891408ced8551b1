package state

import (
	"fmt"
	"testing"
	"time"

	"berth/gpu"
	"berth/model"
)

// TestRepeatedEvictionCountsOnce requires that a GPU counts only with its latest eviction, and other GPUs stay counted.
func TestRepeatedEvictionCountsOnce(t *testing.T) {
	a, b, at := &gpu.Device{Info: gpu.Info{UUID: "a"}}, &gpu.Device{Info: gpu.Info{UUID: "b"}}, time.Unix(1000, 0)
	l := &evictionLimit{}
	l.count([]*gpu.Device{a, b}, at)
	l.count([]*gpu.Device{a}, at.Add(time.Second))
	if len(l.recent) != 2 || l.recent[0].UUID != "b" || l.recent[1].UUID != "a" {
		t.Errorf("the limit counts %d GPUs", len(l.recent))
	}
}

// TestFaultOfMovedGPU requires that the fault of a GPU is no fault of a run on another node.
func TestFaultOfMovedGPU(t *testing.T) {
	w := newWorld(t)
	w.play("init\nreport n1 facts ready gpus=GPU-0\ncreate i1 gpus=1 run=r1 on=n1/GPU-0\nreport n1 health=GPU-0:unhealthy:gpu_lost:broken")
	txn, run := w.store.db.Load().Begin(), w.store.View().Run("r1")
	if n := len(faultyDevicesOf(txn, run)); n != 1 {
		t.Errorf("the run has %d faulty GPUs", n)
	}
	moved := *devices.Get(txn, "id", "GPU-0")
	moved.Node = "n2"
	devices.Put(txn, &moved)
	if n := len(faultyDevicesOf(txn, run)); n != 0 {
		t.Errorf("the run has %d faulty GPUs on another node", n)
	}
	devices.Delete(txn, &moved)
	if n := len(faultyDevicesOf(txn, run)); n != 0 {
		t.Errorf("the run has %d faulty GPUs that don't exist", n)
	}
}

// The fault of a GPU is the fault of its slices on the same node.
func TestFaultsOfSlices(t *testing.T) {
	tx := scratch(t)()
	devices.Put(tx, &gpu.Device{Info: gpu.Info{UUID: "MIG-2", Parent: "GPU-1"}, Node: "n1", Health: gpu.Healthy})
	run := &model.Run{Node: "n1", Devices: []model.DeviceAllocation{{UUID: "MIG-1"}, {UUID: "MIG-2"}}}
	for _, c := range []struct {
		node     string
		severity gpu.Severity
		faulty   int
	}{{"n1", gpu.Worn, 1}, {"n2", gpu.Worn, 0}} {
		changeRow(tx, devices, "GPU-1", func(d *gpu.Device) { d.Node, d.Health, d.Reason, d.Severity = c.node, gpu.Unhealthy, "xid", c.severity })
		expectEqual(t, c, len(faultyDevicesOf(tx, run)), c.faulty)
		expectEqual(t, "a worn GPU is broken", brokenGPUOf(tx, run) != nil, false)
	}
}

func TestQuarterOfThePlaces(t *testing.T) {
	tx := scratch(t)()
	for i := range 6 { // with GPU-0 and GPU-1 there are 8 GPUs
		devices.Put(tx, &gpu.Device{Info: gpu.Info{UUID: fmt.Sprint("X", i)}})
	}
	expectEqual(t, "evictions with 8 GPUs", newEvictionLimit(tx, tx.at).maxGPUs, 2)
	changeRow(tx, devices, "X0", func(d *gpu.Device) { d.LeftHost = true })
	expectEqual(t, "evictions with 7 GPUs", newEvictionLimit(tx, tx.at).maxGPUs, 1)
	for i, want := range []bool{true, false} {
		d := changeRow(tx, devices, fmt.Sprint("X", i), func(d *gpu.Device) { d.RunsFailSince = tx.at })
		expectEqual(t, "another device may be suspended", canSuspend(tx, runPlace{device: d}), want)
	}
	for _, reason := range []string{"", "runs fail"} {
		n := changeRow(tx, nodes, "n1", func(n *model.Node) { n.CordonReason = reason })
		expectEqual(t, "another node may be suspended", canSuspend(tx, runPlace{node: n}), reason == "")
	}
}
