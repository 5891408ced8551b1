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

// computeSpeed is the index of the compute speed in checkpoint.Speeds. The other two are copy speeds.
const computeSpeed = 0

// findSlowGPUs returns a message for each GPU whose test results show that it's slow. A GPU that seems slow is first
// measured again by itself, because GPUs share PCIe switches, and only a single-GPU test runs on the GPU's own NUMA
// node. results is updated with the better of the two measurements.
func (t *tester) findSlowGPUs(ctx context.Context, results map[string]gpu.HealthCheck) map[string]message.Text {
	messages := map[string]message.Text{}
	for _, uuid := range slices.Sorted(maps.Keys(results)) {
		seemsSlow := t.describeSlowness(uuid, results).Message != ""
		if !seemsSlow || t.isSharedOutsideOfBerth(ctx, uuid) {
			continue
		}

		alone, err := t.runTest(ctx, []string{uuid}, 0 /* no stress test */)
		if err != nil {
			continue // don't call a GPU slow without confirmation
		}

		best := results[uuid]
		again := alone[uuid]
		best.Compute = max(best.Compute, again.Compute)
		best.ToDevice = max(best.ToDevice, again.ToDevice)
		best.FromDevice = max(best.FromDevice, again.FromDevice)
		results[uuid] = best
		messages[uuid] = t.describeSlowness(uuid, results)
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

// describeSlowness compares a GPU's result with its own best and with other GPUs of its type. It returns the zero Text
// unless the GPU is slow. MIG devices never count as slow, because they share their GPU's link and power.
func (t *tester) describeSlowness(uuid string, results map[string]gpu.HealthCheck) message.Text {
	d := t.m.findDevice(uuid)
	if d == nil || d.Parent != "" {
		return message.Text{}
	}

	history := t.m.host.Checkpoint.Health(uuid).Test
	for kind, speed := range speedsOf(results[uuid]) {
		// Expect the GPU to match its own best. Also expect it to keep up with comparable GPUs, unless an operator has
		// accepted that it's slower.
		expected := history.Best[kind]
		baseline := "its previous speed"
		usual := t.usualSpeed(d, kind, results)
		if !history.IsSpeedAccepted && usual > expected {
			expected = usual
			baseline = "the speed of other GPUs of this type"
		}

		ratio := float64(speed) / float64(expected)
		slow := speed > 0 && ratio < slowRatio
		if !slow {
			continue
		}

		work := "running"
		advice := "Check its cooling, clocks and power limit"
		if kind != computeSpeed {
			work = "transferring data"
			advice = "Check that it's seated properly and its PCIe link is at full width"
		}
		percent := 10 * max(1, math.Round(10*ratio)) // rounded to 10%, and never 0%
		return message.New("GPU is %s at about %.0f%% of %s", work, percent, baseline).
			AdviseFromTable(advice).Advise("If this is expected: `berth admin device clear %s`", uuid)
	}
	return message.Text{}
}

// usualSpeed returns the speed to expect from a GPU, based on the best results of comparable ones. It returns zero if
// there aren't enough of them. kind is an index into checkpoint.Speeds.
func (t *tester) usualSpeed(d *gpu.Info, kind int, results map[string]gpu.HealthCheck) int64 {
	var speeds []int64
	for _, other := range t.m.inventory.Load().Devices {
		earlier := t.m.host.Checkpoint.Health(other.UUID).Test.Best[kind]
		best := max(earlier, speedsOf(results[other.UUID])[kind])
		if t.areComparable(d, &other, kind) && other.UUID != d.UUID && best > 0 {
			speeds = append(speeds, best)
		}
	}
	slices.Sort(speeds)

	if kind == computeSpeed {
		if len(speeds) == 0 {
			return 0
		}
		return speeds[len(speeds)/2] // the median
	}

	// Even a healthy host's slots differ in width and generation, so compare a copy speed with the slowest of several.
	if len(speeds) < 2 {
		return 0
	}
	return speeds[0]
}

// areComparable reports whether two healthy GPUs should be equally fast at the given kind of work.
func (t *tester) areComparable(a, b *gpu.Info, kind int) bool {
	if a.Type != b.Type {
		return false
	}

	// Compute speed depends on the power limit.
	valuesA, _ := t.m.host.Samples.Latest(a.UUID)
	valuesB, _ := t.m.host.Samples.Latest(b.UUID)
	if kind == computeSpeed {
		return valuesA[gpu.PowerLimit] == valuesB[gpu.PowerLimit]
	}

	// Copy speed depends on the slot. A workstation's slots differ in more than their width, so don't compare them.
	sameWidth := valuesA[gpu.PCIeWidth] == valuesB[gpu.PCIeWidth]
	sameMaxWidth := valuesA[gpu.PCIeMaxWidth] == valuesB[gpu.PCIeMaxWidth]
	return sameWidth && sameMaxWidth && !a.IsWorkstationCard()
}
