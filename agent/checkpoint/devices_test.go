package checkpoint

import (
	"path/filepath"
	"testing"

	"berth/model"
)

func TestReleasedDevice(t *testing.T) {
	f, err := Open(filepath.Join(t.TempDir(), "agent.json"))
	if err != nil {
		t.Fatal(err)
	}
	f.AdoptDevices("run-1", []model.DeviceAllocation{{UUID: "GPU-1", Milli: 1}})
	if !f.IsDeviceHeld("GPU-1") {
		t.Error("adopted, but not held")
	}
	f.ReleaseDevices("run-1")
	if f.IsDeviceHeld("GPU-1") {
		t.Error("released, but held")
	}
}
