package agent

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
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

// These are the actions with which a runner (here: the goroutine of one run) starts its run; the function step chooses
// them one at a time. A failed action returns no error: it schedules another try, or ends the run by setting
// progress.end. cfg.Crash marks the points for crash tests.

// errDevicesUnknown reports that the runtime hasn't got the devices of this host
// yet.
var errDevicesUnknown = errors.New("node's devices haven't been detected yet")

const messageCreated = "container created"

func (r *runner) reserveDevices(in input) error {
	if len(in.assignment.Devices) > 0 && !r.agent.devices.IsConfigured() {
		r.reportDelay(in, reasonGPUDown, "waiting for the node's GPU driver to respond")
		r.retryLater("reserve devices", errDevicesUnknown)
		return nil
	}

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

// askGoAhead asks the leader whether the run may start, or, for a container without an assignment, whether its run has
// ended. The answer is valid for GoAheadWindow after the request was sent.
func (r *runner) askGoAhead(ctx context.Context, in input) {
	a := r.agent
	if in.assignment != nil {
		a.cfg.Crash(crashBeforeGoAhead)
	}

	ctx, cancel := context.WithTimeout(ctx, model.GoAheadWindow)
	defer cancel()

	r.progress.goAheadAskedAt = a.cfg.Boottime()
	answer, err := a.cfg.Cluster.GoAhead(ctx, r.run, a.stamp())
	if err != nil {
		r.progress.goAhead = nil
		r.retryLater("request permission to start", err)
		return
	}

	a.count(&a.stats.GoAheads)
	r.progress.goAhead = &answer
	if in.assignment == nil && answer.Ended || answer.Start {
		r.failures = 0
	} else {
		r.retryLater("request permission to start", fmt.Errorf("deferred: %s", words.Reason(answer.Reason)))
	}

	if in.assignment != nil {
		a.cfg.Crash(crashAfterGoAhead)
	}
}

func (r *runner) createContainer(ctx context.Context, in input) {
	a := r.agent
	a.cfg.Crash(crashBeforeCreate)
	r.writeFiles(in.assignment)
	if err := r.writeGangFiles(in.assignment); err != nil {
		r.handleCreateError(in, err)
		return
	}

	r.progress.resources.NoticeDir = filepath.Dir(a.noticePath(r.run))
	r.progress.resources.AvoidsDirectCopies = a.devices.MustAvoidDirectCopies(containerspec.UUIDs(in.assignment.Devices))
	spec := containerspec.New(in.clusterID, r.progress.image, a.LogPath(r.run), in.assignment, r.progress.resources)
	spec.OwnCores, spec.NUMANodes = true, a.devices.NUMANodes(spec.Devices)
	a.checkpoint.SetIdentity(r.run, identityOf(in.assignment))
	if in.isRestarting() && spec.Root == runtime.RootSetAside { // the first container has done that
		spec.Root = runtime.RootKeep
	}

	created, err := a.cfg.Runtime.Create(ctx, spec)
	if err != nil {
		r.progress.resources = nil // prepared again: volume or network may be gone
		r.handleCreateError(in, err)
		return
	}

	r.failures = 0
	r.progress.guard.deadlineUnknown = true // if the guard has an entry, the entry is for an earlier container
	r.setContainer(&runtime.Container{
		ID:         r.run,
		Image:      spec.Image,
		Labels:     spec.Labels,
		State:      runtime.StateCreated,
		Pid:        created.Pid,
		CgroupPath: created.CgroupPath,
		StopSignal: created.StopSignal,
		CreatedAt:  time.Now(),
	})

	a.cfg.Crash(crashAfterCreate)
	if r.progress.resources.AvoidsDirectCopies {
		r.progress.runningNotes += "; GPU peer-to-peer copies fail on this node, so " + gpu.NoDirectCopiesVariable +
			"=1 is the default and non-NCCL copies must go through the CPU"
	}

	r.noteCacheProblem(created)
	if created.HasPreviousFiles {
		r.progress.runningNotes += "; files from before the image change or reset are in " + runtime.PreviousPath
	}
}

func (r *runner) handleCreateError(in input, err error) {
	switch {
	case errors.Is(err, runtime.ErrNotFound):
		r.handleMissingImage(in, err)
	case errors.Is(err, runtime.ErrInsecure):
		r.reportDelay(in, reasonRuntimeInsecure, "waiting for the node's container runtime to be updated: "+err.Error())
		r.retryLater("create", err)
	case errors.Is(err, tenantfiles.ErrIncomplete):
		r.reportDelay(in, reasonDeleting, "preparing the volume (deleting or changing ownership of files from an earlier run)")
		r.retryLater("create", err)
	case runtime.IsUnavailable(err):
		r.containerStale = true
		r.reportDelay(in, reasonRuntimeDown, "waiting for the node's container runtime to respond")
		r.retryLater("create", err)
	default:
		// The id may belong to a container that the agent hasn't seen yet, or to
		// leftovers that Inspect doesn't show.
		r.containerStale = errors.Is(err, runtime.ErrExists)
		if r.createFailures++; r.createFailures == maxCreateAttempts || errors.Is(err, runtime.ErrInvalid) {
			r.progress.end = newEndReport(in.assignment, model.PhaseFailed, model.ReasonCreateFailed,
				"can't create the container: "+r.redact(err).Error())
			return
		}
		r.retryLater("create", err)
	}
}

// startContainer starts the process of the container. actionCtx limits the call, ctx the wait for the exit. An error
// means that the checkpoint can't be written.
func (r *runner) startContainer(ctx, actionCtx context.Context, in input) error {
	a := r.agent
	a.cfg.Crash(crashBeforeStart)
	process, err := a.cfg.Runtime.Start(actionCtx, r.run)
	if err != nil {
		r.containerStale = true
		if runtime.IsUnavailable(err) || errors.Is(err, runtime.ErrNotFound) {
			r.retryLater("start", err)
			return nil
		}
		r.progress.end = newEndReport(in.assignment, model.PhaseFailed, model.ReasonStartFailed,
			"can't start the container's command: "+r.redact(err).Error())
		return nil
	}

	a.count(&a.stats.Starts)

	// This keeps adoptContainer from counting the container as taken over from an earlier agent.
	r.wasAdopted = true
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

// reportRunning reports the run as running, unless a readiness probe must succeed first.
func (r *runner) reportRunning(in input) {
	if r.progress.resources == nil { // an earlier daemon has mounted the volume, and may have crashed before its report
		r.agent.reportNewVolume(in.assignment)
	}
	switch {
	case in.needsProbe():
	case r.progress.lifecycle.Restarts.Total > 0:
		r.reportRestarted(in)
	default:
		r.reportPhase(in, model.PhaseRunning, reasonRunning, model.MessageRunning+r.progress.runningNotes)
	}
}

// adoptContainer takes over a running container. If no start time was saved, the runtime's start time counts, or else
// now. An error means that the checkpoint can't be written.
func (r *runner) adoptContainer(ctx context.Context, in input) error {
	r.watchExit(ctx)
	if in.assignment == nil {
		return nil
	}
	if err := r.recordStart(r.container.StartedAt); err != nil {
		return err
	}

	if !in.mustStop() {
		if !r.wasAdopted {
			r.wasAdopted = true
			r.agent.count(&r.agent.stats.Adoptions)
		}
		r.reportRunning(in)
	}
	return nil
}
