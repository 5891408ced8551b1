package tenancy

import (
	"github.com/spf13/cobra"

	"berth/api/client"
	"berth/cmd/berth/cli"
)

func workspaceBlockCommand(a *cli.App) *cobra.Command {
	return blockUserCommand(a, cobra.Command{
		Use:   "block USER",
		Short: "Prevent a user from starting anything in a workspace",
		Long: `Prevents a user from starting anything in a workspace. Current runs continue: stop
them, or turn on the kill switch.`,
		Example: `  berth workspace block mallory -w vision`,
	}, "block", "%s is blocked from starting anything in workspace %s; current runs continue")
}

func workspaceUnblockCommand(a *cli.App) *cobra.Command {
	return blockUserCommand(a, cobra.Command{
		Use:     "unblock USER",
		Short:   "Allow a blocked user to start instances again",
		Example: `  berth workspace unblock mallory -w vision`,
	}, "unblock", "%s may start instances in workspace %s again")
}

func blockUserCommand(a *cli.App, c cobra.Command, action, done string) *cobra.Command {
	c.ValidArgsFunction = cobra.NoFileCompletions
	c.RunE = a.WithWorkspace(func(c *cobra.Command, cl *client.Client, ref string, args []string) error {
		m, err := cl.Members(ref).Do(c.Context(), args[0], action)
		if err != nil {
			return err
		}
		return a.PrintResult(m, m.User, done, m.User, ref)
	})
	return &c
}
