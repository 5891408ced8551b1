package agent

import (
	"context"
	"fmt"
	"path/filepath"
	"slices"

	"berth/agent/containerspec"
	"berth/agent/results"
	"berth/model"
	"berth/model/jobmetrics"
	"berth/runtime"
	"berth/runtime/logwriter"
	"berth/runtime/outputs"
	"berth/runtime/resultfiles"
)

// RunMetrics implements model.NodeService.
func (a *Agent) RunMetrics(ctx context.Context, request jobmetrics.Request) ([]jobmetrics.Summary, error) {
	if err := (nodeRuns{a}).WaitUntilSynced(ctx); err != nil {
		return nil, err
	}

	volumeDirs, err := a.volumeDirsOfRuns(ctx, request.Runs)
	if err != nil {
		return nil, err
	}

	summaries := a.results.Get(ctx, request, volumeDirs)
	if request.Curve == jobmetrics.Everything { // other requests don't list files
		for run, dir := range volumeDirs {
			summaries = a.withRunningOutputs(summaries, run, dir)
		}
	}
	return summaries, nil
}

// volumeDirsOfRuns returns where the volumes of the runs that have started are mounted, keyed by run.
func (a *Agent) volumeDirsOfRuns(ctx context.Context, runs []string) (map[string]string, error) {
	runByVolume := map[string]string{} // maps each volume's ID to its run
	a.mu.Lock()
	for _, run := range runs {
		id := containerspec.VolumeID(a.view.assignments[run])
		if id != "" && a.runners[run] != nil && a.runners[run].hasRun {
			runByVolume[id] = run
		}
	}
	a.mu.Unlock()
	if len(runByVolume) == 0 {
		return nil, nil
	}

	mounted, err := a.cfg.Volumes.ListMounted(ctx)
	if err != nil {
		return nil, model.Errorf(model.CodeUnavailable, "node %s can't list its volumes: %v", a.cfg.Facts.Name, err)
	}

	dirs := map[string]string{}
	for _, volume := range mounted {
		if run := runByVolume[volume.ID]; run != "" {
			dirs[run] = volume.Path
		}
	}
	return dirs, nil
}

// withRunningOutputs adds a running job's outputs, the files that will become its results, to the job's entry in
// summaries. It appends an entry if the job has none yet.
func (a *Agent) withRunningOutputs(summaries []jobmetrics.Summary, run, volumeDir string) []jobmetrics.Summary {
	if a.results.IsSaved(run) { // the job has ended, and its saved summary is complete
		return summaries
	}
	if i := slices.IndexFunc(summaries, func(s jobmetrics.Summary) bool { return s.Run == run }); i >= 0 {
		results.AddOutputs(&summaries[i], volumeDir)
		return summaries
	}

	summary := jobmetrics.Summary{Run: run}
	results.AddOutputs(&summary, volumeDir)
	if summary.IsEmpty() {
		return summaries
	}
	return append(summaries, summary)
}

func resultsDir(volume string) string { return filepath.Join(volume, runtime.DiskResults) }

// saveMetrics stores the summary of the results of a job whose processes have ended. A failure doesn't delay the end of
// the run.
func (r *runner) saveMetrics(volumeDir string) {
	a := r.agent
	if a.results.IsSaved(r.run) {
		return
	}
	if err := a.results.Save(r.run, volumeDir); err != nil {
		a.warn("failed to save run metrics", err, "run", r.run)
	}
}

// maxCheckedResults limits the entries that noteOutsideLinks reads, because the end of the run waits for it.
const maxCheckedResults = 2000

// noteOutsideLinks adds a warning to a finished job's log if any of its results is a symlink to a file outside the
// results directory.
func (r *runner) noteOutsideLinks(ctx context.Context) {
	a := r.agent
	job := r.lastAssignment
	id := r.progress.mountedDisk
	if job == nil || job.Kind != model.KindJob || id == "" || containerspec.IsTemporary(id) {
		return
	}
	v, err := a.cfg.Volumes.Inspect(ctx, id)
	if err != nil || !v.Mounted {
		return
	}

	tree, err := resultfiles.Scan(ctx, v.Path, job.Spec.DataDir(), resultfiles.Limits{Entries: maxCheckedResults})
	if err != nil { // downloads and dependent jobs still report the links
		return
	}
	links := tree.OutsideLinks()
	if len(links) == 0 {
		return
	}

	more := ""
	if len(links) > 1 {
		more = fmt.Sprintf(" (and %d more)", len(links)-1)
	}
	logwriter.Note(a.LogPath(r.run), fmt.Sprintf("warning: symlink %.200q%s points outside $BERTH_RESULTS, so its target "+
		"isn't downloaded, backed up or passed to other jobs. Copy or move the file instead", links[0], more))
}

// packResults saves a copy of a job's results, if they're small, so that they can be read without mounting the volume.
// Call it just before the volume is unmounted.
func (r *runner) packResults(ctx context.Context, volume, dir string) {
	job := r.lastAssignment
	if job == nil || job.Kind != model.KindJob || outputs.IsPending(dir) {
		return
	}
	if err := r.agent.packs.Save(ctx, volume, job.Spec.DataDir()); err != nil {
		r.agent.warn("failed to pack results; they'll be read from the volume", err, "run", r.run)
	}
}
