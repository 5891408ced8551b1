package devices

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"berth/agent/checkpoint"
	"berth/gpu"
	"berth/internal/message"
	"berth/model"
)

// berth's test first checks each GPU by itself, and then copies data between them. The other GPU in a copy is called
// the peer. A failed copy shows up in the results of both GPUs, so this file also works out which one is at fault.

// storeResult stores and reports one device's test result. slowness is empty unless the GPU was too slow.
func (t *tester) storeResult(device string, results map[string]gpu.HealthCheck, slowness message.Text) {
	result := results[device]
	fault := t.faultOf(device, results)

	// A new fault replaces the stored one. A pass clears the stored one only if the test would have found it again.
	coversStoredFault := t.coversEarlierCopyFailures(device, results)
	replacesStoredFault := fault != (gpu.Fault{}) || coversStoredFault

	t.m.updateHealth(device, func(h *checkpoint.DeviceHealth) {
		// A device counts as tested while Test.DriverLoadID is the current ID. If another test was requested during
		// this one, the request has cleared the field. Leave it that way, so that the device is tested again.
		if h.Test.DriverLoadID == testInProgress {
			h.Test.DriverLoadID = t.driverLoadID
			result.Order = h.Test.Order // tells the cluster which of its test requests this result answers
		}

		// End the retest delay, but keep its count, so that the next one is longer.
		t.retests[device] = backoff{count: t.retests[device].count}

		if result.IsInconclusive {
			setUntested(h, result.Failure)
			return
		}

		if replacesStoredFault {
			h.HealthCheck = fault
			h.Test.FailedPeers = result.FailedPeers
			h.Test.HasFailedUnderLoad = fault.Severity.IsBroken() && result.LoadSeconds > 0
		}

		h.SetNotices(checkpoint.TestNotices) // remove the previous test's notices
		if slowness.Message != "" {
			h.SetNotices(checkpoint.TestNotices, gpu.Notice{Reason: gpu.ReasonSlow, Text: slowness})
		}

		for i, speed := range speedsOf(result) {
			h.Test.Best[i] = max(h.Test.Best[i], speed)
		}
	})

	t.m.reportHealth([]string{device}, func(report *model.Report) { report.Health[0].HealthCheck = &result })
}

// coversEarlierCopyFailures reports whether a test retried the copies that failed in the device's earlier tests. One of
// the peers that they failed with is enough. It also returns true if there's nothing to retry, because no copies failed
// or those peers are gone.
func (t *tester) coversEarlierCopyFailures(device string, results map[string]gpu.HealthCheck) bool {
	failedPeers := t.m.filterListed(t.m.host.Checkpoint.Health(device).Test.FailedPeers)
	if len(failedPeers) == 0 {
		return true
	}

	return slices.ContainsFunc(failedPeers, func(peer string) bool {
		r, tested := results[peer]
		failedBeforeCopies := r.Failure != "" && len(r.FailedPeers) == 0
		return tested && !failedBeforeCopies
	})
}

// faultOf returns the fault that a device's test result shows, or the zero Fault if it passed.
func (t *tester) faultOf(device string, results map[string]gpu.HealthCheck) gpu.Fault {
	result := results[device]
	if result.Failure == "" {
		return gpu.Fault{}
	}

	fault := gpu.Fault{
		Reason:   gpu.ReasonHealthCheckFailed,
		Severity: gpu.Broken,
		CanClear: t.isAutomatic(),
		Text:     message.New("health check failed: %s", result.Failure),
	}

	// If only copies to other GPUs failed, the device still works by itself.
	if len(result.FailedPeers) > 0 {
		var indexes []string
		for _, peer := range result.FailedPeers {
			index := t.m.inventory.Load().GPUIndex(peer)
			indexes = append(indexes, fmt.Sprint(index))
		}
		peers := strings.Join(indexes, ", ")

		fault.Reason = gpu.ReasonPeerCopiesFail
		fault.Severity = gpu.SingleGPUOnly
		fault.Text = message.New("health check failed when paired with GPU %s: %s", peers, result.Failure).
			Advise("Single-GPU runs can still use it")
	}

	// Tell the operator how to test the device again.
	if t.isAutomatic() && result.LoadSeconds == 0 {
		fault.Text = fault.Advise("The check will be retried automatically. To run it now: `berth admin node check %s`",
			t.m.host.Name)
	} else {
		fault.Text = fault.Advise("To check it again: `berth admin node check %s`", t.m.host.Name)
	}

	// Tell the operator how to override the result.
	failsBothWays := slices.ContainsFunc(result.FailedPeers, func(peer string) bool {
		return slices.Contains(results[peer].FailedPeers, device)
	})
	if failsBothWays {
		fault.Text = fault.Advise("To allow multi-GPU runs anyway (with %s=1): `berth admin device clear %s`",
			gpu.NoDirectCopiesVariable, device)
	} else if fault.CanClear {
		fault.Text = fault.Advise("If this is a false alarm, set health_check = false in [gpu], restart berthd, "+
			"and run `berth admin device clear %s`", device)
	}
	return fault
}

// findFaultyPeer handles a test of exactly two GPUs in which the copies failed. Such a test can't show which GPU is at
// fault, so findFaultyPeer repeats it with a third GPU, if one is available, and updates results.
func (t *tester) findFaultyPeer(ctx context.Context, devices []string, results map[string]gpu.HealthCheck) {
	if len(devices) != 2 {
		return
	}
	pair := gpuPair{devices[0], devices[1]}
	bothFailed := len(results[pair.a].FailedPeers) > 0 && len(results[pair.b].FailedPeers) > 0
	if !bothFailed {
		return
	}
	if t.m.historyOf(pair).IsBlocked {
		return // the host is known to be the cause, or an operator has accepted the failure
	}

	for _, d := range t.m.inventory.Load().Devices {
		t.mu.Lock()
		idle := t.isIdle(d.UUID)
		t.mu.Unlock()

		// The third GPU must be idle, whole (not a MIG slice) and free of faults.
		usable := idle && d.Parent == "" && t.m.host.Checkpoint.Health(d.UUID).WorstFault() == gpu.Fault{}
		if !usable {
			continue
		}
		if reserved := t.reserve(d.UUID); !reserved {
			continue
		}

		repeated, err := t.runTest(ctx, []string{pair.a, pair.b, d.UUID}, 0 /* no stress test */)
		if err != nil {
			return // the original results stand
		}
		maps.Copy(results, repeated)
		return
	}
}

// excusePeers removes a GPU's failed copies from results if the other GPUs are to blame. That's the case if this GPU
// had no failed copies in earlier tests, while every peer that it just failed with already had some.
func (t *tester) excusePeers(results map[string]gpu.HealthCheck) {
	failedBefore := func(uuid string) bool { return len(t.m.host.Checkpoint.Health(uuid).Test.FailedPeers) > 0 }
	allFailedBefore := func(peers []string) bool {
		for _, peer := range peers {
			if !failedBefore(peer) {
				return false
			}
		}
		return true
	}

	for uuid, result := range results {
		if len(result.FailedPeers) == 0 {
			continue
		}
		if !failedBefore(uuid) && allFailedBefore(result.FailedPeers) {
			result.Failure = ""
			result.FailedPeers = nil
			results[uuid] = result
		}
	}
}
