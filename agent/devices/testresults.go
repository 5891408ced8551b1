package devices

import (
	"context"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"

	"berth/agent/checkpoint"
	"berth/gpu"
	"berth/model"
	"berth/model/message"
)

// slowRatio is the share of the expected speed below which a GPU is slow. Equal GPUs differ by about a tenth.
const slowRatio = 0.65

// findFaultyPeer repeats the test together with another GPU if copies between two GPUs have failed. Two GPUs alone can't
// show which GPU is at fault.
func (t *tester) findFaultyPeer(ctx context.Context, devices []string, results map[string]gpu.Verification) {
	pair := slices.DeleteFunc(slices.Clone(devices), func(uuid string) bool { return len(results[uuid].FailedPeers) == 0 })
	if len(devices) != 2 || len(pair) != 2 {
		return
	}
	for _, d := range t.m.inventory.Load().Devices {
		t.mu.Lock()
		isIdle := t.isIdle(d.UUID)
		t.mu.Unlock()
		if isIdle && d.Parent == "" && t.m.host.Checkpoint.Health(d.UUID).WorstFault() == (gpu.Fault{}) && t.reserve(d.UUID) {
			if repeated, err := t.runTest(ctx, append(pair, d.UUID), 0); err == nil {
				maps.Copy(results, repeated)
			}
			return
		}
	}
}

// excusePeers removes failed copies from the result of a GPU if only its peers have had failed copies in earlier
// tests. Then the peers are at fault.
func (t *tester) excusePeers(results map[string]gpu.Verification) {
	isNew := func(uuid string) bool { return len(t.m.host.Checkpoint.Health(uuid).Test.FailedPeers) == 0 }
	for uuid, r := range results {
		if len(r.FailedPeers) > 0 && isNew(uuid) && !slices.ContainsFunc(r.FailedPeers, isNew) {
			r.Failure, r.FailedPeers = "", nil
			results[uuid] = r
		}
	}
}

// findSlowGPUs returns a message for each GPU that is slow. A GPU that seems slow is measured again alone, because GPUs
// share PCIe switches, and because only the test of a single GPU runs on the NUMA node of the GPU.
func (t *tester) findSlowGPUs(ctx context.Context, results map[string]gpu.Verification) map[string]message.Text {
	messages := map[string]message.Text{}
	for _, uuid := range slices.Sorted(maps.Keys(results)) {
		if t.describeSlowness(uuid, results).Message == "" {
			continue
		}
		if alone, err := t.runTest(ctx, []string{uuid}, 0); err == nil {
			r, again := results[uuid], alone[uuid]
			r.Compute, r.ToDevice, r.FromDevice = max(r.Compute, again.Compute), max(r.ToDevice, again.ToDevice), max(r.FromDevice, again.FromDevice)
			results[uuid] = r
			messages[uuid] = t.describeSlowness(uuid, results)
		}
	}
	return messages
}

func speedsOf(r gpu.Verification) checkpoint.Speeds {
	return checkpoint.Speeds{r.Compute, r.ToDevice, r.FromDevice}
}

// describeSlowness compares the result of a GPU with the other GPUs of its type, and with the GPU's best result. The text
// is empty unless the GPU is slow. MIG slices aren't judged, because slices share the link and the power of their GPU.
func (t *tester) describeSlowness(uuid string, results map[string]gpu.Verification) message.Text {
	d, own := t.m.findDevice(uuid), t.m.host.Checkpoint.Health(uuid).Test
	if d == nil || d.Parent != "" {
		return message.Text{}
	}
	for i, speed := range speedsOf(results[uuid]) {
		expected, than := own.Best[i], "its earlier speed"
		if usual := t.usualSpeed(d, i, results); !own.IsSpeedAccepted && usual > expected {
			expected, than = usual, "the speed of the other GPUs of its type"
		}
		if ratio := float64(speed) / float64(expected); speed > 0 && ratio < slowRatio {
			work, advice := "computes", "check its cooling, clocks and power limit"
			if i > 0 {
				work, advice = "copies data", "check its seat and the lanes of its PCIe slot"
			}
			return message.New("the GPU %s at about %.0f %% of %s", work, 10*max(1, math.Round(10*ratio)), than).
				AdviseFromTable(advice).Also("if this speed is normal: `berth device clear %s`", uuid)
		}
	}
	return message.Text{}
}

