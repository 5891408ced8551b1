package agent

import (
	"context"
	"errors"
	"fmt"
	"time"

	"berth/agent/checkpoint"
	"berth/agent/containerspec"
	"berth/gpu"
	"berth/internal/retry"
	"berth/internal/words"
	"berth/model"
	"berth/runtime"
	"berth/runtime/tenantfiles"
)

// This file holds the actions that start a run. The runner, the goroutine that manages the run, executes one action at
// a time, as chosen by the step function. An action that fails doesn't return an error. Instead, it schedules a retry,
// or fails the run by setting its final report, progress.end. The checkpoint is the agent's state on disk. Calls to
// cfg.Crash only have an effect in tests.
//
// A local restart is when an offline node replaces a run's exited container by itself. It uses the same actions.

// errDevicesUnknown reports that the runtime hasn't been told about this node's devices yet.
var errDevicesUnknown = errors.New("node's devices haven't been detected yet")

const messageCreated = "container created"

// reserveDevices reserves the run's devices in the checkpoint, so that no other run can take them. It returns an error
// only if the checkpoint can't be written.
func (r *runner) reserveDevices(ctx context.Context, in input) error {
	if len(in.assignment.Devices) > 0 && !r.agent.devices.IsConfigured() {
		r.reportDelay(in, reasonGPUDown, "waiting for the node's GPU driver to respond")
		r.retryLater("reserve devices", errDevicesUnknown)
		return nil
	}

	if !r.checkImageRequirement(ctx, in) {
		return nil
	}

	// Wait for any health test on the GPUs to finish.
	if message := r.agent.devices.AwaitsTest(in.assignment.Devices); message != "" {
		r.reportDelay(in, reasonAwaitingTest, message)
		r.progress.retryAt = r.agent.cfg.Boottime() + retry.MinBackoff
		return nil
	}

	err := r.agent.checkpoint.ReserveDevices(in.assignment)
	var busy *checkpoint.DeviceBusyError
	var stale *checkpoint.StalePlacementError
	switch {
	case errors.As(err, &busy):
		r.reportDelay(in, reasonDeviceBusy, busy.Error())
		r.retryLater("reserve devices", busy)
	case errors.As(err, &stale):
		r.progress.end = newEndReport(in.assignment, model.PhaseFailed, reasonStaleEpoch, stale.Error())
	case err != nil:
		return err
	default:
		r.failures = 0
		r.progress.devicesReserved = true
	}
	return nil
}

// askGoAhead asks the leader whether the run may start. It's also used for an orphan, a container without an
// assignment, to ask whether its run is over. The answer is valid for model.GoAheadWindow after the request was sent.
func (r *runner) askGoAhead(ctx context.Context, in input) {
	a := r.agent
	if in.assignment != nil {
		a.cfg.Crash(crashBeforeGoAhead)
	}

	ctx, cancel := context.WithTimeout(ctx, model.GoAheadWindow)
	defer cancel()

	r.progress.goAheadAskedAt = a.cfg.Boottime()
	answer, err := a.cfg.Cluster.GoAhead(ctx, r.run, a.bootTimestamp())
	if err != nil {
		r.progress.goAhead = nil
		r.retryLater("request permission to start", err)
		return
	}

	a.count(&a.stats.GoAheads)
	r.progress.goAhead = &answer

	// The runner can move on if the run may start, or if it's an orphan that has ended. Otherwise, back off and retry.
	orphanEnded := in.assignment == nil && answer.Ended
	if answer.Start || orphanEnded {
		r.failures = 0
	} else {
		r.retryLater("request permission to start", fmt.Errorf("deferred: %s", words.Reason(answer.Reason)))
	}

	if in.assignment != nil {
		a.cfg.Crash(crashAfterGoAhead)
	}
}

