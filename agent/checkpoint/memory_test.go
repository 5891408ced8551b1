package checkpoint

import "testing"

// Each step is a measurement, after the steps before. The memory of an idle GPU is learned again after each load of
// the driver.
func TestIdleMemory(t *testing.T) {
	var m IdleMemory
	for i, step := range []struct {
		usedMiB int64
		load    string
		accept  bool // by an operator, before the measurement
		want    bool
	}{
		{2049, "1", false, false}, // what a program has left before berthd was installed
		{2048, "1", false, true},
		{600, "1", false, true},
		{664, "1", false, true},
		{665, "1", false, false}, // the lowest value counts
		{900, "2", false, true},  // the driver was loaded again
		{40960, "2", false, false},
		{40960, "2", true, true},
		{41024, "2", false, true},
		{41025, "2", false, false},
		{41000, "3", false, true}, // accepted memory stays normal after a reboot
		{3, "3", false, true},
		{68, "3", true, false}, // an order without a fault has accepted nothing
		{67, "3", false, true},
	} {
		if step.accept {
			m.accept()
		}
		if got := m.Measure(step.usedMiB, step.load, true /* steady */); got != step.want {
			t.Errorf("step %d, %d MiB: %v, want %v", i, step.usedMiB, got, step.want)
		}
	}
}
