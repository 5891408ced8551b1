package workload

import (
	"context"

	"github.com/spf13/cobra"

	"berth/api/client"
	"berth/cmd/berth/cli"
	"berth/model"
)

func jobCommand(a *cli.App) *cobra.Command {
	return a.Group("job", "Get job results and metrics, or prune old jobs", []string{"jobs"}, jobNames,
		jobResultsCommand(a), jobMetricsCommand(a), jobPruneCommand(a))
}

// findJob looks up a job by name or ID. It returns an error if ref is an interactive instance.
func findJob(ctx context.Context, cl *client.Client, ref string) (*model.Instance, error) {
	inst, err := cl.Instances.Get(ctx, ref)
	if err != nil {
		return nil, err
	}
	if inst.Kind != model.KindJob {
		return nil, model.Errorf(model.CodeConflict, "%s is an instance, not a job", inst.Name).
			Advise("To list jobs: `berth ps -a --kind job`")
	}
	return inst, nil
}

// jobNames lists job names for shell completion. It includes at most one page each of waiting and finished jobs.
var jobNames = cli.NamesWithRanks(cli.Instances.Where(&client.ListOptions{
	Kind:       string(model.KindJob),
	MaxWaiting: cli.PageSize,
	MaxEnded:   cli.PageSize,
}))
