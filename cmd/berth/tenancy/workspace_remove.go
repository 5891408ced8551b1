package tenancy

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"berth/api/client"
	"berth/cmd/berth/cli"
	"berth/cmd/berth/output"
	"berth/internal/words"
	"berth/model"
)

func workspaceArchiveCommand(a *cli.App) *cobra.Command {
	return a.WithYesFlag(&cobra.Command{
		Use:   "archive SLUG",
		Short: "Permanently archive a workspace and stop its runs",
		Long: `Archive a workspace. Active runs are stopped, queued runs are canceled, and nothing new can
start. This can't be undone, so you're asked to confirm. In scripts, add --yes.`,
		Example: `  berth workspace archive vision --yes`,
		RunE: a.WithClient(func(c *cobra.Command, cl *client.Client, args []string) error {
			if err := confirmArchiveOrDelete(c.Context(), a, cl, "Archive", args[0], affectedRunsText); err != nil {
				return err
			}

			w, err := cl.Workspaces.Do(c.Context(), args[0], "archive")
			if err != nil {
				return err
			}
			return a.PrintResult(w, w.Slug, "workspace %s archived", w.Slug)
		}),
	})
}

func workspaceRemoveCommand(a *cli.App) *cobra.Command {
	var loseVolumes, dryRun bool
	c := &cobra.Command{
		Use:   "rm SLUG",
		Short: "Delete a workspace and its instances",
		Long: `Delete a workspace, including its instances and projects. This can't be undone, so you're
asked to confirm. In scripts, add --yes.

If the workspace still has volumes, you must add --lose-volumes. Its members can't open or
restore their files afterward, and the volumes are deleted within 45 days, regardless of
their storage policy. To keep them, use berth workspace archive instead. Costs stay in the
ledger under the workspace ID.`,
		Example: `  berth workspace rm vision --yes`,
		RunE: a.WithClient(func(c *cobra.Command, cl *client.Client, args []string) error {
			if dryRun {
				request := model.DeletionRequest{Workspace: true, LoseVolumes: loseVolumes}
				return a.ShowDeletion(c.Context(), cl, args[0], request)
			}

			describeEffects := affectedRunsText
			if loseVolumes {
				describeEffects = lostRunsAndFilesText
			}
			if err := confirmArchiveOrDelete(c.Context(), a, cl, "Delete", args[0], describeEffects); err != nil {
				return err
			}

			err := cl.Workspaces.DeleteWith(c.Context(), args[0], map[string]any{"lose_volumes": loseVolumes})
			if err != nil {
				return err
			}
			return a.PrintDone(args[0], "workspace %s deleted", args[0])
		}),
	}

	c.Flags().BoolVar(&loseVolumes, "lose-volumes", false,
		"delete the workspace even if it has volumes (their data is lost)")
	cli.AddDeletionDryRunFlag(c, &dryRun)
	return a.WithYesFlag(c)
}

// confirmArchiveOrDelete shows the effects of archiving or deleting a workspace, and asks for confirmation. verb is
// "Archive" or "Delete". describeEffects takes the workspace's ID, and returns a phrase such as "stops 2 runs".
func confirmArchiveOrDelete(ctx context.Context, a *cli.App, cl *client.Client, verb, ref string,
	describeEffects func(ctx context.Context, cl *client.Client, id string) (string, error)) error {
	if a.Yes {
		return nil
	}

	w, err := cl.Workspaces.Get(ctx, ref)
	if err != nil {
		return err
	}

	effects, err := describeEffects(ctx, cl, w.ID)
	if err != nil {
		return err
	}

	if !a.IsInteractive() {
		return cli.Usagef("confirmation required to permanently %s workspace %s: this %s",
			strings.ToLower(verb), w.Slug, effects).
			Advise("Add --yes to confirm")
	}
	question := fmt.Sprintf("%s workspace %s permanently? This %s.", verb, w.Slug, effects)
	return a.Confirm("%s", question)
}

// lostRunsAndFilesText is like affectedRunsText, but also says whose files will be lost with the workspace.
func lostRunsAndFilesText(ctx context.Context, cl *client.Client, id string) (string, error) {
	runsText, err := affectedRunsText(ctx, cl, id)
	if err != nil {
		return "", err
	}

	volumes, err := cli.ListAll(ctx, cl.Volumes, client.ListOptions{Workspace: id})
	if err != nil {
		return "", err
	}

	// Don't count volumes that are empty or already being deleted.
	volumes = slices.DeleteFunc(volumes, func(v model.Volume) bool { return !v.MayHaveData() || v.Purging })
	if len(volumes) == 0 {
		return runsText, nil
	}

	owners := output.Map(volumes, func(v model.Volume) string { return v.Owner })
	slices.Sort(owners)
	owners = slices.Compact(owners)
	return fmt.Sprintf("%s. The files on %s (owned by %s) can't be restored afterward",
		runsText, words.Count(len(volumes), "volume"), strings.Join(owners, ", ")), nil
}

// affectedRunsText says how many runs would be stopped or canceled if a workspace were archived or deleted.
func affectedRunsText(ctx context.Context, cl *client.Client, id string) (string, error) {
	runs, err := cli.ListAll(ctx, cl.Runs, client.ListOptions{Workspace: id, Latest: true})
	if err != nil {
		return "", err
	}

	var stopped, canceled int
	for i := range runs {
		switch {
		case runs[i].Phase == model.PhasePending:
			canceled++
		case runs[i].Phase.IsActive():
			stopped++
		}
	}

	var parts []string
	if stopped > 0 {
		parts = append(parts, "stops "+words.Count(stopped, "run"))
	}
	if canceled > 0 {
		parts = append(parts, "cancels "+words.Count(canceled, "queued run"))
	}
	return cmp.Or(strings.Join(parts, " and "), "doesn't affect any runs"), nil
}
