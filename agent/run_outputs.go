package agent

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"berth/agent/containerspec"
	"berth/agent/filecontainer"
	"berth/agent/locks"
	"berth/model"
	"berth/model/setupcache"
	"berth/runtime"
	"berth/runtime/archive"
	"berth/runtime/outputs"
)

// A job's outputs are the files that it writes to its working directory. When an attempt ends, the agent makes them
// results by linking them into the volume's results directory. Until then, the outputs are pending. Results that berth
// chose by itself are called collected, and those that the user chose are called declared.
//
// The root layer is the part of a volume that holds the changes to the image's files. See runtime/outputs/DESIGN.md.

// releaseOutputs deals with the outputs of an earlier run on the volume mounted at dir, before a new container can
// change them.
func (p *preparer) releaseOutputs(ctx context.Context, dir string) {
	run := p.assignment

	var err error
	switch {
	case run.Kind != model.KindJob:
		// If the volume comes from a job, that job's outputs stay results for good.
		p.agent.linkPendingOutputs(ctx, containerspec.VolumeID(run), dir)
		err = outputs.Reset(dir)
	case run.Attempt > 1 || p.restarting:
		// The same job continues. Remove the links, so that deleting an output frees its space.
		keptRootImage := "" // stays empty if the container gets a new root layer
		if !run.Spec.FreshRoot {
			keptRootImage = run.Spec.ImageDigest
		}
		err = outputs.Unlink(ctx, dir, keptRootImage)
	}
	if err != nil {
		p.agent.warn("failed to release the previous run's outputs", err, "run", p.run)
	}
}

// beginOutputs records where a job writes, just before its container starts. If that fails, the job must not start: it
// would have no results, and its storage policy might then delete everything that it wrote.
func (r *runner) beginOutputs(ctx context.Context, job *model.Assignment) error {
	id := containerspec.VolumeID(job)
	isSetup := setupcache.IsCommand(job.Spec.Command) // a setup job produces an image instead of results
	if id == "" || job.Kind != model.KindJob || isSetup {
		return nil
	}

	volume, err := r.agent.cfg.Volumes.Inspect(ctx, id)
	if err != nil || !volume.Mounted {
		return err
	}

	err = outputs.Begin(volume.Path, outputs.Job{
		Image:      job.Spec.ImageDigest,
		DataDir:    job.Spec.DataDir(),
		WorkDir:    cmp.Or(r.container.Dir, job.Spec.StartDir()),
		ResultsDir: job.Spec.ResultsDir,
	})
	if err != nil {
		return fmt.Errorf("prepare the volume for results: %w", err)
	}
	return nil
}

// mountResults locks the volume of a job whose processes have ended, and returns where it's mounted. It returns "" if
// there is no such volume, or another run is using it. job is nil for a run that was lost in a reboot of the host. Such
// a run may have been a job, so it's treated as one.
func (r *runner) mountResults(ctx context.Context, job *model.Assignment) (dir string) {
	a := r.agent
	id := r.progress.mountedDisk
	mayHaveResults := id != "" && !containerspec.IsTemporary(id) && (job == nil || job.Kind == model.KindJob)
	if !mayHaveResults {
		return ""
	}
	if other := a.locks.TryLock(r.run, locks.Volume(id)); other != "" {
		return ""
	}

	volume, err := a.cfg.Volumes.Inspect(ctx, id)
	if errors.Is(err, runtime.ErrNotFound) {
		return ""
	}
	dir = volume.Path
	if err == nil && !volume.Mounted {
		// The host has rebooted, so mount the volume again. unmountDisk unmounts it later.
		dir, err = a.cfg.Volumes.Mount(ctx, runtime.VolumeSpec{ID: id, SizeMiB: volume.SizeMiB, IsUnreserved: true})
	}
	if err != nil {
		a.warn("failed to open the job's results", err, "run", r.run)
		if job != nil {
			a.reportOutputs(id, summarizeOutputs(nil, err))
		}
		return ""
	}
	return dir
}

// linkOutputs turns the outputs on a mounted, locked volume into results, and reports the outcome to the cluster. It
// may return a warning for the job's log, but only if the outputs were still pending.
func (a *Agent) linkOutputs(ctx context.Context, id, dir string) (warning string) {
	wasPending := outputs.IsPending(dir)
	if wasPending {
		if err := a.packs.Delete(id); err != nil {
			a.warn("failed to delete outdated packed results", err, "volume", id)
		}
	}

	outcome, err := outputs.Link(ctx, dir)
	if err != nil {
		a.warn("failed to add the job's outputs to its results", err, "volume", id)
	}
	if outcome == nil && !wasPending {
		return ""
	}

	// Report after every attempt, so that the cluster doesn't go on believing that the job has made no files, or that
	// collecting them has failed.
	report := summarizeOutputs(outcome, err)
	report.HasNoFiles = err == nil && outputs.HasNoFiles(ctx, dir)
	a.reportOutputs(id, report)
	if outcome == nil || !wasPending {
		return ""
	}
	return outcome.Warning
}

