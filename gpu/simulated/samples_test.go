package simulated

import (
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"berth/gpu"
	"berth/gpu/gputest"
)

// Samples depend on UUID, time and held, and on nothing before.
func TestSimulatedSamples(t *testing.T) {
	for _, model := range Types() {
		s, again := New("node-1", simulation(t, model+":2")), New("node-1", simulation(t, model+":8"))
		inventory := inventoryOf(t, s)
		busy := inventory.Devices[1].UUID
		if inventory.Devices[0].Capability == "" {
			t.Errorf("%s: no compute capability", model)
		}
		for _, r := range []*Driver{s, again} {
			r.IsHeld = func(uuid string) bool { return uuid == busy }
		}
		at := time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC)
		for range 300 {
			at = at.Add(time.Second)
			s.now, again.now = func() time.Time { return at }, func() time.Time { return at }
			samples := samplesOf(t, s)
			if problems := gputest.SampleProblems(inventory, samples, at); len(problems) > 0 || len(samples) != 2 {
				t.Fatalf("%s: %d readings, %q", model, len(samples), problems)
			}
			if diff := cmp.Diff(samples, samplesOf(t, again)[:2]); diff != "" {
				t.Fatalf("%s: another reader differs:\n%s", model, diff)
			}
			idle, working := samples[0].Values, samples[1].Values
			if idle[gpu.Utilization] != 0 || idle[gpu.MemoryUsed] != 0 || idle[gpu.Temperature] > 40 || idle[gpu.Power] > working[gpu.PowerLimit]/4 {
				t.Fatalf("%s: idle %v", model, idle)
			}
			if working[gpu.Utilization] < 0.7 || working[gpu.MemoryUsed] < working[gpu.MemoryTotal]/2 ||
				working[gpu.Temperature] < 55 || working[gpu.Temperature] > 85 || working[gpu.Power] > working[gpu.PowerLimit] ||
				working[gpu.SMClock] <= idle[gpu.SMClock] {
				t.Fatalf("%s: working %v", model, working)
			}
		}
	}
}

func TestIdleHolderUsesOnlyMemory(t *testing.T) {
	s := New("node-1", simulation(t, "T4:1"))
	always := func(string) bool { return true }
	s.IsHeld, s.IsIdle = always, always
	if v := samplesOf(t, s)[0].Values; v[gpu.Utilization] != 0 || v[gpu.MemoryUsed] == 0 {
		t.Errorf("got %v", v)
	}
}

func samplesOf(t *testing.T, reader gpu.Driver) []gpu.Sample {
	t.Helper()
	samples, err := reader.Samples(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	return samples
}

func TestSimulatedDevicesCanBeLeftOut(t *testing.T) {
	s := New("node-1", simulation(t, "T4:2"))
	s.Select(nil, []string{inventoryOf(t, s).Devices[0].UUID, "GPU-x"})
	got := inventoryOf(t, s)
	if got.Devices[0].Unusable == "" || got.Devices[1].Unusable != "" || got.Message != "ignoring unknown GPUs in [gpu] include or exclude: GPU-x" {
		t.Errorf("%+v", got)
	}
	if got.Devices[0].Capability != "7.5" {
		t.Errorf("capability %q", got.Devices[0].Capability)
	}
}
