package tenancy

import (
	"github.com/spf13/cobra"

	"berth/api/client"
	"berth/cmd/berth/cli"
)

func workspaceBlockCommand(a *cli.App) *cobra.Command {
	return blockUserCommand(a, cobra.Command{
		Use:   "block USER",
		Short: "Block a user from starting runs in a workspace",
		Long: `Block a user from starting instances and jobs in a workspace. Their active runs continue
until you stop them.`,
		Example: `  berth workspace block mallory -w vision`,
	}, "block", "%s blocked in workspace %s (active runs continue)")
}

func workspaceUnblockCommand(a *cli.App) *cobra.Command {
	return blockUserCommand(a, cobra.Command{
		Use:     "unblock USER",
		Short:   "Unblock a user",
		Example: `  berth workspace unblock mallory -w vision`,
	}, "unblock", "%s unblocked in workspace %s")
}

// blockUserCommand completes c as a command that applies action ("block" or "unblock") to a user. successFormat is the
// format of the message to print afterward, with one %s for the user and one for the workspace.
func blockUserCommand(a *cli.App, c cobra.Command, action, successFormat string) *cobra.Command {
	c.ValidArgsFunction = cobra.NoFileCompletions
	c.RunE = a.WithWorkspace(func(c *cobra.Command, cl *client.Client, ref string, args []string) error {
		m, err := cl.Members(ref).Do(c.Context(), args[0], action)
		if err != nil {
			return err
		}
		return a.PrintResult(m, m.User, successFormat, m.User, ref)
	})
	return &c
}
