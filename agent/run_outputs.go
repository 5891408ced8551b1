package agent

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"

	"berth/agent/containerspec"
	"berth/agent/filecontainer"
	"berth/agent/locks"
	"berth/model"
	"berth/model/setupcache"
	"berth/runtime"
	"berth/runtime/archive"
	"berth/runtime/outputs"
)

// A job's outputs are the files that it writes to its working directory. They become results when an attempt ends. See
// runtime/outputs/DESIGN.md.

// releaseOutputs prepares a mounted volume for a container that can change the outputs of an earlier run. It reports
// whether that container needs the volume's root layer, because an earlier attempt of its job has saved its work there.
func (p *preparer) releaseOutputs(ctx context.Context, dir string) (needsRoot bool) {
	run := p.assignment

	// Only a job's own next attempt takes its outputs back. If anything else takes over the volume, the results stay.
	var err error
	switch {
	case run.Kind != model.KindJob:
		p.agent.linkPendingOutputs(ctx, containerspec.VolumeID(run), dir)
		err = outputs.Reset(dir)
	case run.Attempt > 1 || p.restarting:
		needsRoot = outputs.NeedsRootLayer(dir)
		image := ""
		if needsRoot && !run.Spec.FreshRoot {
			image = run.Spec.ImageDigest
		}
		err = outputs.Unlink(ctx, dir, image)
	}
	if err != nil {
		p.agent.warn("failed to release the previous run's outputs", err, "run", p.run)
	}
	return needsRoot
}

// beginOutputs records where a job writes, just before its container starts. If that fails, the job must not start: it
// would have no results, and its storage policy might then delete everything that it wrote.
func (r *runner) beginOutputs(ctx context.Context, job *model.Assignment) error {
	id := containerspec.VolumeID(job)
	isSetup := setupcache.IsCommand(job.Spec.Command) // its product is its image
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
	if err == nil && !volume.Mounted { // the host was restarted; unmountDisk follows
		dir, err = a.cfg.Volumes.Mount(ctx, runtime.VolumeSpec{ID: id, SizeMiB: volume.SizeMiB, IsUnreserved: true})
	}
	if err != nil {
		a.warn("failed to open the job's results", err, "run", r.run)
		return ""
	}
	return dir
}

// linkOutputs makes the outputs on a mounted, locked volume its results, and reports the outcome to the cluster. It
// returns a warning for the job's log, unless an earlier call has.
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
	if outcome == nil {
		return ""
	}

	a.reports.Add(model.Report{Volumes: []model.VolumeReport{{ID: id, Outputs: &model.Outputs{
		HasCollected: outcome.HasCollected,
		LeftOut:      outcome.LeftOut,
		IsIncomplete: outcome.Incomplete,
	}}}})
	if !wasPending {
		return ""
	}
	return outcome.Warning
}

// linkPendingOutputs calls linkOutputs if that's still due, for example because the node crashed when the job ended.
// Everything that mounts an idle volume to read its results calls it first.
func (a *Agent) linkPendingOutputs(ctx context.Context, id, dir string) {
	if outputs.IsPending(dir) {
		a.linkOutputs(ctx, id, dir)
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

	var running *outputs.Preview
	if !filecontainer.IsFileContainer(container) {
		running, err = outputs.ReadPreview(dir)
		if err != nil {
			a.warn("failed to find the running job's outputs", err, "run", container)
		}
	}

	if running != nil && running.Collected {
		w = archive.MarkCollected(w, running.Declared)
		if !withCollected {
			running = nil
		}
	} else if declared, hasCollected := outputs.Declared(dir); hasCollected {
		w = archive.MarkCollected(w, declared)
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
