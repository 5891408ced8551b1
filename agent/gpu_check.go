package agent

import (
	"context"
	"errors"
	"time"

	"berth/gpu"
	"berth/model"
)

// Limits of the check of a run's GPUs before its start.
const (
	deviceCheckTimeout  = 15 * time.Second
	deviceCheckValidity = 30 * time.Second
	maxDeviceChecks     = 2 // after this many failed checks, the run starts unchecked
)

// errDriverSlow reports that the driver didn't answer before deviceCheckTimeout.
var errDriverSlow = errors.New("GPU driver timed out")

// needsDeviceCheck reports whether the GPUs of the run must be checked before its start.
func (in *input) needsDeviceCheck() bool {
	at := in.progress.devicesCheckedAt
	return len(in.assignment.Devices) > 0 && (at == 0 || in.now-at > deviceCheckValidity)
}

// checkDevices starts a task that checks whether the GPUs of the run can be used. If not, the run goes back to the
// queue.
func (w *worker) checkDevices(ctx context.Context, in input) {
	a := w.agent
	assignment := in.assignment
	w.startTask(ctx, &w.prepareTask, deviceCheckTimeout, func(ctx context.Context) func(input) {
		fault, err := a.devices.CheckBeforeStart(ctx, assignment)
		if err != nil && ctx.Err() != nil {
			err = errDriverSlow
		}
		return func(in input) { w.finishDeviceCheck(in, fault, err) }
	})
}

// finishDeviceCheck stores the result of checkDevices.
func (w *worker) finishDeviceCheck(in input, fault gpu.Fault, err error) {
	// During the reset of one GPU, no GPU of the host can be read. The run waits for its end, whatever maxDeviceChecks
	// says.
	if errors.Is(err, gpu.ErrResetting) || err != nil && w.failures < maxDeviceChecks-1 {
		w.retryLater("check GPUs", err)
		return
	}

	if err != nil {
		w.logFailure("check GPUs (starting anyway)", err)
	}

	w.failures = 0
	w.progress.devicesCheckedAt = w.agent.cfg.Boottime()
	if fault != (gpu.Fault{}) {
		w.progress.end = newEndReport(in.assignment, model.PhaseStopped, model.ReasonGPUNotReady, fault.Message)
	}
}
