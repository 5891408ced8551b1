package native

import (
	"bytes"
	"cmp"
	"context"
	"encoding/csv"
	"fmt"
	"io"
	"path"
	"strings"

	"github.com/danielgtaylor/huma/v2"

	"berth/api"
	"berth/model"
	"berth/model/jobmetrics"
	"berth/model/stream"
	"berth/runtime"
	"berth/runtime/archive"
	"berth/state"
)

// Results are the files that a job writes to $BERTH_RESULTS on its volume. One download can span several volumes. A job
// can consist of parts, each with its own volume: an array has one task per set of parameters, and a gang has several
// containers, called ranks. A job may also have volumes from earlier attempts. In this file, a "copy" (resultCopy) is
// the results on one of those volumes.

type jobResultsInput struct {
	InstanceTarget
	api.RawConnection
}

func registerJobResults(r *api.Router) {
	api.AddRoute(r, "GET /instances/{id}/results", "get-job-results", "Download a job's results as a tar archive. "+
		"For an array or gang, includes every job's results and a table of their parameters and metrics",
		api.WithTarget(getJobResults), api.ReturnStream(api.BinaryType, api.Binary()))
}

// getJobResults responds with a job's results. For an array or gang, the archive holds one directory, which contains
// jobs.csv and a subdirectory for each task. If a task's results can't be copied, the download continues and lists that
// task in problems.txt.
func getJobResults(
	ctx context.Context, v *api.View, job *model.Instance, in *jobResultsInput,
) (*huma.StreamResponse, error) {
	if err := v.CheckReader(job); err != nil {
		return nil, err
	}
	if job.Kind != model.KindJob {
		return nil, model.NotAJobError(job.Name)
	}
	if !job.HasParts() {
		return getSingleJobResults(ctx, v, job, in)
	}

	isReader := v.CheckOwner(job) != nil
	table, copies, _, err := findResultsOfParts(ctx, v, job, isReader)
	if err != nil {
		return nil, err
	}

	return streamJobResults(ctx, v, in, job.ID, func(ctx context.Context, w io.Writer) error {
		bundle := archive.NewBundle(w, job.Name+"-results")
		if err := bundle.AddFile(model.TaskTableName, table); err != nil {
			return err
		}
		return writeResults(ctx, bundle, copies)
	})
}

// streamJobResults responds with the archive that write produces. It appends a list of the archive's files. The CLI
// uses that list to leave downloaded results out of later uploads.
func streamJobResults(
	ctx context.Context, v *api.View, in *jobResultsInput, objectID string, write outputWriter,
) (*huma.StreamResponse, error) {
	send := func(ctx context.Context, resp *stream.Response) error {
		return archive.WithResultList(resp, func(w io.Writer) error { return write(ctx, w) })
	}
	return v.StreamOutput(ctx, &in.RawConnection, api.BinaryType, objectID, send)
}

// findResultsOfParts returns the contents of jobs.csv for an array or gang, the results of its tasks or ranks, and the
// metrics reports that went into the table. If isReader is set, the metrics are redacted.
func findResultsOfParts(ctx context.Context, v *api.View, parent *model.Instance, isReader bool) (
	table []byte, copies []resultCopy, reports []*jobmetrics.Report, err error,
) {
	var layout *model.ArrayLayout // nil for a gang
	if parent.JobArray != nil {
		layout = parent.JobArray.Layout()
	}

	var jobs []model.Instance
	for _, part := range state.ContainersOf(v, parent) {
		shown := *part
		if layout != nil {
			position, _ := layout.Position(part.ID)
			shown.Values = layout.Values(position)
		}
		addLatestRun(v, &shown)
		jobs = append(jobs, shown)

		if report := newMetricsReport(v, part); report != nil {
			reports = append(reports, report)
		}
	}

	fetchMetrics(ctx, v, reports, "" /* curve */)
	if isReader {
		redactMetrics(v, reports)
	}

	var filled []jobmetrics.Report
	for _, report := range reports {
		filled = append(filled, *report)
	}

	var text bytes.Buffer
	if err := csv.NewWriter(&text).WriteAll(model.TaskTable(jobs, filled)); err != nil {
		return nil, nil, nil, err
	}
	return text.Bytes(), copiesOfParts(v, parent, jobs, reports), reports, nil
}

