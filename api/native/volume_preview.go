package native

import (
	"context"
	"slices"

	"berth/api"
	"berth/model"
	"berth/state"
)

type previewDeletionInput struct {
	api.WorkspaceTarget
	Body model.DeletionRequest
}

type previewDeletionOutput struct{ Body *model.DeletionPreview }

func registerDeletionPreview(r *api.Router) {
	api.AddRoute(r, "POST /workspaces/{id}/preview-deletion", "preview-deletion",
		"Show what a deletion or a shorter retention would delete, with sizes. Changes nothing",
		api.WithTarget(previewDeletion))
}

// previewDeletion tries the commands that the real requests would propose.
func previewDeletion(
	ctx context.Context, v *api.View, w *model.Workspace, in *previewDeletionInput,
) (*previewDeletionOutput, error) {
	req := &in.Body
	preview := &model.DeletionPreview{Items: []model.Deletion{}}

	var commands []state.Command
	for _, id := range req.Instances {
		inst, err := v.FindInstance(id, w.ID)
		if err != nil {
			return nil, err
		}
		if err := v.CheckControl(inst); err != nil {
			return nil, err
		}
		command, err := DeleteCommand(ctx, v, inst)
		if err != nil {
			return nil, err
		}
		commands = append(commands, command)
	}

	for jobs := range slices.Chunk(req.PruneJobs, model.MaxPrunedJobs) {
		commands = append(commands, &state.PruneJobs{Workspace: w.ID, Jobs: jobs})
	}

	for _, ref := range req.Volumes {
		volume, err := findVolume(v, ref, w.ID, true /* prefersDetached */)
		if err != nil {
			return nil, err
		}
		commands = append(commands, &state.RemoveVolume{ID: volume.ID})
	}

	if req.PruneVolumes {
		preview.PrunedVolumes, preview.SkippedVolumes = selectVolumesToPrune(v, w)
		for _, id := range preview.PrunedVolumes {
			commands = append(commands, &state.RemoveVolume{ID: id})
		}
	}
	if req.Retention != nil || req.KeepsJobFiles != nil {
		update := &state.UpdateWorkspace{ID: w.ID, Retention: req.Retention, KeepsJobFiles: req.KeepsJobFiles}
		commands = append(commands, update)
	}
	if req.Workspace {
		commands = append(commands, &state.DeleteWorkspace{ID: w.ID, LoseVolumes: req.LoseVolumes})
	}

	items, err := v.PreviewDeletion(v.NewRequestCaller(), v.Now(), w.ID, commands...)
	if err != nil {
		return nil, err
	}
	preview.Add(items...)
	return &previewDeletionOutput{Body: preview}, nil
}

// selectVolumesToPrune returns the detached volumes that the caller can delete, and the number of other users' volumes.
func selectVolumesToPrune(v *api.View, w *model.Workspace) (ids []string, skipped int) {
	detached := &listVolumesInput{Detached: true}
	for volume := range v.DetachedVolumes(w.ID, "") {
		// A volume that's waiting for its node to come back may hold files that no one has seen yet.
		if !isVolumeListed(v, detached, volume) || volume.Purging || volume.AwaitsNode {
			continue
		}
		if v.View.CheckOwner(v.Caller.StateCaller(), volume) != nil {
			skipped++
			continue
		}
		ids = append(ids, volume.ID)
	}
	return ids, skipped
}
