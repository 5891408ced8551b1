package workload

import (
	"github.com/spf13/cobra"

	"berth/api/client"
	"berth/cmd/berth/cli"
)

// CacheCommand returns the "berth cache" command group.
func CacheCommand(a *cli.App) *cobra.Command {
	clearCommand := &cobra.Command{
		Use:     "clear",
		Aliases: []string{"clean", "purge"},
		Short:   "Clear your caches on all nodes",
		Long: `Clear all your caches in a workspace. New jobs start with an empty ~/.cache, and running jobs
aren't affected.`,
		Example: `  berth cache clear
  berth cache clear -w vision`,
		RunE: a.WithWorkspace(func(c *cobra.Command, cl *client.Client, workspace string, _ []string) error {
			// There's only one workspace. ForEach is used because it prints the success message.
			workspaces := []string{workspace}
			return a.ForEach(c.Context(), workspaces, "cleared your caches in workspace %s", func(ref string) error {
				return cl.ClearCaches(c.Context(), ref)
			})
		}),
	}
	return a.Group("cache", "Manage the files that your jobs keep in ~/.cache", nil, nil, clearCommand)
}
