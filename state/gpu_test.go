package state

import (
	"fmt"
	"testing"

	"berth/gpu"
	"berth/model"
	"berth/test/support/tier"
)

// TestDevicesLimit reports new UUIDs again and again. Beyond the limit, only the device of a run
// stays.
func TestDevicesLimit(t *testing.T) {
	tier.Invariant(t)
	w := newWorld(t)
	w.play("init\n\nreport n1 facts ready gpus=GPU-held\n\ncreate i1 gpus=1 run=r1 on=n1/GPU-held")
	for round := range 3 {
		inventory := &gpu.Inventory{Devices: make([]gpu.Info, model.MaxNodeDevices)}
		for i := range inventory.Devices {
			inventory.Devices[i].UUID = fmt.Sprintf("GPU-%d-%d", round, i)
		}
		report := model.Report{Node: "n1", Stamp: w.store.View().Node("n1").Stamp, Devices: inventory}
		before := w.store.View()
		if res := w.apply(&Report{report}, Caller{Principal: "n1", Role: model.RoleNode}); res.Err != nil {
			t.Fatal(res.Err)
		}
		events, err := w.store.View().Events(fmt.Sprintf("%d.9999", before.Index()))
		if err != nil || len(collect(events)) > 2 { // one about the devices, one about the run
			t.Errorf("round %d: a report causes %d events, %v", round, len(collect(events)), err)
		}
		all := collect(w.store.View().Devices())
		if len(all) != model.MaxNodeDevices+1 || w.store.View().Device("GPU-held") == nil || w.store.View().Device(inventory.Devices[0].UUID) == nil {
			t.Errorf("round %d: the node has %d devices", round, len(all))
		}
	}
}

func TestDevicesInUseStay(t *testing.T) {
	newTx := scratch(t)
	for container, stays := range map[string]bool{"": false, "c1": true} {
		tx := newTx()
		tx.devices.put(changeRow(tx, devices, "MIG-1", func(d *gpu.Device) { d.Missing, d.Blocked = true, container }))
		expectEqual(t, "missing slice of "+container, tx.view().Device("MIG-1") != nil, stays)
	}

	tx := newTx()
	changeRow(tx, devices, "GPU-1", func(d *gpu.Device) { d.Missing = true })
	changeRow(tx, devices, "MIG-1", func(d *gpu.Device) { d.Holders = []gpu.Holder{{Run: "r2"}} })
	expectEqual(t, "GPU with a held slice", model.CodeOf((&ForgetDevice{UUID: "GPU-1"}).apply(tx)), model.CodeConflict)

	changeRow(tx, devices, "GPU-0", func(d *gpu.Device) { d.LeftHost = true })
	tx.devices.setInventory(&model.Node{ID: "n2"}, &gpu.Inventory{Devices: []gpu.Info{{UUID: "GPU-0"}}})
	expectEqual(t, "node of a held GPU that has left its node", tx.view().Device("GPU-0").Node, "n1")

	tx = newTx()
	changeRow(tx, devices, "GPU-1", func(d *gpu.Device) { d.Missing, d.Blocked = true, "c1" })
	for i := range model.MaxNodeDevices {
		devices.Put(tx.Txn, &gpu.Device{Info: gpu.Info{UUID: fmt.Sprint("X", i)}, Node: "n1", Missing: true})
	}
	tx.devices.deleteMissing(tx.view().Node("n1"))
	expectEqual(t, "devices of the node", countRows(tx.view().NodeDevices("n1")), model.MaxNodeDevices)
	expectEqual(t, "the blocked GPU stays", tx.view().Device("GPU-1") != nil, true)
}