// usualSpeed returns the median of the best results of the other GPUs of the same type; 0: there are none. kind is an
// index of checkpoint.Speeds.
func (t *tester) usualSpeed(d *gpu.Info, kind int, results map[string]gpu.Verification) int64 {
	var speeds []int64
	for _, other := range t.m.inventory.Load().Devices {
		best := max(t.m.host.Checkpoint.Health(other.UUID).Test.Best[kind], speedsOf(results[other.UUID])[kind])
		if other.Type == d.Type && other.UUID != d.UUID && best > 0 {
			speeds = append(speeds, best)
		}
	}
	if len(speeds) == 0 {
		return 0
	}
	slices.Sort(speeds)
	return speeds[len(speeds)/2]
}

// faultOf returns the fault that a result shows; the zero value: the device has passed.
func (t *tester) faultOf(device string, r *gpu.Verification) gpu.Fault {
	if r.Failure == "" {
		return gpu.Fault{}
	}
	f := gpu.Fault{Reason: gpu.ReasonVerificationFailed, Severity: gpu.Broken, CanClear: t.isAutomatic()}
	f.Text = message.New("berth's test has failed, %s", r.Failure)
	if len(r.FailedPeers) > 0 {
		var peers []string
		for _, peer := range r.FailedPeers {
			peers = append(peers, fmt.Sprint(t.m.inventory.Load().GPUIndex(peer)))
		}
		f.Reason, f.Severity = gpu.ReasonPeerCopiesFail, gpu.SingleGPUOnly
		f.Text = message.New("berth's test has failed together with GPU %s, %s", strings.Join(peers, ", "), r.Failure).
			Also("runs with one GPU can still use the GPU")
	}
	if t.isAutomatic() && r.LoadSeconds == 0 {
		f.Text = f.Also("the node repeats the test by itself, or at once with `berth node verify %s`", t.m.host.Name)
	} else {
		f.Text = f.Also("to test the GPU again: `berth node verify %s`", t.m.host.Name)
	}
	if f.CanClear {
		f.Text = f.Also("if the test is wrong and programs work, set verify = false in [gpu], restart berthd, "+
			"and run `berth device clear %s`", device)
	}
	return f
}

// storeResult stores and reports the result of one device of a test. slowness is a message of findSlowGPUs.
func (t *tester) storeResult(device string, results map[string]gpu.Verification, slowness message.Text) {
	result := results[device]
	fault := t.faultOf(device, &result)
	// Only copies to a failed peer can show that such copies work again.
	failedPeers := t.m.listedOf(t.m.host.Checkpoint.Health(device).Test.FailedPeers)
	lacksPeer := len(failedPeers) > 0 && !slices.ContainsFunc(failedPeers, func(peer string) bool {
		r, isTested := results[peer]
		return isTested && (r.Failure == "" || len(r.FailedPeers) > 0)
	})
	t.m.updateHealth(device, func(h *checkpoint.DeviceHealth) {
		if h.Test.Load == testRuns {
			h.Test.Load, result.Order = t.driverLoad, h.Test.Order
		}
		t.retests[device] = backoff{count: t.retests[device].count}
		if result.IsInconclusive {
			setUntested(h, result.Failure)
			return
		}
		if fault != (gpu.Fault{}) || !lacksPeer {
			h.Verification, h.Test.FailedPeers = fault, result.FailedPeers
			h.Test.HasFailedUnderLoad = fault.Severity.IsBroken() && result.LoadSeconds > 0
		}
		if h.SetNotices(checkpoint.TestNotices); slowness.Message != "" {
			h.SetNotices(checkpoint.TestNotices, gpu.Notice{Reason: gpu.ReasonSlow, Text: slowness})
		}
		for i, speed := range speedsOf(result) {
			h.Test.Best[i] = max(h.Test.Best[i], speed)
		}
	})
	t.mu.Lock() // keeps the order of reports about the device
	defer t.mu.Unlock()
	report := t.m.host.Checkpoint.Health(device).Report(device)
	report.Verification = &result
	t.m.host.Reports.Add(model.Report{Health: []model.DeviceHealth{report}})
}
