package native

import (
	"context"
	"fmt"
	"iter"
	"slices"

	"berth/api"
	"berth/model"
)

func registerQueue(r *api.Router) {
	api.AddRoute(r, "GET /queue", "list-queue",
		"List queued runs in your workspaces, in queue order, with estimated start times", listQueue)
}

// acquirePlanner takes the lock that allows one queue forecast at a time. Forecasts simulate the scheduler, and are
// slow when the queue is long. A per-caller lock is taken first, so that a caller who sends many requests mostly delays
// their own requests rather than everyone else's.
func acquirePlanner(ctx context.Context, v *api.View) (release func(), err error) {
	// The lock's name includes the workspace, because a workspace's API key can carry any username.
	releaseCaller, err := v.Acquire(ctx, "planner of "+v.Caller.User+" in "+v.Caller.Workspace, 1)
	if err != nil {
		return nil, err
	}

	releasePlanner, err := v.Acquire(ctx, "planner", 1)
	if err != nil {
		releaseCaller()
		return nil, err
	}

	return func() {
		releasePlanner()
		releaseCaller()
	}, nil
}

type queueInput struct {
	api.Paging
	Others bool `query:"others" doc:"include anonymized runs from workspaces you can't access"`
}

// maxCountedRows is the longest queue whose rows are counted exactly when the list includes other workspaces. For a
// longer queue, the total is the number of pending runs instead. That number can be too high, because it includes other
// workspaces' runs that a limit keeps out of the queue, but excluding those would mean reading every run.
const maxCountedRows = 500

func listQueue(ctx context.Context, v *api.View, in *queueInput) (*api.PageResponse[model.QueueEntry], error) {
	release, err := acquirePlanner(ctx, v)
	if err != nil {
		return nil, err
	}
	defer release()

	forecast := v.ForecastQueue(runNamer(v))
	rows := api.Filter(forecast, func(r *model.QueueRow) bool { return !r.IsHidden || in.Others })
	list := api.LongList[model.QueueRow]{
		Name: "queue",
		Key:  queueKey,
		From: func(key string) iter.Seq[*model.QueueRow] {
			return api.Filter(rows, func(r *model.QueueRow) bool { return queueKey(r) >= key })
		},
	}

	// Where possible, take the total from the stored counts, so that the rows don't have to be counted.
	if !in.Others {
		total := 0
		for w := range v.VisibleWorkspaces() {
			total += v.CountPendingRunsIn(w.ID)
		}
		list.Total = &total
	} else if pending := v.CountPendingRuns(); pending > maxCountedRows {
		list.Total = &pending
	}

	page, err := list.Page(v, &in.Paging)
	if err != nil {
		return nil, err
	}

	entries := model.QueueEntries(slices.Values(page.Body.Items))
	return &api.PageResponse[model.QueueEntry]{
		Meta:  page.Meta,
		Total: page.Total,
		Body:  api.Page[model.QueueEntry]{Items: entries, NextCursor: page.Body.NextCursor},
	}, nil
}

// queueKey returns a key that sorts rows by position. Rows without a position come last, ordered by time in the queue.
func queueKey(r *model.QueueRow) string {
	if r.Position == 0 {
		return "~" + r.Run.QueueKey + r.Run.ID // "~" sorts after all digits
	}
	return fmt.Sprintf("%010d", r.Position)
}

// runNamer returns nameOfRun bound to a view.
func runNamer(v *api.View) func(*model.Run) (name, owner string) {
	return func(run *model.Run) (name, owner string) { return nameOfRun(v, run) }
}