// copiesOfParts returns the results on all volumes of jobs, which are parent's tasks or ranks. reports must be in the
// same order as jobs, but some jobs may have no report.
func copiesOfParts(
	v *api.View, parent *model.Instance, jobs []model.Instance, reports []*jobmetrics.Report,
) (copies []resultCopy) {
	volumes := volumesByInstance(v, parent)
	for i := range jobs {
		job := &jobs[i]

		// Take the job's report, if it has one, from the front of the list.
		var report *jobmetrics.Report
		if len(reports) > 0 && reports[0].Instance == job.ID {
			report, reports = reports[0], reports[1:]
		}

		run, mayHaveResults := latestResultsRun(v, job, report, volumes[job.ID])
		copies = append(copies, copiesOfOtherVolumes(v, job, job.PartNumber(), volumes[job.ID], run.Volume)...)
		if mayHaveResults {
			latest := newResultCopy(v, job.Name, job.PartNumber(), run.ID)
			latest.expected = report != nil && report.MayHaveFiles()
			copies = append(copies, latest)
		}
	}
	return copies
}

// latestResultsRun returns the run whose volume holds a task's or rank's latest results, and whether there may be any.
// report is the job's metrics report, or nil if it has none. If the job hasn't started, the run is the zero value.
func latestResultsRun(
	v *api.View, job *model.Instance, report *jobmetrics.Report, volumes []*model.Volume,
) (run *model.Run, mayHaveResults bool) {
	if report != nil {
		// An empty report doesn't prove that the volume is empty, for three reasons:
		//   - The node deletes a finished run's report along with its log.
		//   - A later attempt has no report until it starts.
		//   - The report leaves out the files that a running job has written outside $BERTH_RESULTS.
		run = v.Run(report.Run)
		hasStarted := !run.Phase.CanBecome(model.PhaseRunning)
		return run, !report.IsEmpty() || hasStarted || run.Attempt > 1
	}

	if len(volumes) > 0 {
		// After a job is transferred to another user, its runs are gone and only its volumes are left. findResults
		// accepts a volume's ID in place of a run's, so make up a run with that ID.
		id := cmp.Or(job.Volume, volumes[len(volumes)-1].ID)
		return &model.Run{ID: id, Volume: id}, true
	}
	return &model.Run{}, false
}

// findResultsOfJob locates the results of a job without tasks or ranks. It returns two things:
//   - runID identifies the latest results, and can be passed to findResults. It's empty if the job hasn't started.
//   - others holds the results of earlier attempts that used different volumes.
func findResultsOfJob(v *api.View, job *model.Instance) (runID string, others []resultCopy) {
	// A job loses its runs when it's transferred to another user. In that case, the ID of its volume stands in for the
	// run's. findResults accepts either.
	runID = job.Volume
	latestVolume := job.Volume
	if report := newMetricsReport(v, job); report != nil {
		runID = report.Run
		latestVolume = v.Run(report.Run).Volume
	}

	volumes := volumesByInstance(v, job)[job.ID]
	return runID, copiesOfOtherVolumes(v, job, "" /* dir */, volumes, latestVolume)
}

// getSingleJobResults responds with the results of a job without tasks or ranks.
func getSingleJobResults(
	ctx context.Context, v *api.View, job *model.Instance, in *jobResultsInput,
) (*huma.StreamResponse, error) {
	runID, others := findResultsOfJob(v, job)
	latest := newResultCopy(v, job.Name, "" /* folder */, runID)

	// With only one volume, a problem fails the request, unless some of the results can be sent.
	if len(others) == 0 {
		if runID == "" {
			return nil, model.Errorf(model.CodeConflict, "%s has no results: it hasn't started yet", job.Name)
		}
		if latest.err != nil {
			return nil, latest.err
		}
		return streamJobResults(ctx, v, in, latest.files.volume, func(ctx context.Context, w io.Writer) error {
			bundle := archive.NewBundle(w, path.Base(runtime.ResultsPath))
			err := bundle.AddArchive("", func(w io.Writer) error { return latest.files.write(ctx, w) })
			if err == nil {
				return bundle.Close()
			}
			if !bundle.HasArchives() || bundle.Err() != nil {
				return err
			}
			return closeIncomplete(bundle, job.Name+": "+model.ErrorOf(err).Message+"\n")
		})
	}

	copies := append(others, latest)
	return streamJobResults(ctx, v, in, job.ID, func(ctx context.Context, w io.Writer) error {
		return writeResults(ctx, archive.NewBundle(w, job.Name+"-results"), copies)
	})
}

