package agent

import (
	"context"
	"errors"
	"path/filepath"

	"berth/agent/caches"
	"berth/agent/containerspec"
	"berth/runtime"
	"berth/runtime/logwriter"
)

// A cache is a disk that's mounted at a job's ~/.cache and kept for later jobs. Caches only use space that volumes
// don't need, and a run that can't get its cache starts without one.

func (a *Agent) newCaches() *caches.Store {
	return caches.New(caches.Config{
		Disk:        a.cfg.Caches,
		Dir:         filepath.Join(a.cfg.Dir, "cache-uses"),
		Locks:       a.locks,
		Log:         a.cfg.Log,
		PromisedMiB: a.promisedMiB,
		Changed:     a.checkHardwareNow,
		IsReady: func() bool {
			// This is true once the assignments and containers have been loaded.
			_, ready := a.deletionInstructions()
			return ready
		},
	})
}

// promisedMiB returns the disk space that active runs have been promised but aren't using yet: the difference between
// the sizes of their volumes and the space that those take on the host.
func (a *Agent) promisedMiB(ctx context.Context) (mib int64, err error) {
	sizeByDisk := map[string]int64{}
	a.mu.Lock()
	for _, assignment := range a.view.assignments {
		if !assignment.Phase.IsTerminal() {
			id := containerspec.DiskID(assignment.Run, containerspec.VolumeID(assignment))
			sizeByDisk[id] = containerspec.DiskMiB(assignment)
		}
	}
	a.mu.Unlock()

	for id, sizeMiB := range sizeByDisk {
		// A volume that hasn't been created yet takes no space.
		volume, err := a.cfg.Volumes.Inspect(ctx, id)
		if err != nil && !errors.Is(err, runtime.ErrNotFound) {
			return 0, err
		}
		mib += max(0, sizeMiB-volume.DiskMiB)
	}
	return mib, nil
}

// mountCache adds the run's cache to resources, or records why the cache is unavailable.
func (p *preparer) mountCache(ctx context.Context, resources *containerspec.Resources) {
	id := p.assignment.Cache
	if id == "" {
		return
	}

	// Acquire returns both a directory and an error if it had to replace a damaged cache.
	dir, err := p.agent.caches.Acquire(ctx, p.run, id, containerspec.DiskMiB(p.assignment))
	resources.Cache = dir
	if err != nil {
		resources.CacheProblem = err.Error()
	}
}

// logEmptiedCache tells the user in the run's log if its cache had to be emptied. Only one attempt to prepare the run
// finds that out, so call it even if the attempt failed. The run must not have a container.
func (r *runner) logEmptiedCache(resources *containerspec.Resources) {
	if resources.Cache != "" && resources.CacheProblem != "" {
		logwriter.Note(r.agent.LogPath(r.run), "warning: "+resources.CacheProblem)
	}
}

// noteCacheProblem adds any trouble with the run's cache to the status message that its user will see.
func (r *runner) noteCacheProblem(created runtime.Created) {
	resources := r.progress.resources
	if resources.Cache == "" { // not mounted
		r.noteUnusableCache(resources.CacheProblem)
		return
	}

	// A problem that didn't prevent the mount is only a warning.
	if resources.CacheProblem != "" {
		r.progress.runningNotes += "; " + resources.CacheProblem
	}
	// The runtime may still have been unable to use the mounted cache.
	r.noteUnusableCache(created.CacheProblem)
}

// noteUnusableCache tells the user why the run starts without its cache. It does nothing if why is empty.
func (r *runner) noteUnusableCache(why string) {
	if why != "" {
		r.runLog().Info("starting without a cache", "reason", why)
		r.progress.runningNotes += "; ~/.cache won't be kept: " + why
	}
}
