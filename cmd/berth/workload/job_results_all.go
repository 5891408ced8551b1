package workload

import (
	"bytes"
	"context"
	"encoding/csv"
	"errors"
	"fmt"
	"path/filepath"
	"slices"

	"berth/api/client"
	"berth/cmd/berth/cli"
	"berth/internal/message"
	"berth/internal/words"
	"berth/model"
	"berth/model/jobmetrics"
	"berth/runtime/archive"
)

// fetchAllPartResults downloads the results of a job that has parts: the tasks of an array, or the ranks of a gang (a
// multi-node job). Each part's results go in a numbered subdirectory of to, next to a summary table. If one download
// fails, the others still go ahead.
func fetchAllPartResults(
	ctx context.Context, a *cli.App, cl *client.Client, job *model.Instance, to string, allFiles bool,
) error {
	if to == "-" {
		return cli.Usagef("can't write the results of %s to stdout: each task or rank has its own archive", job.Name).
			Advise("Specify a directory, or pick a single task or rank from `berth ps -a --array %s`", job.Name)
	}

	parts, reports, err := listContainers(ctx, cl, job)
	if err != nil {
		return err
	}
	if err := preparePartResultsDir(a, to, job, parts, reports); err != nil {
		return err
	}

	// Find the runs of all parts first, because the total size comes before the first download.
	runsOf := make([][]model.Run, len(parts))
	for i := range parts {
		runsOf[i], err = findRunsOfPart(ctx, cl, &parts[i])
		if err != nil {
			return err
		}
	}
	noteResultsSize(ctx, a, cl, slices.Concat(runsOf...))

	expected := map[string]bool{} // the IDs of the parts that may have left results
	for i := range reports {
		expected[reports[i].Instance] = reports[i].MayHaveFiles()
	}

	copied := 0
	failed := 0
	current := map[string]bool{} // the subdirectories of the parts that have results
	for i := range parts {
		if ctx.Err() != nil {
			break
		}
		if len(runsOf[i]) == 0 {
			continue
		}

		err := fetchPartResults(ctx, a, cl, &parts[i], runsOf[i], to, allFiles)
		switch {
		case err == nil:
			copied++
			current[parts[i].PartNumber()] = true
		case model.CodeOf(err) == model.CodeNotFound && !expected[parts[i].ID]:
			// The part wrote nothing, so its volume was deleted.
		default:
			failed++
			current[parts[i].PartNumber()] = true
			a.PrintNote("%s: %s", parts[i].Name, cli.ErrorText(err))
			if failed == 1 { // the parts tend to have the same problem
				for _, line := range message.Of(err).AdviceLines() {
					a.PrintNote("%s", line)
				}
			}
		}
	}

	if ctx.Err() == nil {
		if err := setAsideFormerParts(a, to, job, current); err != nil {
			return err
		}
	}

	noun := "task"
	if job.Size > 0 { // a gang, or an array of gangs
		noun = "rank"
	}

	a.PrintNote("Downloaded results for %d of %s to %s (summary in %s)",
		copied, words.Count(len(parts), noun), to, model.TaskTableName)
	if failed > 0 {
		return fmt.Errorf("results are missing or incomplete for %s", words.Count(failed, noun))
	}

	if volumes, err := cli.ListAll(ctx, cl.Volumes, client.ListOptions{Instance: job.ID}); err == nil {
		noteLeftOut(a, volumes)
	}
	a.PrintNote("Results are kept %s", jobRetentionText(job))
	for i, runs := range runsOf {
		if len(runs) > 1 {
			noteEarlierRetention(ctx, a, cl, runs[1:], parts[i].PartNumber())
		}
	}
	return ctx.Err()
}

// setAsideFormerParts moves the earlier downloads of the parts that have since been deleted, or have run again and left
// no results. current holds the names of the other parts' subdirectories.
func setAsideFormerParts(a *cli.App, dir string, job *model.Instance, current map[string]bool) error {
	return claimResultsDir(a, dir, job.ID, func(list *archive.ResultList) error {
		movedTo, err := list.SetAsideFormerNested(current)
		if err != nil {
			return fmt.Errorf("move the files that are no longer results: %w", err)
		}
		if movedTo != "" {
			noteFormerResults(a, filepath.Join(dir, movedTo))
		}
		return nil
	})
}

