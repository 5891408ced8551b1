package agent

import (
	"context"
	"errors"
	"fmt"
	"time"

	"berth/agent/containerspec"
	"berth/agent/images"
	"berth/model"
	"berth/runtime"
	"berth/runtime/logwriter"
)

// This file holds the action that deletes a run's container, after saving everything that must outlive it.
//
// Values named end are the run's final report, which tells the cluster how the run ended. There is none if the cluster
// has ended the run by itself, or if the run will continue in a new container. The checkpoint is the agent's state on
// disk. Calls to cfg.Crash only have an effect in tests.

// deleteContainer deletes a container that has no running process. end, which may be nil, is saved and sent first, so
// that nobody has to wait for the deletion. It returns an error only if the checkpoint can't be written.
func (r *runner) deleteContainer(ctx context.Context, end *model.RunReport, in input) error {
	a := r.agent
	if err := r.saveEnd(ctx, end, in); err != nil {
		return err
	}
	if end != nil && in.canReportEndBeforeDelete() {
		r.reportEndAndFaults(ctx, end, in)
	}

	ctx, cancel := context.WithTimeout(ctx, actionTimeout)
	defer cancel()

	a.cfg.Crash(crashBeforeDelete)
	if err := a.cfg.Runtime.Delete(ctx, r.run); err != nil {
		r.handleDeleteError(in, err)
		return nil
	}

	// Sending a final report logs the run's end. If the cluster doesn't expect one, the end has to be logged here.
	orphan := in.assignment == nil
	if end == nil && (orphan || in.isEndedByCluster()) {
		r.logEndByCluster(in)
	}

	r.failures = 0
	r.progress.release.failedAt = 0
	r.clearDeadline(ctx)
	a.removeNotice(r.run)

	// An orphan has its devices recorded only in its labels. Remember them for releaseDevices.
	if orphan {
		placement, _ := containerspec.ParseLabels(r.container) // even after an error, the valid labels are filled in
		r.progress.release.orphanDevices = releasesOf(r.run, placement.Epoch, placement.Devices)
		a.count(&a.stats.Reaped)
	}

	r.setContainer(nil)
	a.cfg.Crash(crashAfterDelete)
	return nil
}

// canReportEndBeforeDelete reports whether the run's final report is due, and can be sent while the container exists.
func (in *input) canReportEndBeforeDelete() bool {
	if !in.owesEndReport() {
		return false
	}
	if in.container.State == runtime.StateExited {
		return true
	}

	// A container that looks unstarted may actually be starting, after a call to Start that timed out. Only an attempt
	// to delete it can tell, so the report waits until one has been made.
	return in.progress.stop.deleteFailed
}

// linkTimeout is how long the end of a job waits for its outputs, the files in its working directory, to be linked
// into its results. Any that remain are linked before the volume is unmounted.
const linkTimeout = actionTimeout / 2

// saveEnd saves everything that must outlive the container: its output, final report, run time and metrics.
// end may be nil.
func (r *runner) saveEnd(ctx context.Context, end *model.RunReport, in input) error {
	ctx, cancel := context.WithTimeout(ctx, actionTimeout)
	defer cancel()

	// Link a job's outputs into its results first. That way, syncOutput syncs the links too, and the cluster hears
	// about the results before it hears that the run has ended.
	var volumeDir, warning string
	continuesInNewContainer := end == nil && in.isRestarting()
	if !continuesInNewContainer {
		volumeDir = r.mountResults(ctx, in.assignment)
	}
	if volumeDir != "" {
		linkCtx, cancel := context.WithTimeout(ctx, linkTimeout)
		warning = r.agent.linkOutputs(linkCtx, r.progress.mountedDisk, volumeDir)
		cancel()
	}

	if end != nil {
		cudaWarning := r.addCUDAWarning(end, in)
		r.syncOutput(ctx, warning, cudaWarning)
		if err := r.agent.checkpoint.SaveEnd(*end); err != nil {
			return err
		}
	} else {
		// The container is about to go, so neither a later container nor a later write to the log belongs to its start.
		if l := &r.progress.lifecycle; l.StartingMS != 0 || !l.Origin.IsZero() {
			if err := r.cancelStart(); err != nil {
				return err
			}
		}

		// The cluster may have ended the run without knowing how long it ran.
		r.agent.saveLifetimes([]model.RunLifetime{{
			Run:     r.run,
			LivedMS: in.livedMS(),
			Unused:  in.progress.lifecycle.Unused,
		}})
	}

	r.progress.end = end
	if volumeDir != "" {
		r.saveMetrics(volumeDir)
	}
	if in.assignment != nil {
		// From now on, the log counts toward the size limit for the logs of finished runs.
		r.agent.collector.AddEndedLog(r.run, images.OwnerOf(in.assignment))
	}
	return nil
}

// syncOutput waits for the last lines of the run's log, and then syncs the log and the run's files, so that a power
// cut can't leave a finished job without its results. Errors are only logged, so that a failing disk can't keep the
// run from finishing. Each warning that isn't empty is added to the log.
func (r *runner) syncOutput(ctx context.Context, warnings ...string) {
	a := r.agent
	logPath := a.LogPath(r.run)

	logComplete := false
	if r.container.State == runtime.StateExited {
		logComplete = logwriter.Finish(ctx, logPath)
	}
	if logComplete {
		// If the log writer was killed, add a note that the log is cut short. That isn't needed if the exit status is
		// unknown, because the run's final report then already explains it.
		if r.container.Exit.Known {
			logwriter.NoteKilledWriter(logPath)
		}
		r.noteOutsideLinks(ctx)
		for _, warning := range warnings {
			if warning != "" {
				logwriter.Note(logPath, "warning: "+warning)
			}
		}

		a.mu.Lock()
		r.logComplete = true
		a.mu.Unlock()
	}

	err := logwriter.Sync(logPath)
	if id := r.progress.mountedDisk; id != "" && !containerspec.IsTemporary(id) {
		err = errors.Join(err, a.cfg.Volumes.Sync(ctx, id))
	}
	if err != nil {
		a.warn("failed to sync the run's files; a power cut could lose them", err, "run", r.run)
	}
}

// deleteTimeout is how long deleting a container may keep failing before its GPUs are reported as stuck.
//
// It's long because that report can cost a job its latest files. A job that is leaving this node normally waits to take
// its volume along. But if a stuck run holds the volume, the job goes on without it.
const deleteTimeout = 10 * time.Minute

// handleDeleteError reports why the container can't be deleted, and schedules a retry. The run keeps its devices until
// the deletion succeeds.
func (r *runner) handleDeleteError(in input, err error) {
	r.containerStale = true
	r.progress.stop.deleteFailed = true
	err = fmt.Errorf("can't remove the container: %w", err)

	// The status of a finished run can't change anymore, so the only way to report the error is as a problem with the
	// run's devices.
	finished := r.progress.endSent || in.isEndedByCluster()
	if finished {
		r.retryRelease(in, "delete", err, deleteTimeout)
		return
	}
	r.reportDelay(in, reasonContainerLeft, r.redact(err).Error()+" (retrying)")
	r.retryLater("delete", err)
}
