package devices

import (
	"context"
	"fmt"
	"slices"
	"time"

	"berth/agent/checkpoint"
	"berth/agent/retry"
	"berth/gpu"
	"berth/model"
)

// faultReportTimeout limits how long the final report of a failed run waits for the faults of its GPUs. The timeout is
// longer than recoveryActionDelay.
const faultReportTimeout = 10 * time.Second

// ReportFaults reports the faults of the GPUs of a run that has failed. The cluster must know these faults before the
// end of the run: a failure on a broken GPU doesn't count against the limit of restarts.
func (m *Manager) ReportFaults(ctx context.Context, end *model.RunReport, devices []model.DeviceAllocation) {
	if end.Phase != model.PhaseFailed || !model.IsProcessFailure(end.Reason) || len(devices) == 0 {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, faultReportTimeout)
	defer cancel()
	for ctx.Err() == nil {
		if err := m.readFaults(ctx, devices); err != nil {
			m.warn("the GPUs of a failed run can't be checked", err, "run", end.Run)
			return
		}
		if !slices.ContainsFunc(devices, func(d model.DeviceAllocation) bool { return m.host.Checkpoint.Health(d.UUID).Undecided != "" }) {
			return
		}
		retry.Sleep(ctx, time.Second, nil)
	}
}

// readFaults updates the health of some devices from the driver.
func (m *Manager) readFaults(ctx context.Context, devices []model.DeviceAllocation) error {
	inventory, err := m.cfg.GPU.Inventory(ctx)
	if err != nil {
		return fmt.Errorf("list the GPUs: %w", err)
	}
	load, isMissing := m.driverLoad(), false
	for _, d := range devices {
		if !slices.ContainsFunc(inventory.Devices, func(info gpu.Info) bool { return info.UUID == d.UUID }) {
			isMissing = true
			continue
		}
		m.updateHealth(d.UUID, func(h *checkpoint.DeviceHealth) { h.SetDriver(inventory.Faults[d.UUID], load) })
	}
	if isMissing {
		m.host.Reports.Add(model.Report{Devices: &inventory})
	}
	return m.CheckReadings(ctx, &inventory)
}
