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

// These are the actions with which a worker (here: the goroutine of one run) starts its run; the function step chooses
// them one at a time. A failed action returns no error: it schedules another try, or ends the run by setting
// progress.end. cfg.Crash marks the points for crash tests.

// errDevicesUnknown reports that the runtime hasn't got the devices of this host
// yet.
var errDevicesUnknown = errors.New("node's devices haven't been detected yet")

const messageCreated = "container created"

func (w *worker) reserveDevices(in input) error {
	if len(in.assignment.Devices) > 0 && !w.agent.devices.IsConfigured() {
		w.reportDelay(in, reasonGPUDown, "waiting for the node's GPU driver to respond")
		w.retryLater("reserve devices", errDevicesUnknown)
		return nil
	}

	if message := w.agent.devices.AwaitsTest(in.assignment.Devices); message != "" {
		w.reportDelay(in, reasonAwaitingTest, message)
		w.progress.retryAt = w.agent.cfg.Boottime() + retry.MinBackoff
		return nil
	}

	err := w.agent.checkpoint.ReserveDevices(in.assignment)
	var busy *checkpoint.DeviceBusyError
	var stale *checkpoint.StalePlacementError
	switch {
	case errors.As(err, &busy):
		w.reportDelay(in, reasonDeviceBusy, busy.Error())
		w.retryLater("reserve devices", busy)
	case errors.As(err, &stale):
		w.progress.end = newEndReport(in.assignment, model.PhaseFailed, reasonStaleEpoch, stale.Error())
	case err != nil:
		return err
	default:
		w.failures = 0
		w.progress.devicesReserved = true
	}
	return nil
}

// askGoAhead asks the leader whether the run may start, or, for a container without an assignment, whether its run has
// ended. The answer is valid for GoAheadWindow after the request was sent.
func (w *worker) askGoAhead(ctx context.Context, in input) {
	a := w.agent
	if in.assignment != nil {
		a.cfg.Crash(crashBeforeGoAhead)
	}

	ctx, cancel := context.WithTimeout(ctx, model.GoAheadWindow)
	defer cancel()

	w.progress.goAheadAskedAt = a.cfg.Boottime()
	answer, err := a.cfg.Cluster.GoAhead(ctx, w.run, a.stamp())
	if err != nil {
		w.progress.goAhead = nil
		w.retryLater("request permission to start", err)
		return
	}

	a.count(&a.stats.GoAheads)
	w.progress.goAhead = &answer
	if in.assignment == nil && answer.Ended || answer.Start {
		w.failures = 0
	} else {
		w.retryLater("request permission to start", fmt.Errorf("deferred: %s", words.Reason(answer.Reason)))
	}

	if in.assignment != nil {
		a.cfg.Crash(crashAfterGoAhead)
	}
}

func (w *worker) createContainer(ctx context.Context, in input) {
	a := w.agent
	a.cfg.Crash(crashBeforeCreate)
	w.writeFiles(in.assignment)
	if err := w.writeGangFiles(in.assignment); err != nil {
		w.handleCreateError(in, err)
		return
	}

	w.progress.resources.NoticeDir = filepath.Dir(a.noticePath(w.run))
	w.progress.resources.AvoidsDirectCopies = a.devices.MustAvoidDirectCopies(containerspec.UUIDs(in.assignment.Devices))
	spec := containerspec.New(in.clusterID, w.progress.image, a.LogPath(w.run), in.assignment, w.progress.resources)
	spec.OwnCores, spec.NUMANodes = true, a.devices.NUMANodes(spec.Devices)
	a.checkpoint.SetIdentity(w.run, identityOf(in.assignment))
	if in.isRestarting() && spec.Root == runtime.RootSetAside { // the first container has done that
		spec.Root = runtime.RootKeep
	}

	created, err := a.cfg.Runtime.Create(ctx, spec)
	if err != nil {
		w.progress.resources = nil // prepared again: volume or network may be gone
		w.handleCreateError(in, err)
		return
	}

	w.failures = 0
	w.progress.guard.deadlineUnknown = true // if the guard has an entry, the entry is for an earlier container
	w.setContainer(&runtime.Container{
		ID:         w.run,
		Image:      spec.Image,
		Labels:     spec.Labels,
		State:      runtime.StateCreated,
		Pid:        created.Pid,
		CgroupPath: created.CgroupPath,
		StopSignal: created.StopSignal,
		CreatedAt:  time.Now(),
	})

	a.cfg.Crash(crashAfterCreate)
	if w.progress.resources.AvoidsDirectCopies {
		w.progress.runningNotes += "; GPU peer-to-peer copies fail on this node, so " + gpu.NoDirectCopiesVariable +
			"=1 is the default and non-NCCL copies must go through the CPU"
	}

	w.noteCacheProblem(created)
	if created.HasPreviousFiles {
		w.progress.runningNotes += "; files from before the image change or reset are in " + runtime.PreviousPath
	}
}

