package devices

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"berth/agent/checkpoint"
	"berth/gpu"
	"berth/internal/retry"
	"berth/internal/words"
	"berth/model"
)

// The cluster repairs a faulty GPU in steps, such as resetting it, rebooting the host, and testing it. It sends the
// node a repair order that names the current step, and the node reports that step's result. A result with an empty
// Failure means success.

const (
	// repairRepeatInterval is how often the agent resends a step's result while the cluster keeps asking for that step.
	// It's also how often the agent retries starting the services that it stopped for a GPU reset.
	repairRepeatInterval = time.Minute
	// settleTimeout is how long a repair waits for a GPU to be ready for testing. After a boot, the driver and Fabric
	// Manager can take minutes.
	settleTimeout = 5 * time.Minute
	// repairLoad is how long to stress test a GPU that has failed a stress test before.
	repairLoad = time.Minute
	// shutdownTimeout is how long berthd waits to be shut down after systemd has accepted a reboot.
	shutdownTimeout = 15 * time.Minute
)

// repairer executes the repair steps that the cluster requests, one at a time. The cluster tracks the progress, so if
// the agent restarts, the current step simply starts over.
type repairer struct {
	m       *Manager
	changed chan struct{} // wakes run

	// Only the run goroutine uses these fields.
	results       map[string]gpu.RepairResult // the latest step's result, keyed by GPU UUID
	startFailures int                         // how many times in a row startServices has failed

	mu     sync.Mutex
	orders map[string]gpu.RepairOrder // keyed by GPU UUID
}

// SetRepairOrders stores the cluster's current requests to reset a GPU, test it or reboot the host, keyed by GPU UUID.
func (m *Manager) SetRepairOrders(orders map[string]gpu.RepairOrder) {
	r := &m.repairer
	r.mu.Lock()
	defer r.mu.Unlock()

	if !maps.EqualFunc(r.orders, orders, isSameStep) {
		retry.Notify(r.changed)
	}
	r.orders = orders
}

func isSameStep(a, b gpu.RepairOrder) bool {
	return a.Epoch == b.Epoch && a.Step == b.Step && a.BootID == b.BootID
}

func (r *repairer) currentOrders() map[string]gpu.RepairOrder {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.orders
}

// run executes repair orders until ctx is done.
func (r *repairer) run(ctx context.Context) {
	r.results = map[string]gpu.RepairResult{}
	for ctx.Err() == nil {
		// First restart any services that a crash left stopped. This works even if the cluster is unreachable.
		r.startServices(ctx)

		for _, device := range slices.Sorted(maps.Keys(r.currentOrders())) {
			// Look the order up again, since the previous step may have taken a while. Ignore orders from an earlier
			// boot, or the host would reboot again.
			if order, ok := r.currentOrders()[device]; ok && order.BootID == r.m.host.BootID {
				r.executeStep(ctx, device, &order)
			}
		}
		retry.Sleep(ctx, repairRepeatInterval, r.changed)
	}
}

// executeStep executes an order's step, unless it already has a result, and reports the result.
func (r *repairer) executeStep(ctx context.Context, device string, order *gpu.RepairOrder) {
	result := r.results[device]
	done := result.Epoch == order.Epoch && result.Step == order.Step // the epoch identifies the repair
	if !done {
		r.m.host.Log.Info("starting repair step", "device", device, "step", order.Step, "by", order.By)
		switch order.Step {
		case gpu.RepairResetting:
			result = r.reset(ctx, device, order)
		case gpu.RepairRebooting:
			result = r.reboot(ctx)
		case gpu.RepairTesting:
			result = r.test(ctx, device, order)
		default:
			return
		}

		if ctx.Err() != nil { // an interrupted step hasn't failed
			return
		}

		result.Epoch = order.Epoch
		result.Step = order.Step
		r.results[device] = result
	}

	r.m.reportHealth([]string{device}, func(report *model.Report) { report.Health[0].RepairResult = &result })
}

