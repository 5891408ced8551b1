package cli

import (
	"context"

	"github.com/spf13/cobra"

	"berth/api/client"
	"berth/cmd/berth/output"
	"berth/internal/words"
	"berth/model"
)

// AddDeletionDryRunFlag adds --dry-run to a command that deletes files.
func AddDeletionDryRunFlag(c *cobra.Command, dryRun *bool) {
	c.Flags().BoolVar(dryRun, "dry-run", false, "show what would be deleted, with sizes, and change nothing")
}

// ShowDeletion prints what a change to a workspace would delete.
func (a *App) ShowDeletion(ctx context.Context, cl *client.Client, workspace string, r model.DeletionRequest) error {
	preview, err := cl.PreviewDeletion(ctx, workspace, r)
	if err != nil {
		return err
	}
	return a.PrintDeletion(preview)
}

// PrintDeletion prints the result of --dry-run: a table of what would be deleted, and the totals.
func (a *App) PrintDeletion(preview *model.DeletionPreview) error {
	if a.IsMachineReadable() {
		if preview.Items == nil {
			preview.Items = []model.Deletion{} // an empty list is [] in JSON, not null
		}
		return a.WriteDocument(preview)
	}

	a.PrintSkipped(preview)
	for _, dependent := range preview.Dependents {
		a.PrintNote("%s", dependent.Message)
	}
	if len(preview.Items) == 0 {
		a.PrintNote("Nothing would be deleted")
		return nil
	}

	if err := output.PrintList(a.Printer, deletionView, preview.Items); err != nil {
		return err
	}
	a.PrintNote("Would free %s", FreedSpaceText(preview))
	return nil
}

// PrintSkipped says what pruning leaves alone, and why.
func (a *App) PrintSkipped(preview *model.DeletionPreview) {
	for _, skipped := range preview.Skipped {
		a.PrintNote("Skipping %s: %s", skipped.Name, skipped.Message)
	}
}

// FreedSpaceText describes the totals of a preview, as in "3 GiB now, and 20 GiB later".
func FreedSpaceText(preview *model.DeletionPreview) string {
	if preview.LaterMiB == 0 {
		return words.Size(preview.NowMiB)
	}
	return words.Size(preview.NowMiB) + " now, and " + words.Size(preview.LaterMiB) + " later"
}

var deletionView = output.View[model.Deletion]{
	Columns: []output.Column[model.Deletion]{
		{Title: "NAME", Cell: func(d *model.Deletion) string { return d.Name }},
		{Title: "OWNER", Cell: func(d *model.Deletion) string { return d.Owner }},
		{Title: "ON DISK", Cell: func(d *model.Deletion) string { return words.Size(d.SizeMiB) }},
		{Title: "FILES DELETED", Cell: func(d *model.Deletion) string {
			switch {
			case d.IsKept:
				return "never"
			case d.DeleteAt.IsZero():
				return "now"
			}
			return words.Time(d.DeleteAt)
		}},
		{Title: "ID", Wide: true, Cell: func(d *model.Deletion) string { return d.ID }},
	},
}
