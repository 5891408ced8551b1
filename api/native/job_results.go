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
	"berth/runtime/archive"
	"berth/state"
)

// Results are the files that a job writes to $BERTH_RESULTS on its disk (its volume). One download may need several
// disks: an array or a gang has one for each job, and a job may have disks of earlier attempts.

type jobResultsInput struct {
	InstanceTarget
	api.RawConnection
}

func registerJobResults(r *api.Router) {
	api.AddRoute(r, "GET /instances/{id}/results", "get-job-results", "Download a job's results as a tar archive. "+
		"For an array or gang, includes every job's results and a table of their parameters and metrics",
		api.WithTarget(getJobResults), api.ReturnStream(api.BinaryType, api.Binary()))
}

// getJobResults answers with one folder that has jobs.csv, and a folder with the results of each task. A task
// whose results can't be copied doesn't stop the other copies: problems.txt names the task.
func getJobResults(ctx context.Context, v *api.View, array *model.Instance, in *jobResultsInput) (*huma.StreamResponse, error) {
	if err := v.CheckReader(array); err != nil {
		return nil, err
	}
	if !array.HasParts() {
		return getSingleJobResults(ctx, v, array, in)
	}

	table, copies, _, err := findResultsOfJobs(ctx, v, array)
	if err != nil {
		return nil, err
	}

	return streamJobResults(ctx, v, in, array.ID, func(ctx context.Context, w io.Writer) error {
		bundle := archive.NewBundle(w, array.Name+"-results")
		if err := bundle.AddFile(model.TaskTableName, table); err != nil {
			return err
		}
		return writeResults(ctx, bundle, copies)
	})
}

// streamJobResults answers with an archive that ends in a result list, which keeps its files out of later uploads.
func streamJobResults(ctx context.Context, v *api.View, in *jobResultsInput, objectID string, write outputWriter) (*huma.StreamResponse, error) {
	return v.StreamOutput(ctx, &in.RawConnection, api.BinaryType, objectID, func(ctx context.Context, w *stream.Response) error {
		return archive.WithResultList(w, func(w io.Writer) error { return write(ctx, w) })
	})
}

// findResultsOfJobs returns the content of jobs.csv for an array or a gang, the results of the jobs, and the reports
// with the metrics in the table.
func findResultsOfJobs(ctx context.Context, v *api.View, array *model.Instance) (table []byte, _ []resultCopy, reports []*jobmetrics.Report, _ error) {
	var jobs []model.Instance
	var layout *model.ArrayLayout // nil for a gang
	if array.JobArray != nil {
		layout = array.JobArray.Layout()
	}

	for _, m := range state.ContainersOf(v, array) {
		shown := *m
		if layout != nil {
			shown.Values = layout.Values(len(jobs) / max(1, array.Size))
		}
		addLatestRun(v, &shown)
		jobs = append(jobs, shown)
		if report := newMetricsReport(v, m); report != nil {
			reports = append(reports, report)
		}
	}

	fetchMetrics(ctx, v, reports, "")
	var filled []jobmetrics.Report
	for _, report := range reports {
		filled = append(filled, *report)
	}

	var text bytes.Buffer
	err := csv.NewWriter(&text).WriteAll(model.TaskTable(jobs, filled))
	return text.Bytes(), copiesOfJobs(v, array, jobs, reports), reports, err
}

// copiesOfJobs returns the results on all disks of the tasks. A report has the metrics of one task's run. The
// reports have the order of the tasks, but some tasks have none.
func copiesOfJobs(v *api.View, array *model.Instance, jobs []model.Instance, reports []*jobmetrics.Report) (copies []resultCopy) {
	disks := disksByInstance(v, array)
	for i := range jobs {
		m := &jobs[i]
		run, hasFiles := &model.Run{}, false // for a task without a report
		if len(reports) > 0 && reports[0].Instance == m.ID {
			run, hasFiles = v.Run(reports[0].Run), !reports[0].IsEmpty()
			reports = reports[1:]
		} else if own := disks[m.ID]; len(own) > 0 { // after a transfer, only the volumes are left
			id := cmp.Or(m.Volume, own[len(own)-1].ID)
			run = &model.Run{ID: id, Volume: id}
			hasFiles = true
		}

		copies = append(copies, copiesOfOtherDisks(v, m, m.PartNumber(), disks[m.ID], run.Volume)...)
		// An empty report doesn't prove an empty disk: the node deletes the report of an ended run with the log, and
		// has no report about a later attempt before that attempt starts.
		if hasFiles || run.Phase.IsTerminal() || run.Attempt > 1 {
			copies = append(copies, newResultCopy(v, m.Name, m.PartNumber(), run.ID))
		}
	}
	return copies
}