// reset resets an order's GPUs. It stops the services that have them open, and restarts those afterward.
func (r *repairer) reset(ctx context.Context, device string, order *gpu.RepairOrder) gpu.RepairResult {
	m := r.m
	ready := retry.Poll(ctx, time.Second, settleTimeout, func() bool {
		return m.inventory.Load() != nil && m.host.Runs.WaitUntilSynced(ctx) == nil
	})
	if !ready {
		return gpu.RepairResult{Failure: "node couldn't list its GPUs and containers", MayNeedReboot: true}
	}

	var gpus []gpu.Info
	for _, d := range m.inventory.Load().Devices {
		if slices.Contains(order.GPUs, d.UUID) {
			gpus = append(gpus, d)
		}
	}
	if len(gpus) == 0 {
		return gpu.RepairResult{Failure: "driver doesn't list the GPU", MayNeedReboot: true}
	}

	// Keep tests from running, since they would hold the GPUs open.
	if err := m.tester.lock(ctx); err != nil {
		return gpu.RepairResult{Failure: err.Error()}
	}
	defer m.tester.unlock()

	if current := r.currentOrders()[device]; current.Epoch != order.Epoch {
		return gpu.RepairResult{Failure: "repair was canceled before the reset"}
	}

	// Whatever happens, restart the stopped services and then refresh the inventory.
	defer m.host.CheckNow()
	defer r.startServices(context.WithoutCancel(ctx))
	if result := r.stopOpeners(ctx, gpus, order); result.Failure != "" {
		return result
	}
	if err := m.cfg.GPU.Reset(ctx, gpus); err != nil {
		return gpu.RepairResult{Failure: "reset failed: " + err.Error(), MayNeedReboot: true}
	}

	for _, g := range gpus {
		m.judge.forget(g.UUID)
		for _, uuid := range m.withMIGDevices(g.UUID) {
			m.updateHealth(uuid, (*checkpoint.DeviceHealth).NoteReset)
		}
	}
	return gpu.RepairResult{}
}

// reboot reboots the host. If that works, ctx is canceled before reboot returns, and the result is ignored.
func (r *repairer) reboot(ctx context.Context) gpu.RepairResult {
	if err := r.m.cfg.Systemd.Reboot(ctx); err != nil {
		return gpu.RepairResult{Failure: "can't reboot the node: " + err.Error()}
	}
	retry.Sleep(ctx, shutdownTimeout, nil)
	return gpu.RepairResult{
		Failure: "node is still up " + words.Duration(shutdownTimeout) + " after the reboot was requested",
	}
}

// test tests an order's GPUs, and returns the result for device, the GPU under repair. It retries for up to
// settleTimeout if the failure may be temporary.
func (r *repairer) test(ctx context.Context, device string, order *gpu.RepairOrder) (result gpu.RepairResult) {
	retry.Poll(ctx, retry.MaxBackoff, settleTimeout, func() (final bool) {
		inventory, failure := r.readHealth(ctx)
		if inventory == nil {
			result = failure
			return false
		}
		result, final = r.tryTest(ctx, inventory, device, order.GPUs)
		return final
	})
	return result
}

// readHealth refreshes the health of all devices, and returns the inventory. If it fails, it returns a nil inventory
// and a result that describes the failure.
func (r *repairer) readHealth(ctx context.Context) (*gpu.Inventory, gpu.RepairResult) {
	m := r.m
	if err := m.host.Runs.WaitUntilSynced(ctx); err != nil || !m.IsConfigured() {
		return nil, gpu.RepairResult{Failure: "node couldn't list its GPUs and containers"}
	}

	inventory, err := m.cfg.GPU.Inventory(ctx)
	if err != nil {
		return nil, queryFailure(err)
	}
	for _, d := range inventory.Devices {
		m.updateHealth(d.UUID, func(h *checkpoint.DeviceHealth) {
			h.SetDriver(inventory.Faults[d.UUID], m.driverLoadID())
		})
	}

	// The two checks are independent, so run both even if the first one fails.
	samplesErr := m.CheckSamples(ctx, &inventory)
	useErr := m.FindForeignUse(ctx)
	if samplesErr != nil {
		return nil, queryFailure(samplesErr)
	}
	if useErr != nil {
		return nil, queryFailure(useErr)
	}
	return &inventory, gpu.RepairResult{}
}

