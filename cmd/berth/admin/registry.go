package admin

import (
	"fmt"

	"github.com/spf13/cobra"

	"berth/api/client"
	"berth/cmd/berth/cli"
	"berth/cmd/berth/output"
	"berth/model"
)

// RegistryCommand returns the "berth admin registry" command group.
func RegistryCommand(a *cli.App) *cobra.Command {
	return a.Group("registry", "Manage registry credentials", []string{"registries"}, registryHosts,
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
		Short:   "List registries with saved credentials",
		Example: `  berth admin registry ls`,
	}, cli.Registries.All(), registryView)
}

func registryLoginCommand(a *cli.App) *cobra.Command {
	var user string
	var fromStdin bool
	c := &cobra.Command{
		Use:   "login HOST -u USER --password-stdin",
		Short: "Save registry credentials for all nodes",
		Long: `Save a username and a password or token that all nodes use to pull images. The credentials
are stored encrypted and aren't validated.

Enter the password at the prompt or pass it on stdin. There's no password flag, because other
users can see command lines.`,
		Example: `  berth admin registry login ghcr.io -u alice --password-stdin <token.txt
  berth admin registry login registry.lab:5000 -u alice`,
		ValidArgsFunction: cobra.NoFileCompletions,
		RunE: a.WithClient(func(c *cobra.Command, cl *client.Client, args []string) error {
			if user == "" {
				return cli.Usagef("--username is required")
			}
			password, err := readPassword(a, args[0], user, fromStdin)
			if err != nil {
				return err
			}

			request := model.SetRegistryLoginRequest{Username: user, Password: password}
			r, err := cl.Registries.Put(c.Context(), args[0], request)
			if err != nil {
				return err
			}
			return a.PrintResult(r, r.Host, "credentials for %s saved (user %s)", r.Host, r.Username)
		}),
	}

	c.Flags().StringVarP(&user, "username", "u", "", "registry username")
	c.Flags().BoolVar(&fromStdin, "password-stdin", false, "read the password or token from stdin")
	return c
}

// readPassword reads a registry's password from standard input or the terminal.
func readPassword(a *cli.App, host, user string, fromStdin bool) (string, error) {
	file := "" // ReadSecret prompts on the terminal for "", and reads standard input for "-"
	switch {
	case fromStdin:
		file = "-"
	case !a.IsInteractive():
		return "", cli.Usagef("password is required").Advise("Pass it on stdin with --password-stdin")
	}

	password, err := a.ReadSecret(fmt.Sprintf("Password for %s at %s: ", user, host), file)
	if err != nil {
		return "", err
	}
	if password == "" {
		return "", cli.Usagef("password can't be empty")
	}
	return password, nil
}

func registryLogoutCommand(a *cli.App) *cobra.Command {
	return cli.DeleteCommand(a, cobra.Command{
		Use:     "logout HOST...",
		Aliases: []string{"rm"},
		Short:   "Remove registry credentials",
		Example: `  berth admin registry logout ghcr.io`,
	}, cli.Registries, "credentials for %s removed")
}

// registryHosts lists the registries with saved credentials for shell completion.
var registryHosts = cli.Registries.All().Names(func(r *model.Registry) string { return r.Host })
