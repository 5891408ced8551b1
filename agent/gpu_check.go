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
func (r *runner) checkDevices(ctx context.Context, in input) {
	a := r.agent
	assignment := in.assignment
	r.startTask(ctx, &r.prepareTask, deviceCheckTimeout, func(ctx context.Context) func(input) {
		fault, err := a.devices.CheckBeforeStart(ctx, assignment)
		if err != nil && ctx.Err() != nil {
			err = errDriverSlow
		}
		return func(in input) { r.finishDeviceCheck(in, fault, err) }
	})
}

// finishDeviceCheck stores the result of checkDevices.
func (r *runner) finishDeviceCheck(in input, fault gpu.Fault, err error) {
	// During the reset of one GPU, no GPU of the host can be read. The run waits for its end, whatever maxDeviceChecks
	// says.
	if errors.Is(err, gpu.ErrResetting) || err != nil && r.failures < maxDeviceChecks-1 {
		r.retryLater("check GPUs", err)
		return
	}

	if err != nil {
		r.logFailure("check GPUs (starting anyway)", err)
	}

	r.failures = 0
	r.progress.devicesCheckedAt = r.agent.cfg.Boottime()
	if fault != (gpu.Fault{}) {
		r.progress.end = newEndReport(in.assignment, model.PhaseStopped, model.ReasonGPUNotReady, fault.Message)
	}
}
