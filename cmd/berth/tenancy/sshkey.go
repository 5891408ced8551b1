package tenancy

import (
	"cmp"
	"strings"

	"github.com/spf13/cobra"

	"berth/api/client"
	"berth/cmd/berth/cli"
	"berth/cmd/berth/output"
	"berth/internal/words"
	"berth/model"
)

// SSHKeyCommand returns the "berth ssh-key" command group.
func SSHKeyCommand(a *cli.App) *cobra.Command {
	return a.Group("ssh-key", "Manage SSH keys for your instances", []string{"ssh-keys"}, sshKeyNames,
		sshKeyListCommand(a), sshKeyAddCommand(a), sshKeyRemoveCommand(a))
}

func sshKeyView(*cli.NameResolver) output.View[model.SSHKey] {
	return output.View[model.SSHKey]{
		ID: func(k *model.SSHKey) string { return k.ID },
		Columns: []output.Column[model.SSHKey]{
			{Title: "NAME", Cell: func(k *model.SSHKey) string { return k.Name }},
			{Title: "FINGERPRINT", Cell: (*model.SSHKey).Fingerprint},
			{Title: "EXPIRES", Cell: func(k *model.SSHKey) string {
				return cmp.Or(output.Relative(k.ExpiresAt), "never")
			}},
			{Title: "EXPIRES AT", Wide: true, Cell: func(k *model.SSHKey) string { return words.Time(k.ExpiresAt) }},
			{Title: "AGE", Cell: func(k *model.SSHKey) string { return output.Age(k.CreatedAt) }},
			{Title: "ALLOWED IPS", Wide: true, Cell: func(k *model.SSHKey) string {
				return cmp.Or(strings.Join(k.AllowedIPs, ","), "all")
			}},
			{Title: "ISSUED WITH", Wide: true, Cell: func(k *model.SSHKey) string {
				return strings.Join(k.IssuedWith, ",")
			}},
		},
	}
}

var sshKeyNames = cli.SSHKeys.All().Names(func(k *model.SSHKey) string { return k.Name })

func sshKeyListCommand(a *cli.App) *cobra.Command {
	return cli.ListCommand(a, cobra.Command{
		Short: "List your SSH keys in the workspace",
		Example: `  berth ssh-key ls
  berth ssh-key ls -w vision`,
	}, cli.SSHKeys.All(), sshKeyView)
}

func sshKeyAddCommand(a *cli.App) *cobra.Command {
	var name string
	c := &cobra.Command{
		Use:   "add FILE",
		Short: "Add an SSH public key",
		Long: `Add an SSH public key, so you can connect to your instances from machines without berth.
Use - to read the key from stdin.

The key works for all your instances in the workspace that have an SSH server, like the one in
the ssh-dev template, including running ones. berth ssh and berth ssh-config don't need a key.

The SSH key inherits the expiration and IP restrictions of your API key or token. It's deleted
if that API key is revoked. To renew it, log in again and re-add it.`,
		Example: `  berth ssh-key add ~/.ssh/id_ed25519.pub
  berth ssh-key add key.pub --name laptop`,
		RunE: a.WithWorkspace(func(c *cobra.Command, cl *client.Client, ref string, args []string) error {
			// A public key isn't secret, but ReadSecret knows how to read from either a file or stdin.
			text, err := a.ReadSecret("", args[0])
			if err != nil {
				return err
			}
			if strings.Contains(text, "PRIVATE KEY-----") {
				return cli.Usagef("%s is a private key", args[0]).Advise("Add the matching .pub file instead")
			}

			k, err := cl.SSHKeys(ref).Create(c.Context(), model.AddSSHKeyRequest{Name: name, PublicKey: text})
			if err != nil {
				return err
			}
			return a.PrintResult(k, k.Name, "SSH key %s added to workspace %s", k.Name, ref)
		}),
	}

	c.Flags().StringVar(&name, "name", "", "key name (default: the key's comment)")
	return c
}

func sshKeyRemoveCommand(a *cli.App) *cobra.Command {
	return cli.DeleteCommand(a, cobra.Command{
		Use:     "rm NAME...",
		Short:   "Delete SSH keys",
		Example: `  berth ssh-key rm laptop`,
	}, cli.SSHKeys, "SSH key %s deleted")
}
