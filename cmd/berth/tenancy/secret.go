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

// SecretCommand returns the "berth secret" command group.
func SecretCommand(a *cli.App) *cobra.Command {
	return a.Group("secret", "Manage secrets for instances and jobs", []string{"secrets"}, cli.SecretNames,
		secretListCommand(a), secretSetCommand(a), secretRemoveCommand(a))
}

func secretView(*cli.NameResolver) output.View[model.NamedSecret] {
	return output.View[model.NamedSecret]{
		ID: func(s *model.NamedSecret) string { return s.Owner + " " + s.Name },
		Columns: []output.Column[model.NamedSecret]{
			{Title: "NAME", Cell: func(s *model.NamedSecret) string { return s.Name }},
			{Title: "AVAILABLE TO", Cell: usersText},
			{Title: "UPDATED", Cell: func(s *model.NamedSecret) string { return output.Ago(s.UpdatedAt) }},
		},
	}
}

// usersText says who can use a secret. A secret without an owner is shared with the whole workspace.
func usersText(s *model.NamedSecret) string { return cmp.Or(s.Owner, "all members") }

func secretListCommand(a *cli.App) *cobra.Command {
	return cli.ListCommand(a, cobra.Command{
		Short: "List your secrets and shared secrets (names only)",
		Example: `  berth secret ls
  berth secret ls -w vision`,
	}, cli.Secrets.All(), secretView)
}

const sharedFlagHelp = "use the workspace-wide secret (admins and owners only)"

func secretSetCommand(a *cli.App) *cobra.Command {
	var file string
	var shared bool
	c := &cobra.Command{
		Use:     "set NAME",
		Aliases: []string{"create"},
		Short:   "Create or replace a secret",
		Long: `Store an encrypted secret. Instances and jobs created with --secret NAME get it as an
environment variable. Enter the value at the prompt, pipe it to stdin or use --from-file.

You can't read a secret back. Running instances get the new value on their next start.

The value can't be an argument, because other users can see command lines. Trailing newlines
are removed.

Secrets are private by default. Add --shared to make one available to all workspace members.`,
		Example: `  berth secret set HF_TOKEN
  berth secret set WANDB_API_KEY <key.txt
  berth secret set S3_KEY --from-file s3.key --shared
  berth up nb -t jupyter-notebook --secret HF_TOKEN`,
		RunE: a.WithWorkspace(func(c *cobra.Command, cl *client.Client, ref string, args []string) error {
			if name, _, hasValue := strings.Cut(args[0], "="); hasValue {
				return cli.Usagef("don't pass secret values on the command line, where other users can see them").
					Advise("If that was a real secret, rotate it. To be prompted for the value: `%s %s`",
						c.CommandPath(), name)
			}

			value, err := a.ReadSecret("Value for "+args[0]+": ", file)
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

	c.Flags().StringVar(&file, "from-file", "", "read the value from this file (- for stdin)")
	c.Flags().BoolVar(&shared, "shared", false, sharedFlagHelp)
	return c
}

func secretRemoveCommand(a *cli.App) *cobra.Command {
	var shared bool
	c := &cobra.Command{
		Use:   "rm NAME...",
		Short: "Delete secrets",
		Long: `Delete secrets. Running instances keep the value until they stop. An instance that uses a
deleted secret can't start until you recreate it.`,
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
