package workload

import (
	"context"
	"strings"

	"github.com/spf13/cobra"

	"berth/api/client"
	"berth/cmd/berth/cli"
	"berth/cmd/berth/quantity"
	"berth/model"
)

// listFlags select instances, jobs, runs or volumes for a list.
type listFlags struct {
	client.ListOptions
	status  string // as JobStatus returns it
	metrics memberMetrics
	isCut   bool // the list lacks the jobs that have waited longest
}

// addAllWorkspacesFlag adds the flag -A.
func (l *listFlags) addAllWorkspacesFlag(c *cobra.Command) {
	isSet := c.Flags().BoolP("all-workspaces", "A", false, "of all workspaces")
	c.PreRun = func(*cobra.Command, []string) {
		if *isSet {
			l.Workspace = "*"
		}
	}
}

// addFlags adds the flags for instances and jobs.
func (l *listFlags) addFlags(c *cobra.Command, statuses ...string) {
	l.addAllWorkspacesFlag(c)
	c.Flags().BoolVar(&l.Mine, "mine", false, "only your own")
	c.Flags().StringVar(&l.Array, "array", "", "list the jobs of the array or gang with this name")
	c.Flags().Var(quantity.WordFlag(&l.status, statuses...), "status", "only with this status: "+strings.Join(statuses, ", "))
}

// fetch returns all instances that the flags select.
func (l *listFlags) fetch(ctx context.Context, cl *client.Client) ([]model.Instance, error) {
	o := l.ListOptions
	o.Status = l.status
	return cli.ListAll(ctx, cl.Instances, o)
}

func jobListCommand(a *cli.App) *cobra.Command {
	l := listFlags{ListOptions: client.ListOptions{Kind: string(model.KindJob)}}
	c := cli.ListCommand(a, cobra.Command{
		Short: "List jobs",
		Long: `Lists the jobs of a workspace, oldest first, including ended jobs that weren't
deleted. COST is the cost of all attempts. -o wide also shows the attempts (the current
one and the maximum in a row), when the job started and ended, and when it will end.
An array is one row, and --array lists its jobs with their metrics.`,
		Example: `  berth job ls
  berth job ls --mine --status FAILED
  berth job ls --status PENDING -o wide`,
	}, l.withMetrics(l.fetch), l.jobView)
	l.addFlags(c, "PENDING", "RUNNING", "SUCCEEDED", "CANCELLED", "FAILED", "STOPPED")
	return c
}
