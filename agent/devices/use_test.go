package devices

import (
	"os"
	"strings"
	"sync"
	"testing"

	"berth/gpu"
	"berth/gpu/gputest"
)

// The memory in use says nothing about programs on some devices.
func TestMemoryThatSaysNothing(t *testing.T) {
	inventory := &gpu.Inventory{Devices: []gpu.Info{
		{UUID: "GPU-1", Type: "A100-SXM4-80GB"}, {UUID: "MIG-1", Type: "A100-SXM4-80GB-MIG-3G.40GB", Parent: "GPU-1"},
		{UUID: "GPU-2", Type: "A100-SXM4-80GB"},
		{UUID: "GPU-5", Type: "H200", Simulated: true}, {UUID: "GPU-6", Type: "H200", Unusable: "excluded"}, {UUID: "GPU-7", Type: "GEFORCE-RTX-4090"},
	}}
	var list []string
	for i := range inventory.Devices {
		if d := &inventory.Devices[i]; hasOwnMemory(inventory, d) {
			list = append(list, d.UUID)
		}
	}
	if got := strings.Join(list, " "); got != "MIG-1 GPU-2 GPU-7" {
		t.Errorf("devices with memory of their own: %s", got)
	}
}

func TestProcSaysWhatAProcessIs(t *testing.T) {
	if p, ok := readProcess(os.Getpid()); !ok || p.Command == "" || p.Cgroup == "" {
		t.Errorf("this process: %+v, %v", p, ok)
	}
	if p, ok := readProcess(1 << 30); ok {
		t.Errorf("no process: %+v", p)
	}
}

// A repair calls FindForeignUse beside the regular check of the host. The race detector is the judge of this test.
func TestConcurrentSearchesForForeignUse(t *testing.T) {
	driver := gputest.New("NVIDIA A100-SXM4-80GB", 2)
	inventory, err := driver.Inventory(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	m := newTestManager(t, inventory.Devices...)
	m.cfg.GPU = driver
	var searches sync.WaitGroup
	for range 8 {
		searches.Go(func() {
			if err := m.FindForeignUse(t.Context()); err != nil {
				t.Error(err)
			}
		})
	}
	searches.Wait()
}
