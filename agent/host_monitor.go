package agent

import (
	"context"
	"errors"
	"time"

	"berth/gpu"
	"berth/internal/message"
	"berth/internal/retry"
	"berth/model"
	"berth/runtime"
)

// nodeReport is what monitorHost last told the cluster about this node, so that it only reports changes. A pointer
// field is nil until it has been reported.
type nodeReport struct {
	facts     *model.NodeFacts
	readiness *model.Readiness
	// hardwareCheckedAt is when the devices and images were last listed successfully, or 0 if they never were.
	hardwareCheckedAt time.Duration
}

// monitorHost periodically checks the container runtime and the devices, and reports any changes. It checks more often
// while the node isn't ready.
func (a *Agent) monitorHost(ctx context.Context) {
	var reported nodeReport
	failures := 0
	for ctx.Err() == nil {
		// The node is ready if it passes three checks, in order: the runtime and devices, the free disk space, and the
		// start test, which verifies that a container could get a network and a volume.
		readiness := a.checkHost(ctx, &reported)
		if readiness.Ready {
			readiness = a.disk.Readiness()
		}
		if ctx.Err() != nil {
			return
		}

		// checkHost may have found containers that the agent isn't managing yet.
		a.reconcile(ctx)

		if readiness.Ready {
			readiness = a.startTest.Run(ctx)
		}
		if ctx.Err() != nil {
			return
		}

		if reported.readiness == nil || *reported.readiness != readiness {
			reported.readiness = &readiness
			report := model.Report{Ready: &readiness}
			if reported.facts == nil {
				// The checks failed before the full facts could be reported, so at least identify the node.
				report.BasicFacts = &model.BasicFacts{
					Name:           a.cfg.Facts.Name,
					Version:        a.cfg.Facts.Version,
					ClusterVersion: a.cfg.Facts.ClusterVersion,
				}
			}

			a.reports.Add(report)
			a.cfg.Log.Info("node readiness changed",
				"ready", readiness.Ready, "reason", readiness.Reason, "message", readiness.Message)
		}

		// Publish the start test's failure, if any, so that runs that can't start here go back to the queue. Do this
		// after reporting that the node isn't ready, or the scheduler could place those runs here again.
		a.startTest.SetFault(&readiness)

		wait := reconcileInterval
		if readiness.Ready {
			failures = 0
		} else {
			failures++
			wait = min(wait, retry.Backoff(failures))
		}
		retry.Sleep(ctx, wait, a.hostCheckNow)
	}
}

// checkHardwareNow makes monitorHost refresh the devices right away.
func (a *Agent) checkHardwareNow() {
	a.hardwareChanged.Store(true)
	retry.Notify(a.hostCheckNow)
}

// checkHost checks the runtime, devices and images once, and returns whether this node can start runs.
func (a *Agent) checkHost(ctx context.Context, last *nodeReport) model.Readiness {
	ctx, cancel := context.WithTimeout(ctx, actionTimeout)
	defer cancel()

	info, err := a.cfg.Runtime.Info(ctx)
	if err != nil {
		return notReadyForRuntime(err)
	}

	// Refresh the devices and images, if that's due. A GPU problem makes the node not ready, but doesn't return early,
	// because the containers must still be listed.
	readiness := model.Readiness{Ready: true}
	now := a.cfg.Boottime()
	changed := a.hardwareChanged.Swap(false)
	hardwareDue := changed || last.hardwareCheckedAt == 0 || now >= last.hardwareCheckedAt+hardwareInterval
	if hardwareDue {
		if err := a.checkHardware(ctx, info, last); err != nil {
			readiness = notReadyForGPU(err)
		}
		if _, err := a.images.Refresh(ctx); err != nil {
			return notReadyForRuntime(err)
		}
		if readiness.Ready {
			last.hardwareCheckedAt = now
		}
	}

	// List the runs' containers. The agent's own helper containers, for file copies and GPU tests, are filtered out,
	// and removed if an earlier berthd left them behind.
	list, err := a.cfg.Runtime.List(ctx)
	if err != nil {
		return notReadyForRuntime(err)
	}
	list, err = a.files.RemoveLeftovers(ctx, list)
	if err != nil {
		return notReadyForRuntime(err)
	}
	list, err = a.devices.RemoveLeftoverTest(ctx, list)
	if err != nil {
		return notReadyForRuntime(err)
	}
	a.updateContainers(list)

	// Look for processes outside berth that are using the GPUs. This must follow updateContainers, or the runs' own
	// processes would look like outsiders.
	if hardwareDue {
		if err := a.devices.FindForeignUse(ctx); err != nil {
			a.warn("failed to check for other processes on GPUs", err)
		}
	}
	return readiness
}

// notReadyForGPU returns the readiness of a node whose devices aren't known yet.
func notReadyForGPU(err error) model.Readiness {
	if errors.Is(err, gpu.ErrStarting) {
		return model.Readiness{Reason: reasonGPUStarting, Text: message.Plain(err.Error())}
	}
	return model.Readiness{Reason: reasonGPUDown, Text: message.Plain(err.Error())}
}

// notReadyForRuntime returns the readiness of a node whose container runtime is insecure or isn't responding.
func notReadyForRuntime(err error) model.Readiness {
	if errors.Is(err, runtime.ErrInsecure) {
		return model.Readiness{
			Reason: reasonRuntimeInsecure,
			Text: message.New("%s", err.Error()).
				Advise("Running containers aren't affected"),
		}
	}

	return model.Readiness{
		Reason: reasonRuntimeDown,
		Text: message.New("container runtime isn't responding: %v", err).
			Advise("Running containers aren't affected. New ones will start once it's back"),
	}
}

// healthCheckTimeout is the timeout for the GPU health check. It leaves time for the runtime calls that follow in
// checkHost, so that a hung GPU driver isn't mistaken for a hung runtime.
const healthCheckTimeout = actionTimeout / 3

// checkHardware refreshes the devices and their health, and reports any changes to the node's properties.
func (a *Agent) checkHardware(ctx context.Context, info runtime.Info, last *nodeReport) error {
	inventory, err := a.devices.Update(ctx)
	if err != nil || inventory == nil {
		return err
	}
	if err := a.reportFacts(info, inventory, last); err != nil {
		return err
	}

	ctx, cancel := context.WithTimeout(ctx, healthCheckTimeout)
	defer cancel()

	if err := a.devices.CheckSamples(ctx, inventory); err != nil && !errors.Is(err, gpu.ErrSlow) {
		a.warn("failed to check GPU health", err)
	}
	return nil
}
