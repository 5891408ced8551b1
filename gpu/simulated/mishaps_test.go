package simulated

import (
	"testing"
	"time"

	"berth/gpu"
)

// A reset ends the current fault, but not the next one.
func TestResetEndsTheFault(t *testing.T) {
	m := &mishaps{started: time.Unix(0, 0), resetAt: map[int]time.Time{}}
	now := m.started.Add(faultPeriod.from + time.Minute)
	before := m.isBroken(1, 2, now)
	m.noteReset(1, now)
	if after, later := m.isBroken(1, 2, now), m.isBroken(1, 2, now.Add(faultPeriod.cycle)); !before || after || !later {
		t.Errorf("broken before the reset: %v, after it: %v, in the next cycle: %v", before, after, later)
	}
}

// TestMishaps reads a host whose devices are all held, once a minute for three hours. In the picture of a device, # is
// load, _ is idle time and x is a fault.
func TestMishaps(t *testing.T) {
	for _, c := range []struct {
		gpus       string
		hasMishaps bool
		first      string // the first minutes of the first device
		last       string // of the last device
		faults     int    // minutes, of all devices
	}{
		{"T4:2", true, "###_______#######################___", "###_______xxxxxxxxxx#############___", 20},
		{"T4:1", true, "###_______#######################___", "###_______#######################___", 0},
		{"T4:2", false, "####################################", "####################################", 0},
	} {
		s, now := New("node", simulation(t, c.gpus)), time.Unix(1e9, 0)
		s.now, s.IsHeld = func() time.Time { return now }, func(string) bool { return true }
		if c.hasMishaps {
			s.EnableMishaps()
		}
		pictures, faults := make([]string, len(s.inventory.Devices)), 0
		for range 180 {
			for i, r := range samplesOf(t, s) {
				switch {
				case r.Fault.Severity.IsBroken():
					pictures[i] += "x"
					faults++
				case r.Values[gpu.Utilization] == 0:
					pictures[i] += "_"
				default:
					pictures[i] += "#"
				}
			}
			now = now.Add(time.Minute)
		}
		first, last := pictures[0][:len(c.first)], pictures[len(pictures)-1][:len(c.last)]
		if first != c.first || last != c.last || faults != c.faults {
			t.Errorf("%+v: got\n%s\n%s\nand %d minutes with a fault", c, first, last, faults)
		}
	}
}