// createContainer creates the run's container, without starting its process.
func (r *runner) createContainer(ctx context.Context, in input) {
	a := r.agent
	a.cfg.Crash(crashBeforeCreate)

	// Creation might succeed on a full disk, but the container would have no log, notices or SSH keys.
	if a.isDiskFull() {
		r.awaitDiskSpace(in, "create", runtime.ErrNoSpace)
		return
	}

	r.writeNoticeAndKeys(in.assignment)
	if err := r.writeGangFiles(in.assignment); err != nil {
		r.handleCreateError(in, err)
		return
	}

	resources := r.progress.resources
	if err := r.addNodeEnv(ctx, resources); err != nil {
		r.handleCreateError(in, err)
		return
	}

	resources.NoticeDir = a.noticeDir(r.run)
	resources.AvoidsDirectCopies = a.devices.MustAvoidDirectCopies(containerspec.UUIDs(in.assignment.Devices))
	resources.LocalRestarts = r.progress.lifecycle.Restarts.Total

	spec := containerspec.New(in.clusterID, r.progress.image, a.LogPath(r.run), in.assignment, resources)
	spec.OwnCores = true
	spec.NUMANodes = a.devices.NUMANodes(spec.Devices)
	a.checkpoint.SetIdentity(r.run, identityOf(in.assignment)) // lets LocalRuns list the run without the cluster

	// RootSetAside moves the instance's previous root filesystem out of the way, to give the instance a clean start. By
	// the time of a local restart, the run's first container has already done that. The current root filesystem was
	// written by this run, so keep it.
	if in.isRestarting() && spec.Root == runtime.RootSetAside {
		spec.Root = runtime.RootKeep
	}

	created, err := a.cfg.Runtime.Create(ctx, spec)
	if err != nil {
		r.progress.resources = nil // prepare them again, since the volume or network may be gone
		r.handleCreateError(in, err)
		return
	}

	r.resetFailures()
	r.progress.guard.deadlineUnknown = true // any deadline that the guard process has is for an earlier container
	r.setContainer(&runtime.Container{
		ID:         r.run,
		Image:      spec.Image,
		Labels:     spec.Labels,
		State:      runtime.StateCreated,
		Pid:        created.Pid,
		CgroupPath: created.CgroupPath,
		StopSignal: created.StopSignal,
		Dir:        created.Dir,
		CreatedAt:  time.Now(),
	})
	a.cfg.Crash(crashAfterCreate)

	// Collect notes for the status message that the user will see once the run is running.
	if resources.AvoidsDirectCopies {
		r.progress.runningNotes += "; GPU peer-to-peer copies fail on this node, so " + gpu.NoDirectCopiesVariable +
			"=1 is the default and non-NCCL copies must go through the CPU"
	}
	r.noteCacheProblem(created)
	if created.HasPreviousFiles {
		r.progress.runningNotes += "; files from before the image change or reset are in " + runtime.PreviousPath
	}
}

// handleCreateError schedules a retry or fails the run, depending on why its container couldn't be created.
func (r *runner) handleCreateError(in input, err error) {
	switch {
	case r.isCausedByFullDisk(err):
		r.containerStale = true // cleaning up may have failed too
		r.awaitDiskSpace(in, "create", err)
	case errors.Is(err, runtime.ErrNotFound):
		r.handleMissingImage(in, err)
	case errors.Is(err, runtime.ErrInsecure):
		r.reportDelay(in, reasonRuntimeInsecure, "waiting for the node's container runtime to be updated: "+err.Error())
		r.retryLater("create", err)
	case errors.Is(err, tenantfiles.ErrIncomplete):
		r.reportDelay(in, reasonDeleting,
			"preparing the volume (deleting or changing ownership of files from an earlier run)")
		r.retryLater("create", err)
	case errors.Is(err, runtime.ErrVolumeFull):
		r.progress.end = newEndReport(in.assignment, model.PhaseFailed, model.ReasonStorageFull,
			"can't create the container: "+runtime.ErrVolumeFull.Error()+". Request more with --storage")
	case runtime.IsUnavailable(err):
		r.containerStale = true
		r.reportDelay(in, reasonRuntimeDown, "waiting for the node's container runtime to respond")
		r.retryLater("create", err)
	default:
		// ErrExists may mean that there's a container that the agent hasn't seen yet, so inspect the container again.
		// It may also be caused by leftovers that Inspect doesn't show, so it still counts as a failed attempt.
		r.containerStale = errors.Is(err, runtime.ErrExists)
		r.createFailures++
		if r.createFailures == maxCreateAttempts || errors.Is(err, runtime.ErrInvalid) {
			r.progress.end = newEndReport(in.assignment, model.PhaseFailed, model.ReasonCreateFailed,
				"can't create the container: "+r.redact(err).Error())
			return
		}
		r.retryLater("create", err)
	}
}

