package devices

import (
	"context"
	"maps"
	"math"
	"regexp"
	"slices"

	"berth/agent/checkpoint"
	"berth/gpu"
	"berth/internal/message"
)

// slowRatio is the fraction of the expected speed below which a GPU counts as slow. Identical GPUs differ by about 10%.
const slowRatio = 0.65

// findSlowGPUs returns a message for each GPU that is slow. A GPU that seems slow is measured again alone, because GPUs
// share PCIe switches, and because only the test of a single GPU runs on the NUMA node of the GPU.
func (t *tester) findSlowGPUs(ctx context.Context, results map[string]gpu.HealthCheck) map[string]message.Text {
	messages := map[string]message.Text{}
	for _, uuid := range slices.Sorted(maps.Keys(results)) {
		if t.describeSlowness(uuid, results).Message == "" || t.isSharedOutsideOfBerth(ctx, uuid) {
			continue
		}

		if alone, err := t.runTest(ctx, []string{uuid}, 0); err == nil {
			r := results[uuid]
			again := alone[uuid]
			r.Compute = max(r.Compute, again.Compute)
			r.ToDevice = max(r.ToDevice, again.ToDevice)
			r.FromDevice = max(r.FromDevice, again.FromDevice)
			results[uuid] = r
			messages[uuid] = t.describeSlowness(uuid, results)
		}
	}
	return messages
}

// virtualModel matches the names of virtual GPUs, which end with their memory and series, such as NVIDIA A10-4Q.
var virtualModel = regexp.MustCompile(`-\d+[ABCQ]$`)

// isSharedOutsideOfBerth reports whether a desktop or another virtual machine may have taken some of the GPU's time.
func (t *tester) isSharedOutsideOfBerth(ctx context.Context, uuid string) bool {
	if d := t.m.findDevice(uuid); d != nil && virtualModel.MatchString(d.Model) {
		return true
	}

	processes, _ := t.m.cfg.GPU.Processes(ctx) // if this fails, assume that the GPU isn't shared
	return slices.ContainsFunc(processes, func(p gpu.Process) bool {
		process, exists := t.m.cfg.ProcessOf(p.PID)
		return p.UUID == uuid && exists && !t.m.ownsCgroup(process.Cgroup)
	})
}

func speedsOf(r gpu.HealthCheck) checkpoint.Speeds {
	return checkpoint.Speeds{r.Compute, r.ToDevice, r.FromDevice}
}

// describeSlowness compares a GPU's result with its own best and with other GPUs of its type. It returns an empty text
// unless the GPU is slow. MIG devices are never called slow, because they share their GPU's link and power.
func (t *tester) describeSlowness(uuid string, results map[string]gpu.HealthCheck) message.Text {
	d := t.m.findDevice(uuid)
	own := t.m.host.Checkpoint.Health(uuid).Test
	if d == nil || d.Parent != "" {
		return message.Text{}
	}

	// Speed 0 is for computing; 1 and 2 are for copies to and from the GPU.
	for i, speed := range speedsOf(results[uuid]) {
		expected := own.Best[i]
		than := "its previous speed"
		// IsSpeedAccepted: an operator has declared it normal that this GPU is slower than the others.
		if usual := t.usualSpeed(d, i, results); !own.IsSpeedAccepted && usual > expected {
			expected = usual
			than = "the speed of other GPUs of this type"
		}

		if ratio := float64(speed) / float64(expected); speed > 0 && ratio < slowRatio {
			work := "running"
			advice := "Check its cooling, clocks and power limit"
			if i > 0 {
				work = "transferring data"
				advice = "Check that it's seated properly and its PCIe link is at full width"
			}
			return message.New("GPU is %s at about %.0f%% of %s", work, 10*max(1, math.Round(10*ratio)), than).
				AdviseFromTable(advice).Advise("If this is expected: `berth admin device clear %s`", uuid)
		}
	}
	return message.Text{}
}

// usualSpeed returns the speed to expect from a GPU, based on the best results of comparable ones. It returns zero if
// there aren't enough of them. kind is an index into checkpoint.Speeds.
func (t *tester) usualSpeed(d *gpu.Info, kind int, results map[string]gpu.HealthCheck) int64 {
	var speeds []int64
	for _, other := range t.m.inventory.Load().Devices {
		best := max(t.m.host.Checkpoint.Health(other.UUID).Test.Best[kind], speedsOf(results[other.UUID])[kind])
		if t.areComparable(d, &other, kind) && other.UUID != d.UUID && best > 0 {
			speeds = append(speeds, best)
		}
	}

	slices.Sort(speeds)
	switch {
	case kind == 0 && len(speeds) > 0:
		return speeds[len(speeds)/2]
	case len(speeds) > 1:
		// Even a healthy host's slots differ in width and generation, so compare copies with the slowest of several.
		return speeds[0]
	}
	return 0
}

// areComparable reports whether two healthy GPUs should be equally fast at the given kind of work.
func (t *tester) areComparable(a, b *gpu.Info, kind int) bool {
	x, _ := t.m.host.Samples.Latest(a.UUID)
	y, _ := t.m.host.Samples.Latest(b.UUID)
	if kind == 0 {
		return a.Type == b.Type && x[gpu.PowerLimit] == y[gpu.PowerLimit]
	}
	return a.Type == b.Type && x[gpu.PCIeWidth] == y[gpu.PCIeWidth] && x[gpu.PCIeMaxWidth] == y[gpu.PCIeMaxWidth] && !a.IsWorkstationCard()
}
