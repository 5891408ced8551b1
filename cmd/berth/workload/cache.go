package workload

import (
	"context"

	"github.com/spf13/cobra"

	"berth/api/client"
	"berth/cmd/berth/cli"
	"berth/model"
)

// CacheCommand returns the "berth cache" command group.
func CacheCommand(a *cli.App) *cobra.Command {
	var dryRun bool
	clearCommand := &cobra.Command{
		Use:     "clear",
		Aliases: []string{"clean", "purge"},
		Short:   "Clear your caches on all nodes",
		Long: `Clear all your caches in a workspace. New jobs start with an empty ~/.cache, and running jobs
aren't affected.`,
		Example: `  berth cache clear
  berth cache clear -w vision`,
		RunE: a.WithWorkspace(func(c *cobra.Command, cl *client.Client, workspace string, _ []string) error {
			if dryRun {
				return showCaches(c.Context(), a, cl, workspace)
			}

			// There's only one workspace. ForEach is used because it prints the success message.
			workspaces := []string{workspace}
			return a.ForEach(c.Context(), workspaces, "cleared your caches in workspace %s", func(ref string) error {
				return cl.ClearCaches(c.Context(), ref)
			})
		}),
	}
	cli.AddDeletionDryRunFlag(clearCommand, &dryRun)
	return a.Group("cache", "Manage the files that your jobs keep in ~/.cache", nil, nil, clearCommand)
}

// showCaches prints the size of the caller's caches in a workspace on each node.
func showCaches(ctx context.Context, a *cli.App, cl *client.Client, workspace string) error {
	me, err := cl.Identity(ctx)
	if err != nil {
		return err
	}
	w, err := cl.Workspaces.Get(ctx, workspace)
	if err != nil {
		return err
	}
	disks, err := cli.ListAll(ctx, cl.Disks(), client.ListOptions{})
	if err != nil {
		return err
	}

	var preview model.DeletionPreview
	for _, disk := range disks {
		for _, row := range disk.Rows {
			if row.Kind == model.DiskCaches && row.User == me.User && row.Workspace == w.ID {
				const mebibyte = 1 << 20
				sizeMiB := (row.Bytes + mebibyte - 1) / mebibyte
				preview.Add(model.Deletion{ID: disk.Node, Name: "caches on " + disk.NodeName, Owner: me.User, SizeMiB: sizeMiB})
			}
		}
	}

	if err := a.PrintDeletion(&preview); err != nil {
		return err
	}
	return diskProblems(disks)
}
