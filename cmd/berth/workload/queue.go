package workload

import (
	"context"
	"strconv"

	"github.com/spf13/cobra"

	"berth/api/client"
	"berth/cmd/berth/cli"
	"berth/cmd/berth/output"
	"berth/internal/words"
	"berth/model"
)

func queueCommand(a *cli.App) *cobra.Command {
	var c *cobra.Command // declared first because fetch refers to it
	all := false
	fetch := func(ctx context.Context, cl *client.Client) ([]model.QueueEntry, error) {
		if !all && canTruncateList(a, c) {
			return fetchQueueTable(ctx, a, c, cl)
		}
		return cli.Queue.All()(ctx, cl)
	}

	c = cli.ListCommand(a, cobra.Command{
		Use:   "queue",
		Short: "List queued runs and their expected start times",
		Long: `List the queued runs in all your workspaces, in scheduling order. Positions also count
runs in other workspaces, which aren't shown. A run without a position is waiting for
something else, such as a workspace limit.

Expected start times assume that every run uses its full max duration and that no new run
jumps ahead. To see what's blocking a run and how to start it sooner, use berth get NAME.`,
		Example: `  berth queue
  berth queue -o wide`,
	}, fetch, queueView)
	c.Flags().BoolVarP(&all, "all", "a", false, "show all queued runs, not just the first 100")
	return c
}

func queueView(n *cli.NameResolver) output.View[model.QueueEntry] {
	return output.View[model.QueueEntry]{
		ID:   func(e *model.QueueEntry) string { return e.Run },
		Name: func(e *model.QueueEntry) string { return e.Name },
		Columns: []output.Column[model.QueueEntry]{
			{Title: "POS", Cell: positionText},
			{Title: "NAME", Cell: func(e *model.QueueEntry) string { return e.Name }},
			{Title: "WORKSPACE", Wide: true, Cell: func(e *model.QueueEntry) string {
				return n.Workspace(e.Workspace)
			}},
			{Title: "USER", Cell: func(e *model.QueueEntry) string { return e.User }},
			{Title: "GPUS", Cell: func(e *model.QueueEntry) string { return gpusText(&e.Resources) }},
			{Title: "WAITING", Cell: func(e *model.QueueEntry) string { return output.Age(e.Since) }},
			{Title: "REASON", Cell: func(e *model.QueueEntry) string { return words.Reason(e.Reason) }},
			{Title: "START", Cell: startCell},
			{Title: "STARTS AT", Wide: true, Cell: func(e *model.QueueEntry) string { return words.Time(e.StartsAt) }},
			{Title: "WHY", Wide: true, HasAdvice: true, Cell: func(e *model.QueueEntry) string {
				return n.InWorkspace(e.Workspace, e.Why)
			}},
		},
	}
}

// positionText returns a run's position in the queue, or "" if it's waiting for something else, such as a limit.
func positionText(e *model.QueueEntry) string {
	if e.Position == 0 { // positions count from 1
		return ""
	}
	return strconv.Itoa(e.Position)
}

func startCell(e *model.QueueEntry) string {
	if e.StartsAt.IsZero() {
		return "unknown"
	}
	return output.Remaining(e.StartsAt)
}

// expectedStartText is like startCell, but adds the reason for the estimate, or the reason that there is none.
func expectedStartText(e *model.QueueEntry) string {
	if e.StartsAt.IsZero() {
		return "unknown (" + e.UnknownBecause + ")"
	}
	return output.Remaining(e.StartsAt) + " (" + e.Why + ")"
}
