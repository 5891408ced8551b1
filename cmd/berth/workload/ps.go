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
	status    string      // value of --status, in the form that Instance.JobStatus returns
	metrics   taskMetrics // metrics of the tasks that --array lists
	truncated bool        // whether the oldest pending jobs were left out of the list
}

// addAllWorkspacesFlag adds the -A flag to c.
func (l *listFlags) addAllWorkspacesFlag(c *cobra.Command) {
	all := c.Flags().BoolP("all-workspaces", "A", false, "list across all workspaces")
	c.PreRun = func(*cobra.Command, []string) {
		if *all {
			l.Workspace = "*"
		}
	}
}

// fetch returns all instances that the flags select.
func (l *listFlags) fetch(ctx context.Context, cl *client.Client) ([]model.Instance, error) {
	o := l.ListOptions
	o.Status = l.status
	return cli.ListAll(ctx, cl.Instances, o)
}

// fetchRuns returns all runs that the flags select. For runs, --status filters by phase.
func (l *listFlags) fetchRuns(ctx context.Context, cl *client.Client) ([]model.Run, error) {
	o := l.ListOptions
	o.Phase = strings.ToLower(l.status)
	return cli.ListAll(ctx, cl.Runs, o)
}

func psCommand(a *cli.App) *cobra.Command {
	var l listFlags
	var all, runs bool
	c := &cobra.Command{
		Use:   "ps",
		Short: "List instances and jobs",
		Long: `List running and pending instances and jobs, plus failed instances. The table shows only
the 100 newest pending jobs. Use --status PENDING or -o json to see them all.

-a adds stopped instances and finished jobs, with exit codes and total costs. An array
appears as one row. Use --array to list its tasks and their metrics.

--runs lists every attempt instead, including those of deleted instances and external
runs (work that a client reports from outside the cluster).`,
		Example: `  berth ps
  berth ps -a --mine
  berth ps --kind job --status FAILED -o wide
  berth ps -a --array sweep
  berth ps --kind external
  berth ps -a -o json | jq '.[].name'`,
	}
	w := cli.AddWatchFlags(c)

	fetchInstances := func(ctx context.Context, cl *client.Client) ([]model.Instance, error) {
		l.Current = !all && l.status == "" // by default, hide stopped instances and finished jobs
		if l.Current && l.Array == "" && canTruncateList(a, c) {
			return l.fetchTable(ctx, a, c, cl) // like fetch, but limits the number of pending jobs
		}
		return l.fetch(ctx, cl)
	}
	list := func(cl *client.Client) error {
		listsRuns := runs || l.Kind == string(model.KindExternal)
		if !listsRuns {
			return cli.ShowList(c.Context(), a, cl, w, l.withMetrics(fetchInstances), l.instanceView)
		}
		if l.Mine || l.Array != "" {
			return cli.Usagef("--mine and --array can't be used when listing runs")
		}
		return cli.ShowList(c.Context(), a, cl, w, l.fetchRuns, runView)
	}
	c.RunE = a.WithClient(func(c *cobra.Command, cl *client.Client, _ []string) error {
		// If the node can't answer for the cluster, this also lists the node's own runs, or only those.
		return listWithLocalView(c, a, cl, w, func() error { return list(cl) })
	})

	statuses := []string{"PENDING", "RUNNING", "SLEEPING", "STOPPED", "FAILED", "SUCCEEDED", "CANCELLED", "DELETED"}
	l.addAllWorkspacesFlag(c)
	f := c.Flags()
	f.BoolVarP(&all, "all", "a", false, "include stopped instances and finished jobs")
	f.BoolVar(&l.Mine, "mine", false, "show only your own instances and jobs")
	f.StringVar(&l.Array, "array", "", "list the tasks of this array, or the ranks of this gang")
	f.Var(quantity.WordFlag(&l.status, statuses...), "status", "filter by status: "+strings.Join(statuses, ", "))
	f.Var(quantity.WordFlag(&l.Kind, "interactive", "job", "external"), "kind",
		"filter by kind: interactive, job or external (external implies --runs)")
	f.BoolVar(&runs, "runs", false, "list all runs instead of instances and jobs")
	return c
}