// listContainers returns the parts of job that have a container, along with their metrics. Those are an array's tasks,
// a gang's ranks or, for an array of gangs, the ranks of all its tasks.
func listContainers(
	ctx context.Context, cl *client.Client, job *model.Instance,
) (containers []model.Instance, reports []jobmetrics.Report, err error) {
	parts, err := cli.ListAll(ctx, cl.Instances, client.ListOptions{Array: job.ID})
	if err != nil {
		return nil, nil, err
	}
	if job.Shape() != model.ShapeGangArray {
		reports, err = readMetrics(ctx, cl, job.ID)
		return parts, reports, err
	}

	// Each task is itself a gang.
	for i := range parts {
		ranks, rankReports, err := listContainers(ctx, cl, &parts[i])
		if err != nil {
			return nil, nil, err
		}
		containers = append(containers, ranks...)
		reports = append(reports, rankReports...)
	}
	return containers, reports, nil
}

// findRunsOfPart is like findRunsWithResults for one task or rank. It returns no runs if the part can't have results.
func findRunsOfPart(ctx context.Context, cl *client.Client, part *model.Instance) ([]model.Run, error) {
	if !partMayHaveResults(part) {
		return nil, nil
	}

	// In the usual case of one attempt that started, there's no need to look up the runs.
	if part.Attempts <= 1 && latestRunMayHaveStarted(part) {
		return []model.Run{{ID: part.Run, Volume: part.Volume}}, nil
	}

	runs, err := findRunsWithResults(ctx, cl, part.ID, "")
	if model.CodeOf(err) == model.CodeConflict { // no attempt has started
		return nil, nil
	}
	return runs, err
}

// fetchPartResults downloads the results of one task or rank into a numbered subdirectory of the directory to.
func fetchPartResults(
	ctx context.Context, a *cli.App, cl *client.Client, part *model.Instance, runs []model.Run, to string, allFiles bool,
) error {
	dir := filepath.Join(to, part.PartNumber())
	err := fetchResults(ctx, a, cl, part.Name, runs, dir, allFiles)

	// A task's volume is deleted if it's empty when the task ends. If that happens during the copy, the copy fails with
	// a conflict, so retry once.
	_, ranToEnd := errors.AsType[incompleteError](err)
	if model.CodeOf(err) == model.CodeConflict && !ranToEnd {
		return fetchResults(ctx, a, cl, part.Name, runs, dir, allFiles)
	}
	return err
}

// partMayHaveResults reports whether it's worth asking the server for the results of a task or rank.
func partMayHaveResults(part *model.Instance) bool {
	// Check this before counting attempts, because a task that was transferred to another user has files but no run.
	if part.Volume != "" || part.JobStatus() == model.JobSucceeded {
		return true
	}

	if part.Attempts == 1 && part.LatestRun != nil {
		return latestRunMayHaveStarted(part) // this is the only attempt
	}
	return part.Attempts != 0
}

// latestRunMayHaveStarted reports whether part has a latest run that started or was lost. A lost run counts because its
// node may have failed between starting the run and reporting that.
func latestRunMayHaveStarted(part *model.Instance) bool {
	run := part.LatestRun
	return run != nil && (run.ExitCode != nil || !run.StartedAt.IsZero() || run.Phase == model.PhaseLost)
}

// preparePartResultsDir sets up dir for the results of an array or gang. It moves any other job's results aside, and
// writes the summary table.
func preparePartResultsDir(
	a *cli.App, dir string, job *model.Instance, parts []model.Instance, reports []jobmetrics.Report,
) error {
	var table bytes.Buffer
	if err := csv.NewWriter(&table).WriteAll(model.TaskTable(parts, reports)); err != nil {
		return err
	}

	return claimResultsDir(a, dir, job.ID, func(list *archive.ResultList) error {
		for i := range parts {
			list.AddNested(parts[i].PartNumber())
		}
		return list.WriteFile(model.TaskTableName, table.Bytes())
	})
}