// startContainer starts the container's process. It returns an error only if the checkpoint can't be written.
//
// The call to the runtime uses actionCtx, which is canceled as soon as this action returns. The goroutine that waits
// for the process to exit outlives the action, so it uses ctx, which is only canceled when the runner exits.
func (r *runner) startContainer(ctx, actionCtx context.Context, in input) error {
	a := r.agent
	a.cfg.Crash(crashBeforeStart)
	if err := r.beginOutputs(actionCtx, in.assignment); err != nil {
		r.handleStartError(in, err)
		return nil
	}

	if err := r.beginStart(); err != nil {
		return err
	}

	process, err := a.cfg.Runtime.Start(actionCtx, r.run)
	if err != nil {
		r.handleStartError(in, err)
		if runtime.IsUnavailable(err) {
			return nil // the process may have started anyway
		}
		return r.cancelStart()
	}

	a.count(&a.stats.Starts)
	r.countedInStats = true // so that adoptContainer doesn't also count it as taken over from an earlier agent
	r.failures = 0
	a.cfg.Crash(crashAfterStart)

	c := *r.container
	c.State = runtime.StateRunning
	c.Pid = process.Pid
	r.setContainer(&c)
	r.watchExit(ctx)
	if err := r.recordStart(process.StartedAt); err != nil {
		return err
	}

	retry.Notify(a.heartbeatNow)
	a.cfg.Crash(crashAfterStartSaved)
	r.reportRunning(in)
	return nil
}

// handleStartError schedules another try if err may be temporary, and otherwise fails the run.
func (r *runner) handleStartError(in input, err error) {
	r.containerStale = true
	if runtime.IsUnavailable(err) || errors.Is(err, runtime.ErrNotFound) {
		r.retryLater("start", err)
		return
	}
	if r.isCausedByFullDisk(err) {
		r.progress.startRefused = true
		r.awaitDiskSpace(in, "start", err)
		return
	}
	r.progress.end = newEndReport(in.assignment, model.PhaseFailed, model.ReasonStartFailed,
		"can't start the container's command: "+r.redact(err).Error())
}

// reportRunning reports the run as running, unless a readiness probe must succeed first.
func (r *runner) reportRunning(in input) {
	// If an earlier agent mounted the volume, it may have crashed before reporting that the volume exists.
	preparedByEarlierAgent := r.progress.resources == nil
	if preparedByEarlierAgent {
		r.agent.reportNewVolume(in.assignment)
	}

	if in.needsProbe() {
		return
	}
	if r.progress.lifecycle.Restarts.Total > 0 {
		r.reportRestarted(in)
		return
	}
	r.reportPhase(in, model.PhaseRunning, reasonRunning, model.MessageRunning+r.progress.runningNotes)
}

// adoptContainer takes over a container that's already running, such as one that an earlier berthd started. If no start
// time was saved, it uses the one that the runtime reports, or else the current time. It returns an error only if the
// checkpoint can't be written.
func (r *runner) adoptContainer(ctx context.Context, in input) error {
	r.watchExit(ctx)
	if in.assignment == nil {
		return nil
	}
	if err := r.recordStart(r.container.StartedAt); err != nil {
		return err
	}
	if in.mustStop() {
		return nil
	}

	if !r.countedInStats {
		r.countedInStats = true
		r.agent.count(&r.agent.stats.Adoptions)
	}
	r.reportRunning(in)
	return nil
}