// findResultsOfJob returns the id by which findResults finds the latest results of a job without tasks, and the results on
// its other disks. The id is empty if the job hasn't started.
func findResultsOfJob(v *api.View, job *model.Instance) (run string, others []resultCopy) {
	// A job that was given to another user has no run, so its results are found through its volume.
	run, disk := job.Volume, job.Volume // a volume has the id of an earlier run
	if report := newMetricsReport(v, job); report != nil {
		run, disk = report.Run, v.Run(report.Run).Volume
	}
	return run, copiesOfOtherDisks(v, job, "", disksByInstance(v, job)[job.ID], disk)
}

// getSingleJobResults answers with the results of a job without tasks.
func getSingleJobResults(ctx context.Context, v *api.View, job *model.Instance, in *jobResultsInput) (*huma.StreamResponse, error) {
	run, copies := findResultsOfJob(v, job)
	latest := newResultCopy(v, job.Name, "", run)
	switch {
	case len(copies) == 0 && run == "":
		return nil, model.Errorf(model.CodeConflict, "%s has no results: it hasn't started yet", job.Name)
	case len(copies) == 0 && latest.err != nil:
		return nil, latest.err
	case len(copies) == 0 && !latest.files.outdated:
		return streamJobResults(ctx, v, in, latest.files.volume, latest.files.write)
	}

	copies = append(copies, latest)
	return streamJobResults(ctx, v, in, job.ID, func(ctx context.Context, w io.Writer) error {
		return writeResults(ctx, archive.NewBundle(w, job.Name+"-results"), copies)
	})
}

// resultCopy says where the results on one disk are, or why the results can't be copied.
type resultCopy struct {
	title, folder string
	files         *results
	err           error
	expendable    bool // of an earlier attempt, on a volume that is out of reach and whose results have no backup
}

func newResultCopy(v *api.View, title, folder, run string) resultCopy {
	files, err := findResults(v, run)
	return resultCopy{title: title, folder: folder, files: files, err: err}
}

// disksByInstance returns the volumes of a job and its tasks that may have files.
func disksByInstance(v *api.View, job *model.Instance) map[string][]*model.Volume {
	disks := map[string][]*model.Volume{}
	for _, volume := range v.VolumesOf(job.Workspace, job.ID) {
		if volume.MayHaveData() && !volume.Purging && volume.ShowsBackup == "" && volume.Owner == job.Owner {
			disks[volume.Instance] = append(disks[volume.Instance], volume)
		}
	}
	return disks
}

// copiesOfOtherDisks returns the results on all disks of a job except the latest, each in its own folder below dir.
func copiesOfOtherDisks(v *api.View, job *model.Instance, dir string, disks []*model.Volume, latest string) (copies []resultCopy) {
	for _, disk := range disks {
		if disk.ID == latest {
			continue
		}

		folder := model.ResultsFolder(disk.ID, 0)
		if last := lastRunOn(v, disk); last != nil && last.Instance == job.ID {
			folder = model.ResultsFolder(disk.ID, last.Attempt)
		}

		c := newResultCopy(v, job.Name+", "+folder, path.Join(dir, folder), disk.ID)
		c.expendable = state.IsOutOfReach(v, disk) && v.SavedResults(disk) == nil
		copies = append(copies, c)
	}
	return copies
}

func writeResults(ctx context.Context, bundle *archive.Bundle, copies []resultCopy) error {
	var problems strings.Builder
	for _, c := range copies {
		if c.err == nil {
			c.err = bundle.AddArchive(c.folder, func(w io.Writer) error { return c.files.write(ctx, w) })
		}
		if err := cmp.Or(ctx.Err(), bundle.Err()); err != nil {
			return err
		}
		if c.err != nil && model.CodeOf(c.err) != model.CodeNotFound {
			fmt.Fprintf(&problems, "%s: %s\n", c.title, model.ErrorOf(c.err).Message)
		}
	}

	if problems.Len() > 0 {
		if err := bundle.AddFile("problems.txt", []byte(problems.String())); err != nil {
			return err
		}
	}
	return bundle.Close()
}
