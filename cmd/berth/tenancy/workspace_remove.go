package tenancy

import (
	"cmp"
	"context"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"berth/api/client"
	"berth/cmd/berth/cli"
	"berth/internal/words"
	"berth/model"
)

func workspaceArchiveCommand(a *cli.App) *cobra.Command {
	return a.WithYesFlag(&cobra.Command{
		Use:   "archive SLUG",
		Short: "Archive a workspace for good and stop its runs",
		Long: `Archives a workspace: pending runs are cancelled, current runs are stopped, and
nothing can start again. This can't be undone, so the command shows the affected runs
and asks for confirmation; without a terminal it needs --yes.`,
		Example: `  berth workspace archive vision --yes`,
		RunE: a.WithClient(func(c *cobra.Command, cl *client.Client, args []string) error {
			if err := confirmWorkspaceEnd(c.Context(), a, cl, "Archive", args[0]); err != nil {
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
	return a.WithYesFlag(&cobra.Command{
		Use:   "rm SLUG",
		Short: "Delete a workspace with its instances",
		Long: `Deletes a workspace with its instances and projects. Volumes stay as long as their
storage policy says. The costs of the workspace stay in the ledger, under its id. This can't be
undone, so the command shows the affected runs and asks for confirmation; without a
terminal it needs --yes.`,
		Example: `  berth workspace rm vision --yes`,
		RunE: a.WithClient(func(c *cobra.Command, cl *client.Client, args []string) error {
			if err := confirmWorkspaceEnd(c.Context(), a, cl, "Delete", args[0]); err != nil {
				return err
			}
			if err := cl.Workspaces.Delete(c.Context(), args[0]); err != nil {
				return err
			}
			a.PrintLine("workspace %s deleted", args[0])
			return nil
		}),
	})
}

// confirmWorkspaceEnd shows how many runs the archiving or deletion of a workspace stops, and asks for confirmation.
func confirmWorkspaceEnd(ctx context.Context, a *cli.App, cl *client.Client, verb, ref string) error {
	if a.Yes {
		return nil
	}
	w, err := cl.Workspaces.Get(ctx, ref)
	if err != nil {
		return err
	}
	stops, err := affectedRunsText(ctx, cl, w.ID)
	if err != nil {
		return err
	}
	what := fmt.Sprintf("%s workspace %s for good? That %s.", verb, w.Slug, stops)
	if !a.IsInteractive() {
		return cli.Usagef("%s Nothing was changed, because this needs a confirmation: add --yes", what)
	}
	return a.Confirm("%s", what)
}

// affectedRunsText returns how many runs the end of a workspace stops and cancels.
func affectedRunsText(ctx context.Context, cl *client.Client, id string) (string, error) {
	runs, err := cli.ListAll(ctx, cl.Runs, client.ListOptions{Workspace: id, Latest: true})
	if err != nil {
		return "", err
	}
	var stopped, cancelled int
	for i := range runs {
		switch {
		case runs[i].Phase == model.PhasePending:
			cancelled++
		case runs[i].Phase.IsActive():
			stopped++
		}
	}
	var parts []string
	if stopped > 0 {
		parts = append(parts, "stops "+words.Count(stopped, "run"))
	}
	if cancelled > 0 {
		parts = append(parts, fmt.Sprintf("cancels %s in the queue", words.Count(cancelled, "run")))
	}
	return cmp.Or(strings.Join(parts, " and "), "stops nothing"), nil
}