func (w *worker) handleCreateError(in input, err error) {
	switch {
	case errors.Is(err, runtime.ErrNotFound):
		w.handleMissingImage(in, err)
	case errors.Is(err, runtime.ErrInsecure):
		w.reportDelay(in, reasonRuntimeInsecure, "waiting for the node's container runtime to be updated: "+err.Error())
		w.retryLater("create", err)
	case errors.Is(err, tenantfiles.ErrIncomplete):
		w.reportDelay(in, reasonDeleting, "preparing the volume (deleting or changing ownership of files from an earlier run)")
		w.retryLater("create", err)
	case runtime.IsUnavailable(err):
		w.containerStale = true
		w.reportDelay(in, reasonRuntimeDown, "waiting for the node's container runtime to respond")
		w.retryLater("create", err)
	default:
		// The id may belong to a container that the agent hasn't seen yet, or to
		// leftovers that Inspect doesn't show.
		w.containerStale = errors.Is(err, runtime.ErrExists)
		if w.createFailures++; w.createFailures == maxCreateAttempts || errors.Is(err, runtime.ErrInvalid) {
			w.progress.end = newEndReport(in.assignment, model.PhaseFailed, model.ReasonCreateFailed,
				"can't create the container: "+w.redact(err).Error())
			return
		}
		w.retryLater("create", err)
	}
}

// startContainer starts the process of the container. actionCtx limits the call, ctx the wait for the exit. An error
// means that the checkpoint can't be written.
func (w *worker) startContainer(ctx, actionCtx context.Context, in input) error {
	a := w.agent
	a.cfg.Crash(crashBeforeStart)
	process, err := a.cfg.Runtime.Start(actionCtx, w.run)
	if err != nil {
		w.containerStale = true
		if runtime.IsUnavailable(err) || errors.Is(err, runtime.ErrNotFound) {
			w.retryLater("start", err)
			return nil
		}
		w.progress.end = newEndReport(in.assignment, model.PhaseFailed, model.ReasonStartFailed,
			"can't start the container's command: "+w.redact(err).Error())
		return nil
	}

	a.count(&a.stats.Starts)

	// This keeps adoptContainer from counting the container as taken over from an earlier agent.
	w.wasAdopted = true
	w.failures = 0
	a.cfg.Crash(crashAfterStart)
	c := *w.container
	c.State = runtime.StateRunning
	c.Pid = process.Pid
	w.setContainer(&c)
	w.watchExit(ctx)
	if err := w.recordStart(process.StartedAt); err != nil {
		return err
	}

	retry.Notify(a.heartbeatNow)
	a.cfg.Crash(crashAfterStartSaved)
	w.reportRunning(in)
	return nil
}

// reportRunning reports the run as running, unless a readiness probe must succeed first.
func (w *worker) reportRunning(in input) {
	if w.progress.resources == nil { // an earlier daemon has mounted the volume, and may have crashed before its report
		w.agent.reportNewVolume(in.assignment)
	}
	switch {
	case in.needsProbe():
	case w.progress.lifecycle.Restarts.Total > 0:
		w.reportRestarted(in)
	default:
		w.reportPhase(in, model.PhaseRunning, reasonRunning, model.MessageRunning+w.progress.runningNotes)
	}
}

// adoptContainer takes over a running container. If no start time was saved, the runtime's start time counts, or else
// now. An error means that the checkpoint can't be written.
func (w *worker) adoptContainer(ctx context.Context, in input) error {
	w.watchExit(ctx)
	if in.assignment == nil {
		return nil
	}
	if err := w.recordStart(w.container.StartedAt); err != nil {
		return err
	}

	if !in.mustStop() {
		if !w.wasAdopted {
			w.wasAdopted = true
			w.agent.count(&w.agent.stats.Adoptions)
		}
		w.reportRunning(in)
	}
	return nil
}
