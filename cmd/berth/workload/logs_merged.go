package workload

import (
	"context"
	"errors"
	"io"
	"slices"
	"strconv"

	"berth/api/client"
	"berth/cmd/berth/cli"
	"berth/cmd/berth/output"
	"berth/model"
)

// Some jobs have several parts, each with its own log. An array's parts are tasks, which run and are retried
// independently. A gang's parts are ranks, which run together. This file merges the parts' logs into one stream.

// maxLogStreams is how many logs a command reads at a time.
const maxLogStreams = model.MaxGangSize

// newRankedLines returns a printer that prefixes each line with the number of the task or rank that wrote it.
func newRankedLines(a *cli.App, job *model.Instance) *output.RankedLines {
	if job.IsGang() {
		return &output.RankedLines{W: a.Stdout, Noun: "rank", Width: len(strconv.Itoa(job.Size - 1))}
	}
	return &output.RankedLines{W: a.Stdout, Noun: "task"}
}

// partNumber returns the number of a run's task or rank within job, such as "3" or "3-1".
func partNumber(job *model.Instance, r *model.Run) string {
	return r.Instance[len(job.ID)+1:] // skip the job's ID and the separator
}

// taskNumber returns the number of a run's task, or 0 if the run isn't part of an array.
func taskNumber(r *model.Run) int {
	_, number, _ := model.SplitTaskRef(r.Instance)
	return number
}

// latestAttempts returns the latest attempt of each task, keyed by task number. A gang that isn't part of an array
// counts as task 0. job.Attempts covers a latest attempt that is missing from runs because it hasn't started.
func latestAttempts(job *model.Instance, runs []model.Run) map[int]int {
	latest := map[int]int{}
	for i := range runs {
		task := taskNumber(&runs[i])
		latest[task] = max(latest[task], runs[i].Attempt, job.Attempts)
	}
	return latest
}

// printMergedLogs implements berth logs for a gang or an array. It takes one attempt of each task and interleaves their
// lines by time. A large array is printed in batches of tasks.
func printMergedLogs(
	ctx context.Context, a *cli.App, cl *client.Client, job *model.Instance, o client.LogOptions,
) error {
	runs, err := selectRuns(ctx, cl, job, o)
	if err != nil {
		return err
	}

	lines := newRankedLines(a, job)
	lines.ShowsTimes = o.Timestamps

	// Round the batch size down so that a task's ranks stay in one batch. job.Size is the number of ranks in a gang.
	runsPerTask := max(1, job.Size)
	batchSize := maxLogStreams - maxLogStreams%runsPerTask

	var allErrs error
	for batch := range slices.Chunk(runs, batchSize) {
		var sources []output.LineSource
		for _, r := range batch {
			options := client.LogOptions{Run: r.ID, Tail: o.Tail, Since: o.Since, Timestamps: true}
			sources = append(sources, output.LineSource{
				Part: partNumber(job, &r),
				Read: func(ctx context.Context, w io.Writer) error { return cl.Logs(ctx, r.Instance, options, w) },
			})
		}

		err := lines.Merge(ctx, sources)
		if allErrs == nil {
			allErrs = err
		} else if err != nil {
			allErrs = errors.Join(allErrs, err)
		}

		// Keep going after an error, unless the remaining batches would fail the same way.
		code := model.CodeOf(allErrs)
		if ctx.Err() != nil || code == model.CodeDenied || code == model.CodeInvalid {
			break
		}
	}
	return allErrs
}

// selectRuns returns the runs whose logs o selects. It fails if there are none.
func selectRuns(ctx context.Context, cl *client.Client, job *model.Instance, o client.LogOptions) ([]model.Run, error) {
	runs, err := startedRuns(ctx, cl, job, client.ListOptions{})
	if err != nil {
		return nil, err
	}

	// Choose which attempt to show for each task.
	attempts := latestAttempts(job, runs)
	requestedIndex := slices.IndexFunc(runs, func(r model.Run) bool { return r.ID == o.Run })
	switch {
	case o.Previous:
		for task := range attempts {
			attempts[task]--
		}
	case requestedIndex >= 0:
		run := &runs[requestedIndex]
		attempts = map[int]int{taskNumber(run): run.Attempt}
	case o.Run != "":
		return nil, model.Errorf(model.CodeNotFound, "run %q not found in %s %s, or it never started",
			o.Run, job.Shape(), job.Name).
			Advise("To list runs: `berth get %s -o wide`", job.Name)
	}

	runs = slices.DeleteFunc(runs, func(r model.Run) bool { return r.Attempt != attempts[taskNumber(&r)] })
	if len(runs) == 0 {
		return nil, noOutputError(job, o.Previous)
	}
	return runs, nil
}

func noOutputError(job *model.Instance, wantsPrevious bool) error {
	if wantsPrevious {
		return model.Errorf(model.CodeConflict, "%s %s has no logs from a previous attempt", job.Shape(), job.Name)
	}

	err := model.Errorf(model.CodeConflict, "no logs: %s %s", job.Shape(), stateText(job))
	if isUnfinished(job) {
		err = err.Advise("To wait for output: `berth logs -f %s`", job.Name)
	}
	return err
}
