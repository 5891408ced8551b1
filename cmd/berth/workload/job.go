package workload

import (
	"context"

	"github.com/spf13/cobra"

	"berth/api/client"
	"berth/cmd/berth/cli"
	"berth/model"
)

func JobCommand(a *cli.App) *cobra.Command {
	return a.Group("job", "Manage jobs: list, wait, get results", []string{"jobs"}, jobNames,
		jobListCommand(a), jobGetCommand(a), jobWaitCommand(a), jobLogsCommand(a),
		jobResultsCommand(a), jobMetricsCommand(a), jobCancelCommand(a), jobRemoveCommand(a),
		jobKeepCommand(a), jobPruneCommand(a))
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
func requireJob(do actionFunc) actionFunc {
	return func(cl *client.Client, ctx context.Context, ref string) (*model.Instance, error) {
		j, err := findJob(ctx, cl, ref)
		if err != nil {
			return nil, err
		}
		return do(cl, ctx, j.ID)
	}
}

var jobNames = cli.NamesWithGangs(cli.Instances.Where(&client.ListOptions{Kind: string(model.KindJob), MaxWaiting: cli.PageSize, MaxEnded: cli.PageSize}))
