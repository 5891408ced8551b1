package devices

import (
	"testing"

	"berth/agent/checkpoint"
	"berth/agent/healthcheck"
	"berth/gpu"
	"berth/internal/message"
	"berth/model"
)

func TestDevicesThatAreNotTested(t *testing.T) {
	m := newTestManager(t)
	m.updateHealth("foreign", func(h *checkpoint.DeviceHealth) { h.Foreign = gpu.Fault{Text: message.New("in use")} })
	for _, d := range []gpu.Info{{UUID: "free"}, {UUID: "placed"}, {UUID: "foreign"}, {UUID: "excluded", Unusable: "excluded"}} {
		if why := m.tester.whyNotTestable(&d); (why == "") != (d.UUID == "free") {
			t.Errorf("%s: %q", d.UUID, why)
		}
	}
	// A run may take a device, its GPU or its slice after whyNotTestable.
	m.inventory.Store(&gpu.Inventory{Devices: []gpu.Info{{UUID: "GPU-1"}, {UUID: "MIG-1", Parent: "GPU-1"}}})
	for _, held := range []string{"GPU-1", "MIG-1"} {
		m.host.Checkpoint.AdoptDevices("run-2", []model.DeviceAllocation{{UUID: held, Milli: 100}})
		if results, err := m.tester.testDevices(t.Context(), []string{"GPU-1", "MIG-1"}, 0); results != nil || err != nil {
			t.Errorf("while a run holds %s: %v, %v", held, results, err)
		}
		m.host.Checkpoint.ReleaseDevices("run-2")
	}
	if !m.ownsCgroup("0::/berth/"+healthcheck.ContainerID) || m.ownsCgroup("0::/other") {
		t.Error("only the container of the test belongs to berth")
	}
}
