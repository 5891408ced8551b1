package workload

import (
	"context"
	"errors"
	"slices"

	"github.com/spf13/cobra"

	"berth/api/client"
	"berth/cmd/berth/cli"
	"berth/cmd/berth/output"
	"berth/internal/message"
	"berth/model"
)

func instanceRemoveCommand(a *cli.App) *cobra.Command {
	prepare := func(ctx context.Context, cl *client.Client, refs []string) error {
		return confirmLostInputs(ctx, a, cl, refs)
	}
	c := instanceActionCommand(a, cobra.Command{
		Use:   "rm NAME...",
		Short: "Delete instances or jobs",
		Long: `Delete instances or jobs. Each volume is kept or deleted according to its storage policy.
If it's kept, you're told for how long and how to reuse it. An array's files are always
deleted immediately.

You can also delete one task of a sweep or array, such as tune_3. It loses its files and
logs, and leaves the ranking and the results. Its outcome still counts for dependent jobs.

In a terminal, you're asked before a running instance, an array or a task is deleted. In
scripts, deleting an array or a task requires --yes. The same goes for a job whose results
an unfinished job needs (see --after).

Backups of deleted volumes are kept for up to 7 days (see berth volume backups).`,
		Example: `  berth rm demo
  berth rm demo --yes --wait
  berth rm tune_3 tune_7 --dry-run`,
	}, instanceAction{prepare: prepare, apply: deleteInstance(a), targetPhase: "deleted", confirmVerb: "Delete"})

	var dryRun bool
	cli.AddDeletionDryRunFlag(c, &dryRun)
	remove := c.RunE
	preview := a.WithClient(func(c *cobra.Command, cl *client.Client, args []string) error {
		return previewEach(c.Context(), a, args, func(ref string) (*model.DeletionPreview, error) {
			return previewInstanceRemoval(c.Context(), cl, ref)
		})
	})
	c.RunE = func(c *cobra.Command, args []string) error {
		if dryRun {
			return preview(c, args)
		}
		return remove(c, args)
	}
	return c
}

// previewFunc returns what deleting one object would delete.
type previewFunc func(ref string) (*model.DeletionPreview, error)

// previewEach prints what deleting several objects would delete. Like the deletion, it goes on after an error.
func previewEach(ctx context.Context, a *cli.App, refs []string, previewOne previewFunc) error {
	all, err := combinePreviews(ctx, refs, previewOne)
	return errors.Join(a.PrintDeletion(all), err)
}

// combinePreviews returns what deleting several objects would delete. If some of them fail, it returns the preview of
// the others along with the error.
func combinePreviews(ctx context.Context, refs []string, previewOne previewFunc) (*model.DeletionPreview, error) {
	var all model.DeletionPreview
	err := cli.ForEach(ctx, refs, func(ref string) error {
		preview, err := previewOne(ref)
		if err != nil {
			return err
		}

		for _, dependent := range preview.Dependents {
			if !slices.Contains(all.Dependents, dependent) {
				all.Dependents = append(all.Dependents, dependent)
			}
		}
		for _, item := range preview.Items {
			if !slices.Contains(all.Items, item) { // two names can mean the same object
				all.Add(item)
			}
		}
		return nil
	})

	// A dependent that's deleted too needs nothing.
	all.Dependents = slices.DeleteFunc(all.Dependents, func(dependent model.DeletionNote) bool {
		return slices.ContainsFunc(all.Items, func(item model.Deletion) bool { return item.ID == dependent.ID })
	})
	return &all, err
}

// confirmLostInputs asks before deleting jobs whose results unfinished jobs need. With --yes, it only names those.
func confirmLostInputs(ctx context.Context, a *cli.App, cl *client.Client, refs []string) error {
	all, err := combinePreviews(ctx, refs, func(ref string) (*model.DeletionPreview, error) {
		preview, err := previewInstanceRemoval(ctx, cl, ref)
		outages := []model.Code{model.CodeUnavailable, model.CodeTooManyRequests, model.CodeInternal}
		if err != nil && !slices.Contains(outages, model.CodeOf(err)) {
			return &model.DeletionPreview{}, nil // the deletion will report the refusal, and go on to the other names
		}
		return preview, err
	})
	if err != nil {
		return err
	}

	effects := output.Map(all.Dependents, func(dependent model.DeletionNote) string { return dependent.Message })
	if len(effects) > 0 && !a.Yes {
		return a.ConfirmEffects(effects, "Delete anyway?")
	}
	for _, effect := range effects {
		a.PrintNote("%s", effect)
	}
	return nil
}

