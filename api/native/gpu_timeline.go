package native

import (
	"context"
	"time"

	"berth/api"
	"berth/cluster/gpuhistory"
	"berth/model"
	"berth/model/timeline"
	"berth/state"
)

type timelineInput struct {
	api.ReadOptions
	WorkspaceHeader string    `header:"X-Berth-Workspace" doc:"workspace ID or slug, used to resolve the instance name"`
	From            time.Time `query:"from" doc:"start of the period (default: 24h before the end)"`
	To              time.Time `query:"to" doc:"end of the period, which can be in the future (default: now)"`
	Step            int64     `query:"step" minimum:"1" maximum:"31622400" doc:"seconds per utilization sample (default: about 200 samples per period)"`
	Node            string    `query:"node" doc:"node ID or name"`
	Instance        string    `query:"instance" doc:"only the runs and GPUs of this instance or array (ID or name)"`
}

func registerTimeline(r *api.Router) {
	api.AddObject(r, "GET /timeline", "get-timeline",
		"Get a timeline of runs, GPU utilization, idle time, outages and reservations. "+
			"History covers 5 weeks, at 1-minute resolution for the last 2 days and 15-minute resolution before that",
		getTimeline)
}

func getTimeline(ctx context.Context, v *api.View, in *timelineInput) (*timeline.Timeline, error) {
	q := timeline.Query{From: in.From, To: in.To, StepSeconds: in.Step}
	if in.Node != "" {
		n, err := v.FindNode(in.Node)
		if err != nil {
			return nil, err
		}
		q.Node = n.ID
	}

	if in.Instance != "" {
		inst, err := v.FindInstance(in.Instance, in.WorkspaceHeader)
		if err != nil {
			return nil, err
		}
		q.Instance = state.FirstRank(v.View, inst).ID // inst itself, or rank 0 if it's a multi-container job (a gang)
	}

	// A long period takes a lot of CPU time, so limit each caller to one timeline request at a time.
	const maxConcurrent = 1
	release, err := v.Acquire(ctx, "timeline of "+v.Caller.User+" in "+v.Caller.Workspace, maxConcurrent)
	if err != nil {
		return nil, err
	}
	defer release()

	return v.GPUHistory.Timeline(v.View, v.Now(), q, gpuhistory.Reader{
		CanSee: v.CanSee,
		// LatestEnd returns the latest time at which a run can end.
		LatestEnd: func(run *model.Run) time.Time {
			if v.Forecaster == nil {
				return run.LatestEnd()
			}
			return v.Forecaster.LatestEnd(v.View, run)
		},
	})
}
