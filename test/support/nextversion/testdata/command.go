package commands

import (
	"github.com/spf13/cobra"

	"berth/api/client"
	"berth/cmd/berth/cli"
)

func greetCommand(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use: "greet TEXT", Short: "Store a greeting",
		RunE: a.WithClient(func(c *cobra.Command, cl *client.Client, args []string) error { return cl.Greet(c.Context(), args[0]) }),
	}
}