// previewInstanceRemoval returns what berth rm would delete for an instance, job or task.
func previewInstanceRemoval(ctx context.Context, cl *client.Client, ref string) (*model.DeletionPreview, error) {
	inst, err := cl.Instances.Get(ctx, ref)
	if err != nil {
		return nil, err
	}
	preview, err := cl.PreviewDeletion(ctx, inst.Workspace, model.DeletionRequest{Instances: []string{inst.ID}})
	if err != nil {
		return nil, err
	}

	if len(preview.Items) == 0 && inst.Status != model.StatusDeleted { // a task without a volume
		preview.Add(model.Deletion{ID: inst.ID, Name: inst.Name, Owner: inst.Owner})
	}
	return preview, nil
}

// deleteInstance returns an action that deletes an instance and prints how to get its files back.
func deleteInstance(a *cli.App) actionFunc {
	return func(cl *client.Client, ctx context.Context, ref string) (*model.Instance, error) {
		before, err := cl.Instances.Get(ctx, ref)
		if err != nil {
			return nil, err
		}

		// Deleting an array always deletes its tasks' results, so it needs confirmation. On a terminal, confirmAction
		// has already asked. In a script, ConfirmEffects can't ask, and returns an error that says to add --yes.
		if before.JobArray != nil && !a.Yes && !a.IsInteractive() {
			return nil, a.ConfirmEffects([]string{"this deletes the results of all tasks in " + before.Name}, "Delete?")
		}
		if before.IsTask() && !a.Yes && !a.IsInteractive() {
			return nil, a.ConfirmEffects([]string{"this deletes the results of " + before.Name}, "Delete?")
		}

		inst, err := cl.DeleteInstance(ctx, ref)
		if err != nil {
			return inst, err
		}

		if inst.JobArray != nil {
			a.PrintNote("Also deleting the results of all tasks in %s", inst.Name)
		}

		if before.IsGang() {
			noteKeptGangVolumes(ctx, a, cl, before)
		} else if before.Volume != "" {
			for _, line := range keptFilesText(ctx, cl, before.Volume) {
				a.PrintNote("%s", line)
			}
		}
		return inst, nil
	}
}

// keptFilesText returns lines that say how long a deleted instance's volume is kept and how to reuse it. It returns
// nil if the volume is deleted too, or was never created.
func keptFilesText(ctx context.Context, cl *client.Client, id string) []string {
	volumes, err := listDetached(ctx, cl)
	if err != nil {
		return nil // the deletion succeeded, and these lines are only informational
	}

	at := slices.IndexFunc(volumes, func(v model.Volume) bool { return v.ID == id })
	if at < 0 || !volumes[at].MayHaveData() {
		return nil
	}

	volume := &volumes[at]
	return message.New("Keeping volume %s %s", volume.Name, volumeRetentionText(volume)).
		Advise("To reuse it, create an instance with --volume %s", volumeNames(volumes)[at]).Lines()
}

// noteKeptGangVolumes says how long a deleted gang's volumes are kept, if any of them has data.
func noteKeptGangVolumes(ctx context.Context, a *cli.App, cl *client.Client, gang *model.Instance) {
	volumes, _ := listDetached(ctx, cl) // the deletion succeeded, and this note is only informational
	at := slices.IndexFunc(volumes, func(v model.Volume) bool {
		inGang := slices.ContainsFunc(gang.GangRanks, func(rank model.RankSummary) bool {
			return rank.ID == v.Instance
		})
		return inGang && v.MayHaveData()
	})
	if at >= 0 {
		a.PrintNote("Keeping the volumes of %s %s", gang.Name, volumeRetentionText(&volumes[at]))
		a.PrintNote("To list them: berth volume ls")
	}
}