// resultCopy describes the results on one volume: where to read them, or why they can't be read.
type resultCopy struct {
	title  string // names the results in messages
	folder string // their directory in the archive
	files  *results
	err    error

	// expendable is true for an earlier attempt's results if their volume is unavailable and they have no backup.
	expendable bool
	// expected is true if the run may have left results, so that it's a problem if they no longer exist.
	expected bool
}

func newResultCopy(v *api.View, title, folder, run string) resultCopy {
	files, err := findResults(v, run)
	return resultCopy{title: title, folder: folder, files: files, err: err}
}

// volumesByInstance returns the volumes of a job and its tasks that may hold files, keyed by instance ID.
func volumesByInstance(v *api.View, job *model.Instance) map[string][]*model.Volume {
	volumes := map[string][]*model.Volume{}
	for _, volume := range v.VolumesOf(job.Workspace, job.ID) {
		isTemporary := volume.ShowsBackup != "" // the volume only exists to browse a backup
		if volume.MayHaveData() && !volume.Purging && !isTemporary && volume.Owner == job.Owner {
			volumes[volume.Instance] = append(volumes[volume.Instance], volume)
		}
	}
	return volumes
}

// copiesOfOtherVolumes returns the results on all of a job's volumes except the one whose ID is latestID. Each volume's
// results go in their own directory under dir.
func copiesOfOtherVolumes(
	v *api.View, job *model.Instance, dir string, volumes []*model.Volume, latestID string,
) (copies []resultCopy) {
	for _, volume := range volumes {
		if volume.ID == latestID {
			continue
		}

		subdir := model.ResultsDirName(volume.ID, 0)
		if last := lastRunOn(v, volume); last != nil && last.Instance == job.ID {
			subdir = model.ResultsDirName(volume.ID, last.Attempt)
		}

		c := newResultCopy(v, job.Name+", "+subdir, path.Join(dir, subdir), volume.ID)
		c.expendable = state.IsOutOfReach(v, volume) && v.SavedResults(volume) == nil
		copies = append(copies, c)
	}
	return copies
}

// writeResults adds copies to the bundle and closes it. Results that can't be read are listed in problems.txt.
func writeResults(ctx context.Context, bundle *archive.Bundle, copies []resultCopy) error {
	var problems strings.Builder
	for _, c := range copies {
		if c.err == nil {
			c.err = bundle.AddArchive(c.folder, func(w io.Writer) error { return c.files.write(ctx, w) })
		}

		// A problem with one copy doesn't end the download. Give up only if the download itself has failed.
		if err := ctx.Err(); err != nil {
			return err
		}
		if err := bundle.Err(); err != nil {
			return err
		}

		leftNothing := model.CodeOf(c.err) == model.CodeNotFound && !c.expected
		if c.err != nil && !leftNothing {
			fmt.Fprintf(&problems, "%s: %s\n", c.title, model.ErrorOf(c.err).Message)
		}
	}

	if problems.Len() > 0 {
		return closeIncomplete(bundle, problems.String())
	}
	return bundle.Close()
}

// closeIncomplete ends a bundle that lacks some results with a file that says so. The response itself succeeds, because
// a browser would discard the files that did arrive.
func closeIncomplete(bundle *archive.Bundle, problems string) error {
	if err := bundle.AddFile("problems.txt", []byte(problems)); err != nil {
		return err
	}
	return bundle.Close()
}
