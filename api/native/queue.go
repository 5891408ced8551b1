package native

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"berth/api"
	"berth/model"
)

func registerQueue(r *api.Router) {
	api.AddRoute(r, "GET /queue", "list-queue", "List the waiting runs of the caller's workspaces in the order of the queue, with their expected starts", listQueue)
}

func listQueue(_ context.Context, v *api.View, in *api.Paging) (*api.PageResponse[model.QueueEntry], error) {
	var entries []*model.QueueEntry
	if v.Forecaster != nil {
		entries = v.Forecaster.Queue(v.View, v.Now(), runNamer(v))
	}
	slices.SortFunc(entries, func(a, b *model.QueueEntry) int { return strings.Compare(queueKey(a), queueKey(b)) })
	return api.Paginate(v, "queue", in, slices.Values(entries), queueKey)
}

// queueKey sorts entries by position, and entries without a position last.
func queueKey(e *model.QueueEntry) string {
	if e.Position == 0 {
		return "~" + e.Run
	}
	return fmt.Sprintf("%010d", e.Position)
}

// queueEntryOf returns the entry of an instance in the queue; nil: the instance has no run in the queue.
func queueEntryOf(v *api.View, inst *model.Instance) *model.QueueEntry {
	run := v.Run(inst.Run)
	if run == nil || run.Phase != model.PhasePending || run.AwaitsDependencies || v.Forecaster == nil {
		return nil
	}
	return v.Forecaster.QueueEntry(v.View, v.Now(), run, runNamer(v))
}

func runNamer(v *api.View) func(*model.Run) (name, owner string) {
	return func(run *model.Run) (name, owner string) { return nameOfRun(v, run) }
}
