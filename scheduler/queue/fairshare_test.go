package queue

import (
	"testing"
	"time"

	"berth/gpu"
	"berth/model"
	"berth/state"
	"berth/state/statetest"
)

// A GPU with MIG slices counts once.
func TestCapacityCountsWholeGPUs(t *testing.T) {
	store := statetest.New()
	devices := []gpu.Info{{UUID: "GPU-0"}, {UUID: "MIG-0", Parent: "GPU-0"}, {UUID: "MIG-1", Parent: "GPU-0"}}
	if _, err := store.Propose(&state.InitCluster{ID: "c", Name: "test", Workspace: "ws"}, state.Caller{Role: model.RoleSystem}, time.Unix(1, 0)); err != nil {
		t.Fatal(err)
	}
	report := model.Report{
		Node: "n", Stamp: model.BootTimestamp{BootID: "boot", BoottimeMS: 1},
		Facts: &model.NodeFacts{Name: "host", BootID: "boot"}, Devices: &gpu.Inventory{Source: "simulated", Devices: devices},
	}
	if _, err := store.Propose(&state.Report{Report: report}, state.Caller{Role: model.RoleNode, Principal: "n"}, time.Unix(2, 0)); err != nil {
		t.Fatal(err)
	}
	f := newFairShare(store.View())
	f.readHardware()
	if got := f.capacity.GPUMilli; got != gpu.MilliPerDevice {
		t.Errorf("the cluster has %d thousandths of a GPU", got)
	}
}
