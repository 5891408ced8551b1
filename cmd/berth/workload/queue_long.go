package workload

import (
	"context"

	"github.com/spf13/cobra"

	"berth/api/client"
	"berth/cmd/berth/cli"
	"berth/internal/words"
	"berth/model"
)

// tableRows is the maximum number of pending jobs or queued runs in a table, because nobody reads thousands of them. A
// note below the table says how many were left out.
const tableRows = 100

// canTruncateList reports whether the command prints a single table for a person to read, which can be truncated.
// Machine-readable formats and --watch get every row.
func canTruncateList(a *cli.App, c *cobra.Command) bool {
	watched, _ := c.Flags().GetBool("watch") // false if the command has no such flag
	return a.IsForPeople() && !watched
}

// noteOmitted arranges for a note to be printed after the table if count rows were left out of it.
func noteOmitted(a *cli.App, c *cobra.Command, count int, noun, advice string) {
	if count <= 0 {
		return
	}
	c.PostRun = func(*cobra.Command, []string) {
		a.PrintNote("%s not shown", words.Count(count, noun))
		a.PrintNote("%s", advice)
	}
}

// fetchTable returns the rows for berth ps, with at most tableRows pending jobs.
func (l *listFlags) fetchTable(
	ctx context.Context, a *cli.App, c *cobra.Command, cl *client.Client,
) ([]model.Instance, error) {
	o := l.ListOptions
	o.MaxWaiting = tableRows
	items, err := cli.ListAll(ctx, cl.Instances, o)
	if err != nil {
		return items, err
	}

	pendingShown := 0
	for i := range items {
		if items[i].IsPendingJob() {
			pendingShown++
		}
	}
	if pendingShown < tableRows {
		return items, nil
	}

	// The list may have been truncated, so ask for the total number of pending jobs.
	o.MaxWaiting = 0
	o.Limit = 1 // only the total is needed
	o.Kind = string(model.KindJob)
	o.Status = string(model.StatusPending)
	pending, err := cl.Instances.List(ctx, o)
	if err != nil {
		return nil, err
	}

	l.truncated = pending.Total > pendingShown
	advice := "To list them all: berth ps --status PENDING (add --mine for just yours)"
	if l.Mine {
		advice = "To list them all: berth ps --mine --status PENDING"
	}

	noteOmitted(a, c, pending.Total-pendingShown, "older pending job", advice)
	return items, nil
}

// fetchQueueTable returns the first tableRows rows for berth queue.
func fetchQueueTable(ctx context.Context, a *cli.App, c *cobra.Command, cl *client.Client) ([]model.QueueEntry, error) {
	page, err := cl.Queue.List(ctx, client.ListOptions{Limit: tableRows})
	if err != nil {
		return nil, err
	}
	noteOmitted(a, c, page.Total-len(page.Items), "more queued run", "To list them all: berth queue -a")
	return page.Items, nil
}
