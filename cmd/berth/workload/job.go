package workload

import (
	"context"
	"fmt"
	"strconv"

	"github.com/spf13/cobra"

	"berth/api/client"
	"berth/cmd/berth/cli"
	"berth/cmd/berth/output"
	"berth/internal/words"
	"berth/model"
)

func JobCommand(a *cli.App) *cobra.Command {
	return a.Group("job", "Manage batch jobs: submit, wait, inspect", []string{"jobs"}, jobNames,
		jobSubmitCommand(a), jobListCommand(a), jobGetCommand(a), jobWaitCommand(a), jobLogsCommand(a),
		jobResultsCommand(a), jobMetricsCommand(a), jobAgainCommand(a), jobCancelCommand(a), jobRemoveCommand(a),
		jobKeepCommand(a), jobPruneCommand(a))
}

// jobView shows jobs in a list with the flags l.
func (l *listFlags) jobView(n *cli.NameResolver) output.View[model.Instance] {
	return l.viewWith(n, []output.Column[model.Instance]{
		{Title: "ATTEMPT", Wide: true, Cell: attemptText},
		{Title: "EXIT", Cell: func(j *model.Instance) string { return latestRunText(j, exitText) }},
		{Title: "GPUS", Cell: gpusCell},
		{Title: "COST", Cell: totalCostText},
		{Title: "STARTED", Wide: true, Cell: func(j *model.Instance) string {
			return latestRunText(j, func(r *model.RunSummary) string { return output.Ago(r.StartedAt) })
		}},
		{Title: "ENDED", Wide: true, Cell: func(j *model.Instance) string {
			return latestRunText(j, func(r *model.RunSummary) string { return output.Ago(r.EndedAt) })
		}},
		{Title: "AGE", Cell: func(j *model.Instance) string { return output.Age(j.CreatedAt) }},
		{Title: "ENDS", Wide: true, Cell: endText},
		{Title: "KEPT UNTIL", Wide: true, Cell: keptUntilCell},
	})
}

// latestRunText applies show to the latest run, or returns "" for a job that was never started.
func latestRunText(j *model.Instance, show func(*model.RunSummary) string) string {
	if j.LatestRun == nil {
		return ""
	}
	return show(j.LatestRun)
}

// attemptText returns the number of the current attempt and, if restarts are limited, the highest
// possible number.
func attemptText(j *model.Instance) string {
	if j.JobArray != nil {
		return ""
	}
	text := strconv.Itoa(j.Attempts)
	if j.RestartPolicy.ShouldRestart(model.PhaseFailed) && j.RestartPolicy.MaxRestarts > 0 {
		text += fmt.Sprintf("/%d", j.Attempts+retriesLeft(j))
	}
	return text
}

// retriesLeft returns how many more restarts the restart policy allows.
func retriesLeft(j *model.Instance) int {
	left := j.RestartPolicy.MaxRestarts
	if j.LatestRun != nil {
		left -= j.LatestRun.Restarts
	}
	return max(left, 0)
}

func retriesText(j *model.Instance) string {
	switch {
	case !j.RestartPolicy.ShouldRestart(model.PhaseFailed):
		return "none: " + restartText(j.RestartPolicy)
	case j.RestartPolicy.MaxRestarts == 0:
		return "without end"
	}
	return fmt.Sprintf("%d of %d", retriesLeft(j), j.RestartPolicy.MaxRestarts)
}

// totalCostText returns the cost of all runs of an instance, or "" if no run had a price.
func totalCostText(i *model.Instance) string {
	if i.Cost == 0 && (i.LatestRun == nil || i.LatestRun.Rate == 0) {
		return ""
	}
	return words.Money(i.Cost)
}

// jobSections describe the retries and the times of a job's latest run.
func jobSections(j *model.Instance, r *model.Run) []output.Section {
	return []output.Section{
		{Label: "Attempt", Text: strconv.Itoa(r.Attempt)},
		{Label: "Retries left", Text: retriesText(j)},
		{Label: "Not before", Text: notBeforeText(r)},
		{Label: "Started", Text: output.Time(r.Times.Running)},
		{Label: "Ended", Text: output.Time(r.Times.Ended)},
	}
}

// notBeforeText returns the earliest start of a pending retry.
func notBeforeText(r *model.Run) string {
	if r.Phase != model.PhasePending {
		return ""
	}
	return output.Time(r.NotBefore)
}

func jobGetCommand(a *cli.App) *cobra.Command {
	return cli.GetCommand(a, cobra.Command{
		Use:   "get NAME",
		Short: "Show one job with its attempts, exit code, cost and what it waits for",
		Example: `  berth job get train
  berth job get train -o json | jq .latest_run.exit_code`,
	}, findJob, new(listFlags).jobView)
}

func jobLogsCommand(a *cli.App) *cobra.Command {
	c := LogsCommand(a)
	c.Use, c.Short = "logs NAME", "Show the output of a job"
	c.Example = `  berth job logs train
  berth job logs -f train`
	return c
}

func jobCancelCommand(a *cli.App) *cobra.Command {
	return instanceActionCommand(a, cobra.Command{
		Use:     "cancel NAME...",
		Aliases: []string{"stop"},
		Short:   "Cancel jobs",
		Long: `Cancels jobs. A pending job is removed from the queue. The processes of a running job
get SIGTERM and, after the grace period, SIGKILL. A cancelled job isn't retried; its
output is kept like that of other runs.`,
		Example: `  berth job cancel train --wait`,
	}, instanceAction{apply: requireJob((*client.Client).StopInstance), targetPhase: "stopped", confirmVerb: "Cancel"})
}

func jobRemoveCommand(a *cli.App) *cobra.Command {
	return instanceActionCommand(a, cobra.Command{
		Use:   "rm NAME...",
		Short: "Delete jobs",
		Long: `Deletes jobs and their containers. Volumes are kept or deleted by their storage
policy, and the costs stay in the ledger. The files of an array are deleted at once,
whatever its storage policy. On a terminal the command asks before it deletes a running
job or an array.`,
		Example: `  berth job rm train --yes`,
	}, instanceAction{apply: requireJob(deleteInstance(a)), targetPhase: "deleted", confirmVerb: "Delete"})
}

// findJob returns a job by name or id. An interactive instance is an error.
func findJob(ctx context.Context, cl *client.Client, ref string) (*model.Instance, error) {
	inst, err := cl.Instances.Get(ctx, ref)
	if err == nil && inst.Kind != model.KindJob {
		return nil, model.Errorf(model.CodeConflict, "%s is an interactive instance, not a job: see berth instance --help", inst.Name)
	}
	return inst, err
}

// requireJob wraps the action do, so that the action fails for an instance that isn't a job.
func requireJob(
	do func(*client.Client, context.Context, string) (*model.Instance, error),
) func(*client.Client, context.Context, string) (*model.Instance, error) {
	return func(cl *client.Client, ctx context.Context, ref string) (*model.Instance, error) {
		j, err := findJob(ctx, cl, ref)
		if err != nil {
			return nil, err
		}
		return do(cl, ctx, j.ID)
	}
}

var jobNames = cli.NamesWithGangs(cli.Instances.Where(&client.ListOptions{Kind: string(model.KindJob)}))
