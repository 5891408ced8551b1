package workload

import (
	"context"

	"github.com/spf13/cobra"

	"berth/api/client"
	"berth/cmd/berth/cli"
	"berth/model"
)

func jobCommand(a *cli.App) *cobra.Command {
	return a.Group("job", "Get the results and metrics of jobs, or prune old jobs", []string{"jobs"}, jobNames,
		jobResultsCommand(a), jobMetricsCommand(a), jobPruneCommand(a))
}

// findJob returns a job by name or id. An interactive instance is an error.
func findJob(ctx context.Context, cl *client.Client, ref string) (*model.Instance, error) {
	inst, err := cl.Instances.Get(ctx, ref)
	if err == nil && inst.Kind != model.KindJob {
		return nil, model.Errorf(model.CodeConflict, "%s is an interactive instance, not a job: berth ps -a shows the jobs", inst.Name)
	}
	return inst, err
}

var jobNames = cli.NamesWithGangs(cli.Instances.Where(&client.ListOptions{Kind: string(model.KindJob), MaxWaiting: cli.PageSize, MaxEnded: cli.PageSize}))
