package tenancy

import (
	"cmp"
	"strings"

	"github.com/spf13/cobra"

	"berth/api/client"
	"berth/cmd/berth/cli"
	"berth/cmd/berth/output"
	"berth/model"
)

func SecretCommand(a *cli.App) *cobra.Command {
	return a.Group("secret", "Manage secrets that instances get as environment variables", []string{"secrets"}, cli.SecretNames,
		secretListCommand(a), secretSetCommand(a), secretRemoveCommand(a))
}

func secretView(*cli.NameResolver) output.View[model.NamedSecret] {
	return output.View[model.NamedSecret]{
		ID: func(s *model.NamedSecret) string { return s.Owner + " " + s.Name },
		Columns: []output.Column[model.NamedSecret]{
			{Title: "NAME", Cell: func(s *model.NamedSecret) string { return s.Name }},
			{Title: "FOR", Cell: usersText},
			{Title: "CHANGED", Cell: func(s *model.NamedSecret) string { return output.Age(s.UpdatedAt) }},
		},
	}
}

// usersText says whose instances may use a secret.
func usersText(s *model.NamedSecret) string { return cmp.Or(s.Owner, "all members") }

func secretListCommand(a *cli.App) *cobra.Command {
	return cli.ListCommand(a, cobra.Command{
		Short: "List your secrets and those of the workspace, without their values",
		Example: `  berth secret ls
  berth secret ls -w vision`,
	}, cli.Secrets.All(), secretView)
}

const sharedFlagHelp = "the secret of the workspace, for all members; only admins and owners may change it"

func secretSetCommand(a *cli.App) *cobra.Command {
	var file string
	var shared bool
	c := &cobra.Command{
		Use:     "set NAME",
		Aliases: []string{"create"},
		Short:   "Create or replace a secret",
		Long: `Stores a secret, encrypted, in the workspace. Nobody can read the value again, but
instances that are created with --secret NAME get it as an environment variable.
Running instances get a new value at their next start.

The value is typed on the terminal, or read from standard input or --from-file, not
from an argument, because other users can see command lines. Line breaks at the end
aren't part of the value.

By default only your own instances can get the secret. With --shared, the instances of
all members can.`,
		Example: `  berth secret set HF_TOKEN
  berth secret set WANDB_API_KEY <key.txt
  berth secret set S3_KEY --from-file s3.key --shared
  berth up nb -t jupyter-notebook --secret HF_TOKEN`,
		RunE: a.WithWorkspace(func(c *cobra.Command, cl *client.Client, ref string, args []string) error {
			if name, _, hasValue := strings.Cut(args[0], "="); hasValue {
				return cli.Usagef("other users can see a value on the command line: "+
					"run %s %s, which asks for the value, and replace this one if it was real", c.CommandPath(), name)
			}
			value, err := a.ReadSecret("Value of "+args[0]+": ", file)
			if err != nil {
				return err
			}
			s, err := cl.Secrets(ref).Put(c.Context(), args[0], model.SetSecretRequest{Value: value, Shared: shared})
			if err != nil {
				return err
			}
			return a.PrintResult(s, s.Name, "secret %s saved for %s in workspace %s", s.Name, usersText(s), ref)
		}),
	}
	c.Flags().StringVar(&file, "from-file", "", "read the value from this file (-: standard input)")
	c.Flags().BoolVar(&shared, "shared", false, sharedFlagHelp)
	return c
}

func secretRemoveCommand(a *cli.App) *cobra.Command {
	var shared bool
	c := &cobra.Command{
		Use:   "rm NAME...",
		Short: "Delete secrets",
		Long: `Deletes secrets. Running instances keep the value until they end. An instance that needs
a deleted secret can't start again until there is a secret with this name.`,
		Example: `  berth secret rm HF_TOKEN
  berth secret rm S3_KEY --shared`,
		RunE: a.WithWorkspace(func(c *cobra.Command, cl *client.Client, ref string, args []string) error {
			return a.ForEach(c.Context(), args, "secret %s deleted", func(name string) error {
				return cl.RemoveSecret(c.Context(), ref, name, shared)
			})
		}),
	}
	c.Flags().BoolVar(&shared, "shared", false, sharedFlagHelp)
	return c
}
