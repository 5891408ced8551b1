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
	WorkspaceHeader string    `header:"X-Berth-Workspace" doc:"id or slug, for the name of an instance"`
	From            time.Time `query:"from" doc:"start of the period; default: 24 hours before its end"`
	To              time.Time `query:"to" doc:"end of the period, which may be in the future; default: now"`
	Step            int64     `query:"step" minimum:"1" maximum:"31622400" doc:"seconds for each value of the load; default: about 200 steps"`
	Node            string    `query:"node" doc:"id or name of the node"`
	Instance        string    `query:"instance" doc:"id or name of an instance or an array: only its runs, and the GPUs of these runs"`
}

func registerTimeline(r *api.Router) {
	api.AddObject(r, "GET /timeline", "get-timeline", "Get the runs, the load, the idle times, the outages and the reservations of the GPUs in a period. "+
		"The history has the last 5 weeks, with the load of each minute for 2 days, and then of each quarter of an hour", getTimeline)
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
		q.Instance = state.FirstRank(v.View, inst).ID
	}
	// Each caller computes only one timeline at a time.
	release, err := v.Acquire(ctx, "timeline of "+v.Caller.User+" in "+v.Caller.Workspace, 1) // a long period takes much CPU time
	if err != nil {
		return nil, err
	}
	defer release()
	return v.GPUHistory.Timeline(v.View, v.Now(), q, gpuhistory.Reader{CanSee: v.CanSee, LatestEnd: func(run *model.Run) time.Time {
		if v.Forecaster == nil {
			return run.LatestEnd()
		}
		return v.Forecaster.LatestEnd(v.View, run)
	}})
}
