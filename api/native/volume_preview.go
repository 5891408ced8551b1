package native

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"berth/api"
	"berth/internal/words"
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
		api.WithTarget(previewDeletion), api.ChangesNothing)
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
		preview.Dependents = append(preview.Dependents, describeDependents(v, inst)...)
	}

	prunable := selectJobsToPrune(v, w, req.PruneJobs, preview)
	for jobs := range slices.Chunk(prunable, model.MaxPrunedJobs) {
		commands = append(commands, &state.PruneJobs{Workspace: w.ID, Jobs: jobs, SparesInputs: true})
	}

	for _, ref := range req.Volumes {
		volume, err := findVolume(v, ref, w.ID, true /* prefersDetached */)
		if err != nil {
			return nil, err
		}
		commands = append(commands, &state.RemoveVolume{ID: volume.ID})
	}

	if req.PruneVolumes {
		selectVolumesToPrune(v, w, preview)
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

// describeDependents lists the dependents that need the results of a job, or of the array that a task belongs to.
func describeDependents(v *api.View, inst *model.Instance) []model.DeletionNote {
	job := v.Instance(cmp.Or(inst.Array, inst.ID))
	if job == nil {
		return nil
	}

	effect := "and can't start without them"
	if inst.Array != "" {
		effect = "and won't get those of " + inst.Name
	}

	var notes []model.DeletionNote
	for _, dependent := range v.DependentsInNeedOf(job) {
		text := fmt.Sprintf("%s needs the results of %s, %s", dependent.Name, job.Name, effect)
		notes = append(notes, model.DeletionNote{ID: dependent.ID, Name: dependent.Name, Message: text})
	}
	return notes
}

// selectJobsToPrune returns ids without the jobs that pruning must leave alone, and adds those to preview.Skipped.
func selectJobsToPrune(v *api.View, w *model.Workspace, ids []string, preview *model.DeletionPreview) []string {
	var selected []string
	for _, id := range ids {
		job := v.Instance(id)
		if job == nil || job.Workspace != w.ID || v.View.CheckOwner(v.Caller.StateCaller(), job) != nil {
			selected = append(selected, id) // the command ignores or refuses it
			continue
		}

		var why string
		waiting := v.DependentsInNeedOf(job)
		switch {
		case job.IsKeptAt(v.Now()):
			why = "marked to be kept"
		case len(waiting) > 0:
			why = waiting[0].Name + " needs its results"
		default:
			selected = append(selected, id)
			continue
		}
		preview.Skipped = append(preview.Skipped, model.DeletionNote{ID: id, Name: job.Name, Message: why})
	}
	return selected
}

// selectVolumesToPrune sorts a workspace's detached volumes into the preview's pruned and skipped ones.
func selectVolumesToPrune(v *api.View, w *model.Workspace, preview *model.DeletionPreview) {
	detached := &listVolumesInput{Detached: true}
	for volume := range v.DetachedVolumes(w.ID, "") {
		if !isVolumeListed(v, detached, volume) || volume.Purging {
			continue
		}
		if v.View.CheckOwner(v.Caller.StateCaller(), volume) != nil {
			preview.SkippedVolumes++
			continue
		}

		if why := whyVolumeIsWanted(v, volume); why != "" {
			preview.Skipped = append(preview.Skipped, model.DeletionNote{ID: volume.ID, Name: volume.Name, Message: why})
			continue
		}
		preview.PrunedVolumes = append(preview.PrunedVolumes, volume.ID)
	}
}

// whyVolumeIsWanted returns why a detached volume may only be deleted by name, or "" if it can be pruned.
func whyVolumeIsWanted(v *api.View, volume *model.Volume) string {
	// A job's results are on all the volumes that it has used, whatever their storage policy.
	job := v.Instance(volume.Instance)
	jobExists := job != nil && job.Kind == model.KindJob && job.Desired != model.DesiredDeleted

	switch {
	case jobExists && volume.ShowsBackup == "" && volume.MayHaveData():
		return "holds results of job " + job.Name
	case volume.AwaitsNode: // it may hold files that no one has seen yet
		return "waiting for its node to come back"
	case volume.Policy == "retain":
		return "kept until someone deletes it"
	case volume.KeptUntil.After(v.Now()):
		return "kept until " + words.Time(volume.KeptUntil)
	}
	return ""
}