func queryFailure(err error) gpu.RepairResult {
	return gpu.RepairResult{Failure: fmt.Sprintf("can't query the GPU: %v", err), MayNeedReboot: true}
}

// tryTest tests the GPUs and their MIG devices once. final is false if the test failed for a reason that may go away by
// itself.
func (r *repairer) tryTest(
	ctx context.Context, inventory *gpu.Inventory, device string, gpus []string,
) (result gpu.RepairResult, final bool) {
	m := r.m
	if inventory.GPUIndex(device) < 0 {
		final = len(inventory.Devices) > 0 // an empty list may mean that the driver is still starting
		return gpu.RepairResult{Failure: "driver doesn't list the GPU", MayNeedReboot: true}, final
	}

	// The driver or the samples may still show a fault. There's no point in waiting for a broken or worn GPU to recover.
	if fault := m.host.Checkpoint.Health(device).FaultWithoutTest(); fault != (gpu.Fault{}) {
		result.Failure = "GPU is still faulty: " + fault.Brief()
		result.MayNeedReboot = fault.Repair != "" || fault.Severity.IsBroken()
		final = fault.Severity.IsBroken() || fault.Severity == gpu.Worn
		return result, final
	}

	// Collect the order's testable devices in toTest. underRepair is the subset that belongs to the GPU being repaired.
	var underRepair, toTest []string
	whyUntested := ""
	for _, d := range inventory.Devices {
		parent := inventory.GPUOf(d.UUID)
		if !slices.Contains(gpus, parent) {
			continue
		}
		if d.Simulated {
			whyUntested = "GPU is simulated"
			continue
		}
		if d.Unusable != "" || m.cfg.HealthChecker == nil {
			whyUntested = cmp.Or(d.Unusable, "GPU health checks aren't available on this node")
			continue
		}

		toTest = append(toTest, d.UUID)
		if parent == device {
			underRepair = append(underRepair, d.UUID)
		}
	}

	// If no part of the GPU can be tested, the step succeeds without a test.
	if len(underRepair) == 0 {
		return gpu.RepairResult{Untested: whyUntested}, true
	}
	return r.runTest(ctx, underRepair, toTest)
}

// runTest tests the devices in toTest, and returns the result for those in underRepair. It recreates the conditions
// under which they failed before, by adding a stress test or the GPUs that they failed to copy data to. final has the
// same meaning as in tryTest.
func (r *repairer) runTest(ctx context.Context, underRepair, toTest []string) (result gpu.RepairResult, final bool) {
	m := r.m
	load := time.Duration(0)
	for _, uuid := range underRepair {
		history := m.host.Checkpoint.Health(uuid).Test
		toTest = append(toTest, m.filterListed(history.FailedPeers)...)
		if history.HasFailedUnderLoad {
			load = repairLoad
		}
	}

	slices.Sort(toTest)
	results, err := m.testNow(ctx, slices.Compact(toTest), load)
	if err != nil {
		return gpu.RepairResult{Failure: "can't start the health check: " + err.Error()}, false
	}

	for _, uuid := range underRepair {
		check, tested := results[uuid]
		switch {
		case !tested:
			return gpu.RepairResult{Failure: "a finished run hasn't released the GPU", MayNeedReboot: true}, false
		case check.IsInconclusive:
			return gpu.RepairResult{Failure: "health check was inconclusive: " + check.Failure}, true
		case check.Failure != "":
			return gpu.RepairResult{Failure: "health check failed: " + check.Failure, MayNeedReboot: true}, true
		case m.host.Checkpoint.Health(uuid).HealthCheck != gpu.Fault{}:
			// This check passed, yet the fault from an earlier one remains, so the check didn't cover what had failed.
			return gpu.RepairResult{
				Failure: "can't retest failed peer-to-peer copies while the other GPU is busy or faulty",
			}, true
		}
	}
	return gpu.RepairResult{}, true
}