// summarizeOutputs converts the results of outputs.Link, either of which may be nil, to a report for the cluster.
func summarizeOutputs(outcome *outputs.Outcome, err error) model.Outputs {
	switch {
	case outcome != nil:
		return model.Outputs{
			HasCollected: outcome.HasCollected,
			LeftOut:      outcome.LeftOut,
			IsIncomplete: outcome.Incomplete,
			Shortfall:    outcome.Shortfall,
			HasAllChosen: outcome.HasAllChosen,
		}
	case err != nil:
		// Nothing is known about the outputs, so they must be neither deleted nor passed on.
		return model.Outputs{LeftOut: "the job's files", IsIncomplete: true, Shortfall: outputs.DescribeFailure(err)}
	}
	return model.Outputs{}
}

func (a *Agent) reportOutputs(volume string, summary model.Outputs) {
	a.reports.Add(model.Report{Volumes: []model.VolumeReport{{ID: volume, Outputs: &summary}}})
}

// outputsReportTimeout is how long linkPendingOutputs waits for the cluster to record an outcome.
const outputsReportTimeout = 10 * time.Second

// linkPendingOutputs calls linkOutputs if that's still due, for example because the node crashed when the job ended.
// Everything that mounts an idle volume to read its results calls it first.
func (a *Agent) linkPendingOutputs(ctx context.Context, id, dir string) {
	if !outputs.IsPending(dir) {
		return
	}
	a.linkOutputs(ctx, id, dir)

	// A server that's reading the results for a dependent job relies on the report.
	ctx, cancel := context.WithTimeout(ctx, outputsReportTimeout)
	defer cancel()
	if err := a.reports.Flush(ctx); err != nil {
		a.warn("failed to report the job's outputs in time; will retry", err, "volume", id)
	}
}

// copyResultsFromContainer writes the results in a run's container or a file container to w. If withCollected is set,
// that includes the files that berth would collect from a running job.
func (a *Agent) copyResultsFromContainer(ctx context.Context, container string, withCollected bool, w io.Writer) error {
	dir, err := a.volumeDirOf(ctx, container)
	if err != nil {
		return err
	}
	if dir == "" {
		return a.CopyResults(ctx, container, nil, w)
	}

	// A running job's outputs aren't linked yet, so find the files that would become its results.
	var running *outputs.Preview
	if !filecontainer.IsFileContainer(container) {
		running, err = outputs.ReadPreview(dir)
		if err != nil {
			a.warn("failed to find the running job's outputs", err, "run", container)
		}
	}

	// If any of the results are collected, mark the archive with the names of the declared ones, so that its reader
	// can tell the two apart.
	if running != nil && running.Collected {
		w = archive.MarkCollected(w, archive.Mark{Declared: running.Declared, Missing: running.Missing})
		if !withCollected {
			running = nil
		}
	} else if declared, hasCollected := outputs.Declared(dir); hasCollected {
		w = archive.MarkCollected(w, archive.Mark{Declared: declared})
	}
	return a.CopyResults(ctx, container, running, w)
}

// volumeDirOf returns where the volume of a run's container or a file container is mounted, or "" if it has none.
func (a *Agent) volumeDirOf(ctx context.Context, container string) (string, error) {
	id, isFileContainer := filecontainer.VolumeOf(container)
	if !isFileContainer {
		if err := (nodeRuns{a}).CheckRunning(ctx, container); err != nil {
			return "", err
		}

		a.mu.Lock()
		assignment := a.view.assignments[container]
		a.mu.Unlock()
		if assignment == nil {
			return "", model.Errorf(model.CodeConflict, "the run has ended")
		}
		id = containerspec.VolumeID(assignment)
	}
	if id == "" {
		return "", nil
	}

	volume, err := a.cfg.Volumes.Inspect(ctx, id)
	if err != nil {
		return "", model.Errorf(model.CodeUnavailable, "node %s can't read the volume: %v", a.cfg.Facts.Name, err)
	}
	if !volume.Mounted {
		return "", model.Errorf(model.CodeConflict, "the run has ended")
	}
	return volume.Path, nil
}
