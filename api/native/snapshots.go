package native

import (
	"bufio"
	"context"

	"github.com/danielgtaylor/huma/v2"

	"berth/api"
	"berth/internal/stream"
	"berth/model"
	"berth/state/snapshots"
)

type restoreInput struct {
	DryRun bool `query:"dry_run" doc:"check the snapshot and report the changes, without restoring"`
	api.RawConnection
}

func registerSnapshots(r *api.Router) {
	api.AddRoute(r, "GET /cluster/snapshot", "save-snapshot",
		"Get the whole state of the cluster as a file", saveSnapshot, api.ReturnStream(api.BinaryType, api.Binary()))
	api.AddObject(r, "POST /cluster/snapshot", "restore-snapshot", "Replace the state of the cluster by a snapshot",
		api.Once(restoreSnapshot), api.TakeStream("a snapshot from GET, streamed", api.BinaryType))
}

func saveSnapshot(ctx context.Context, v *api.View, in *api.RawConnection) (*huma.StreamResponse, error) {
	if err := v.RequireClusterAdmin("save the cluster's state"); err != nil {
		return nil, err
	}
	latest, err := v.Service.Cluster.Consistent(ctx)
	if err != nil {
		return nil, err
	}
	file, err := snapshots.New(latest, v.Service.Cluster.Status().Term, v.Now())
	if err != nil {
		return nil, err
	}
	return v.Stream(ctx, in, api.BinaryType, "", false, func(_ context.Context, d *stream.Response) error {
		out := bufio.NewWriterSize(d, 64<<10)
		if err := file.Write(out); err != nil {
			return err
		}
		return out.Flush()
	})
}

func restoreSnapshot(ctx context.Context, v *api.View, in *restoreInput) (result *model.RestoreResult, err error) {
	body := in.Upload()
	err = v.RequireClusterAdmin("restore the cluster")
	switch {
	case err != nil:
	case in.DryRun:
		result, err = snapshots.PlanRestore(ctx, v.Service.Cluster, body)
	default:
		v.Log.Warn("the cluster is being restored from a snapshot", "by", v.Caller.User)
		result, err = snapshots.Restore(ctx, v.Service.Cluster, v.NewRequestCaller(), body)
		v.Refresh()
	}
	if err != nil {
		body.DiscardRest()
	}
	return result, err
}
