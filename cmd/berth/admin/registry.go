package admin

import (
	"fmt"

	"github.com/spf13/cobra"

	"berth/api/client"
	"berth/cmd/berth/cli"
	"berth/cmd/berth/output"
	"berth/model"
)

func RegistryCommand(a *cli.App) *cobra.Command {
	return a.Group("registry", "Manage logins to image registries", []string{"registries"}, registryHosts,
		registryListCommand(a), registryLoginCommand(a), registryLogoutCommand(a))
}

func registryView(*cli.NameResolver) output.View[model.Registry] {
	return output.View[model.Registry]{
		Columns: []output.Column[model.Registry]{
			{Title: "HOST", Cell: func(r *model.Registry) string { return r.Host }},
			{Title: "USERNAME", Cell: func(r *model.Registry) string { return r.Username }},
			{Title: "AGE", Cell: func(r *model.Registry) string { return output.Age(r.UpdatedAt) }},
		},
	}
}

func registryListCommand(a *cli.App) *cobra.Command {
	return cli.ListCommand(a, cobra.Command{
		Short:   "List registries with a saved login",
		Example: `  berth admin registry ls`,
	}, cli.Registries.All(), registryView)
}

func registryLoginCommand(a *cli.App) *cobra.Command {
	var user string
	var fromStdin bool
	c := &cobra.Command{
		Use:   "login HOST -u USER --password-stdin",
		Short: "Save a registry login for all nodes",
		Long: `Saves a user name with a password or token for a registry, encrypted in the cluster's
state. All nodes use this login for their pulls. The login isn't tested.

The password is read from standard input or from the terminal, not from a flag,
because other users can see command lines.`,
		Example: `  berth admin registry login ghcr.io -u alice --password-stdin <token.txt
  berth admin registry login registry.lab:5000 -u alice`,
		ValidArgsFunction: cobra.NoFileCompletions,
		RunE: a.WithClient(func(c *cobra.Command, cl *client.Client, args []string) error {
			if user == "" {
				return cli.Usagef("%s needs -u USER", c.CommandPath())
			}
			password, err := readPassword(a, args[0], user, fromStdin)
			if err != nil {
				return err
			}
			r, err := cl.Registries.Put(c.Context(), args[0], model.SetRegistryLoginRequest{Username: user, Password: password})
			if err != nil {
				return err
			}
			return a.PrintResult(r, r.Host, "login to %s saved for user %s", r.Host, r.Username)
		}),
	}
	c.Flags().StringVarP(&user, "username", "u", "", "user name at the registry")
	c.Flags().BoolVar(&fromStdin, "password-stdin", false, "read the password or token from standard input")
	return c
}

// readPassword reads a registry's password from standard input or the terminal.
func readPassword(a *cli.App, host, user string, fromStdin bool) (string, error) {
	file := ""
	switch {
	case fromStdin:
		file = "-"
	case !a.IsInteractive():
		return "", cli.Usagef("a password is required: pass it on standard input with --password-stdin")
	}
	password, err := a.ReadSecret(fmt.Sprintf("Password of %s at %s: ", user, host), file)
	if err == nil && password == "" {
		err = cli.Usagef("the password is empty")
	}
	return password, err
}

func registryLogoutCommand(a *cli.App) *cobra.Command {
	return cli.DeleteCommand(a, cobra.Command{
		Use:     "logout HOST...",
		Aliases: []string{"rm"},
		Short:   "Delete registry logins",
		Example: `  berth admin registry logout ghcr.io`,
	}, cli.Registries, "login to %s deleted")
}

var registryHosts = cli.Registries.All().Names(func(r *model.Registry) string { return r.Host })
