package agent

import (
	"context"
	"errors"
	"time"

	"berth/gpu"
	"berth/model"
)

// Just before a run starts, the agent checks that its GPUs are usable. These constants limit that check.
const (
	deviceCheckTimeout  = 15 * time.Second
	deviceCheckValidity = 30 * time.Second // how long a check's result can be relied on
	maxDeviceChecks     = 2                // after this many failed attempts, the run starts unchecked
)

// errDriverSlow reports that the driver didn't answer before deviceCheckTimeout.
var errDriverSlow = errors.New("GPU driver timed out")

// needsDeviceCheck reports whether the run's GPUs must be checked before it can start.
func (in *input) needsDeviceCheck() bool {
	checkedAt := in.progress.devicesCheckedAt
	neverChecked := checkedAt == 0
	due := neverChecked || in.now-checkedAt > deviceCheckValidity
	return len(in.assignment.Devices) > 0 && due
}

// checkDevices starts a background task that checks whether the run's GPUs are usable. If they aren't, the run goes
// back to the cluster's queue.
func (r *runner) checkDevices(ctx context.Context, in input) {
	a := r.agent
	assignment := in.assignment
	// The outer function runs in the background. The one that it returns runs afterward, on the runner's goroutine.
	r.startTask(ctx, &r.prepareTask, deviceCheckTimeout, func(ctx context.Context) func(input) {
		fault, err := a.devices.CheckBeforeStart(ctx, assignment)
		if err != nil && ctx.Err() != nil {
			err = errDriverSlow
		}
		return func(in input) { r.finishDeviceCheck(in, fault, err) }
	})
}

// finishDeviceCheck handles the result of checkDevices. An error means that the GPUs couldn't be checked, while a fault
// means that they were checked and one is unusable.
func (r *runner) finishDeviceCheck(in input, fault gpu.Fault, err error) {
	// While one GPU is being reset, none of the node's GPUs can be queried. The run waits for the reset to finish,
	// regardless of maxDeviceChecks.
	resetting := errors.Is(err, gpu.ErrResetting)
	attemptsLeft := r.failures+1 < maxDeviceChecks // r.failures doesn't include this attempt yet
	if err != nil && (resetting || attemptsLeft) {
		r.retryLater("check GPUs", err)
		return
	}

	// If the check has failed too many times, the run starts unchecked.
	if err != nil {
		r.logFailure("check GPUs (starting anyway)", err)
	}

	r.failures = 0
	r.progress.devicesCheckedAt = r.agent.cfg.Boottime()
	foundFault := fault != (gpu.Fault{})
	if foundFault {
		// Setting the final report stops the run, and ReasonGPUNotReady makes the cluster requeue it.
		r.progress.end = newEndReport(in.assignment, model.PhaseStopped, model.ReasonGPUNotReady, fault.Message)
	}
}
