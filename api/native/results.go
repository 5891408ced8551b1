package native

import (
	"cmp"
	"context"

	"github.com/danielgtaylor/huma/v2"

	"berth/api"
	"berth/model"
)

type runResultsInput struct {
	ID string `path:"id"`
	api.RawConnection
}

func registerRunResults(r *api.Router) {
	api.AddRoute(r, "GET /runs/{id}/results", "get-run-results",
		"Get the files in $BERTH_RESULTS on the volume of a run as a tar archive. The run may have ended, and its instance may be deleted",
		getRunResults, api.ReturnStream(api.TarType, api.Binary()))
}

func getRunResults(ctx context.Context, v *api.View, in *runResultsInput) (*huma.StreamResponse, error) {
	files, err := findResults(v, in.ID)
	if err != nil {
		return nil, err
	}
	return streamFiles(ctx, v, &in.RawConnection, files, "")
}

// findResults finds the directory $BERTH_RESULTS on the volume of a run, which all attempts share. The permission is
// checked against the volume and not the instance, because the instance may be deleted.
func findResults(v *api.View, id string) (*instanceFiles, error) {
	run, err := v.FindRun(id)
	if err != nil { // a volume has the id of its first run, and may outlive that run
		if volume := v.Volume(id); volume == nil || !v.CanSee(volume.Workspace) || !isOfJob(v, volume) {
			return nil, err
		}
		run = &model.Run{Kind: model.KindJob, Volume: id}
	}
	volume := v.Volume(run.Volume)
	if run.Array != "" && (volume == nil || volume.Purging) {
		return nil, model.Errorf(model.CodeNotFound, "the run has no results: it has written no file to $BERTH_RESULTS, or the results were deleted")
	}
	if volume == nil {
		return nil, model.Errorf(model.CodeNotFound, "the run has no results: it has no disk, or its disk was deleted")
	}
	if err := v.CheckOwner(volume); err != nil {
		return nil, err
	}
	last := cmp.Or(lastRunOn(v, volume), run)
	switch {
	case !last.Phase.IsActive(), volume.Arrival != nil:
		return findStoredFiles(v, volume, last)
	case last.Phase.CanBecome(model.PhaseRunning):
		return nil, model.Errorf(model.CodeConflict, "attempt %d is %s, and has the disk with the results: try again when it runs", last.Attempt, last.Phase)
	}
	agent, err := v.Service.Cluster.Node(last.Node)
	return &instanceFiles{objectID: volume.ID, agent: agent, run: last.ID}, err
}

func isOfJob(v *api.View, volume *model.Volume) bool {
	inst := v.Instance(volume.Instance)
	return volume.Job != "" || inst != nil && inst.Kind == model.KindJob
}
