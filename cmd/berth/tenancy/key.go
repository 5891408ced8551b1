package tenancy

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"berth/api/client"
	"berth/cmd/berth/cli"
	"berth/cmd/berth/output"
	"berth/cmd/berth/quantity"
	"berth/internal/prompt"
	"berth/internal/words"
	"berth/model"
)

// KeyCommand returns the "berth key" command group.
func KeyCommand(a *cli.App) *cobra.Command {
	return a.Group("key", "Manage API keys", []string{"keys"},
		keyIDs, keyCreateCommand(a), keyListCommand(a), keyRotateCommand(a), keyRevokeCommand(a))
}

func keyView(n *cli.NameResolver) output.View[model.Key] {
	return output.View[model.Key]{
		Columns: []output.Column[model.Key]{
			{Title: "ID", Cell: func(k *model.Key) string { return k.ID }},
			{Title: "KIND", Cell: func(k *model.Key) string { return string(k.Kind) }},
			{Title: "USER", IsVerbatim: true, Cell: func(k *model.Key) string { return k.User }},
			{Title: "WORKSPACE", Cell: func(k *model.Key) string { return n.Workspace(k.Workspace) }},
			{Title: "STATUS", Cell: func(k *model.Key) string { return k.Status(time.Now()) }},
			{Title: "EXPIRES", Cell: func(k *model.Key) string {
				return cmp.Or(output.Relative(k.ExpiresAt), "never")
			}},
			{Title: "EXPIRES AT", Wide: true, Cell: func(k *model.Key) string { return words.Time(k.ExpiresAt) }},
			{Title: "LAST USED", Cell: func(k *model.Key) string { return cmp.Or(output.Ago(k.LastUsedAt), "never") }},
			{Title: "NAME", IsVerbatim: true, Cell: func(k *model.Key) string { return k.Name }},
			{Title: "RESTRICTIONS", Wide: true, Cell: keyRestrictions},
			{Title: "CREATED BY", Wide: true, Cell: func(k *model.Key) string { return k.CreatedBy }},
			{Title: "ISSUED WITH", Wide: true, Cell: func(k *model.Key) string {
				return strings.Join(k.IssuedWith, ",")
			}},
			{Title: "AGE", Wide: true, Cell: func(k *model.Key) string { return output.Age(k.CreatedAt) }},
		},
	}
}

// keyRestrictions lists a key's restrictions: the IP addresses that may use it, and any limit on its permissions.
func keyRestrictions(k *model.Key) string {
	restrictions := slices.Clone(k.AllowedIPs)
	switch {
	case k.ServicesOnly:
		restrictions = append(restrictions, "services-only")
	case k.ReadContents:
		restrictions = append(restrictions, "read-contents")
	case k.ReadOnly:
		restrictions = append(restrictions, "read-only")
	}
	return strings.Join(restrictions, ",")
}

// keyIDs lists the IDs of valid keys, for shell completion.
var keyIDs = cli.Keys.All().
	Only(func(k *model.Key) bool { return k.Status(time.Now()) == "valid" }).
	Names(func(k *model.Key) string { return k.ID })

func keyListCommand(a *cli.App) *cobra.Command {
	return cli.ListCommand(a, cobra.Command{
		Short: "List API keys, including expired and revoked ones",
		Example: `  berth key ls
  berth key ls -o wide`,
	}, cli.Keys.All(), keyView)
}

func keyCreateCommand(a *cli.App) *cobra.Command {
	var key model.CreateKeyRequest
	ttl := new(time.Duration)
	// Each of these kinds has its own flag. Without any of them, the key is for a single workspace.
	kindFlags := map[model.KeyKind]*bool{
		model.KeyAdmin:   new(bool),
		model.KeyUser:    new(bool),
		model.KeyMetrics: new(bool),
		model.KeyDrain:   new(bool),
	}
	c := &cobra.Command{
		Use:   "create [NAME]",
		Short: "Create an API key and print its secret",
		Long: `Create an API key. By default, it has its user's permissions in one workspace. The secret
is shown only once.

In a terminal, this prints a login command. In scripts, it prints only the secret.

The new key can't outlive the key or token you create it with, or have looser IP restrictions.
Revoking your own key also revokes the new one.`,
		Example: `  berth key create ci --workspace research --ttl 30d
  berth key create --user anna --workspace research
  berth key create deploy --service --workspace research --allowed-ips 192.0.2.7,10.1.0.0/16
  berth key create --admin -o json`,
		ValidArgsFunction: cobra.NoFileCompletions,
		RunE: a.WithClient(func(c *cobra.Command, cl *client.Client, args []string) error {
			key.Name = strings.Join(args, "")
			key.TTLSeconds = int64(ttl.Seconds())
			key.Kind = model.KeyWorkspace
			for kind, chosen := range kindFlags {
				if *chosen {
					key.Kind = kind
				}
			}

			issued, err := cl.CreateKey(c.Context(), key)
			if err != nil {
				return err
			}
			return showKey(c.Context(), a, cl, issued, cl.DefaultWorkspace())
		}),
	}

	f := c.Flags()
	f.BoolVar(kindFlags[model.KeyAdmin], "admin", false, "grant cluster admin access")
	f.BoolVar(kindFlags[model.KeyUser], "all", false, "grant access to all of the user's workspaces")
	f.BoolVar(kindFlags[model.KeyMetrics], "metrics", false, "only allow reading /metrics")
	f.BoolVar(kindFlags[model.KeyDrain], "drain", false,
		"only allow listing, draining and enabling GPUs (for monitoring tools)")
	c.MarkFlagsMutuallyExclusive("admin", "all", "metrics", "drain")

	f.StringVar(&key.User, "user", "", "user the key belongs to (default: you; with --drain, a new user)")
	f.Var(quantity.DurationFlag(&ttl), "ttl", "key lifetime, e.g. 8h or 30d (default: until revoked)")
	f.BoolVar(&key.Service, "service", false, "create a service account in the workspace for this key")
	f.BoolVar(&key.ServicesOnly, "services-only", false, "only allow calling services, such as model servers")
	f.BoolVar(&key.ReadOnly, "read-only", false, "only allow reading metadata: lists, status, costs and events")
	f.BoolVar(&key.ReadContents, "read-contents", false,
		"like --read-only, plus logs, files, commands and snapshots (may expose secrets)")
	f.StringSliceVar(&key.AllowedIPs, "allowed-ips", nil, "IP addresses or CIDRs allowed to use the key (default: all)")
	return c
}

// showKey prints a new API key: as a login command on a terminal, and as the bare secret in scripts. workspace is the
// name of the key's workspace, or empty if it's unknown.
func showKey(ctx context.Context, a *cli.App, cl *client.Client, key *model.IssuedKey, workspace string) error {
	forLogin := key.Kind != model.KeyMetrics && key.Kind != model.KeyDrain && !key.ServicesOnly
	if forLogin && a.IsForPeople() && prompt.IsTerminal(a.Stdout) {
		return printLogin(ctx, a, cl, key, workspace)
	}
	return a.PrintResult(key, key.ID, "%s", key.Secret)
}

// printLogin prints the commands to log in with a key, both on this node and from other machines.
func printLogin(ctx context.Context, a *cli.App, cl *client.Client, key *model.IssuedKey, workspace string) error {
	status, err := cl.Status(ctx)
	if err != nil {
		return err
	}

	flags := ""
	if key.Kind == model.KeyWorkspace && workspace != "" {
		flags = " --name " + model.ShellWord(workspace)
	} else if workspace != "" {
		// The user may be in several workspaces, so select this one. The login works without the flag, so a
		// failed lookup is ignored.
		if w, err := cl.Workspaces.Get(ctx, workspace); err == nil && !w.IsDefault {
			flags = " -w " + model.ShellWord(w.Slug)
		}
	}

	// A client that runs on one of the cluster's nodes uses the local socket, and has no address.
	onNode := cl.Address() == ""
	remote := cli.RemoteLogin(status)
	if onNode {
		a.PrintLine("To log in as %s on this node:", key.User)
		a.PrintLine("  BERTH_TOKEN=%s berth login%s", key.Secret, flags)
	} else if remote == "" {
		remote = "berth login " + cl.Address()
	}

	if remote != "" {
		a.PrintLine("To log in as %s from another machine:", key.User)
		a.PrintLine("  BERTH_TOKEN=%s %s%s", key.Secret, remote, flags)
		a.PrintLine("On Windows:")
		a.PrintLine("  echo %s | %s%s", key.Secret, remote, flags)
	}
	return nil
}

func keyRotateCommand(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use:   "rotate ID",
		Short: "Replace an API key's secret",
		Long: `Replace an API key's secret. The old secret stops working.

API keys, SSH keys and join tokens issued with the old secret stay valid. If the key was
stolen, use berth key revoke instead.`,
		Example: `  berth key rotate k3tq7mzpw2ab`,
		RunE: a.WithClient(func(c *cobra.Command, cl *client.Client, args []string) error {
			issued, err := cl.RotateKey(c.Context(), args[0])
			if err != nil {
				return err
			}
			return showKey(c.Context(), a, cl, issued, "" /* workspace */)
		}),
	}
}

func keyRevokeCommand(a *cli.App) *cobra.Command {
	keepIssued := false
	c := &cobra.Command{
		Use:     "revoke ID...",
		Aliases: []string{"rm", "delete"},
		Short:   "Revoke API keys and everything issued with them",
		Long: `Revoke API keys, along with any API keys, SSH keys and join tokens they created or rotated.
If a key wasn't compromised, add --keep-issued to keep the credentials it issued.

The key you're logged in with stays valid unless you name it. In a terminal, you're asked to
confirm before other users' keys are revoked.

To see each key's issuer: berth key ls -o wide`,
		Example: `  berth key revoke k3tq7mzpw2ab
  berth key revoke k3tq7mzpw2ab --keep-issued`,
		RunE: a.WithClient(func(c *cobra.Command, cl *client.Client, args []string) error {
			if !keepIssued && !a.Yes && a.IsInteractive() {
				if err := confirmRevocation(c.Context(), a, cl, args); err != nil {
					return err
				}
			}
			return a.ForEach(c.Context(), args, "API key %s revoked", func(id string) error {
				return cl.Keys.DeleteWith(c.Context(), id, map[string]any{"keep_issued": keepIssued})
			})
		}),
	}

	c.Flags().BoolVar(&keepIssued, "keep-issued", false, "don't revoke keys and tokens issued with this key")
	return a.WithYesFlag(c)
}

// confirmRevocation asks for confirmation if revoking the given keys would also revoke other users' keys.
func confirmRevocation(ctx context.Context, a *cli.App, cl *client.Client, ids []string) error {
	keys, err := cli.Keys.All()(ctx, cl)
	if err != nil {
		return err
	}

	// Leave out the key that we're logged in with. It stays valid, and so do the keys it issued.
	var revocable []*model.Key
	for i := range keys {
		if keys[i].ID != cl.KeyID {
			revocable = append(revocable, &keys[i])
		}
	}

	var effects []string
	for _, revoked := range keys {
		if !slices.Contains(ids, revoked.ID) {
			continue
		}

		// Find the other users who would lose a valid key. A key's family is the key itself and all keys issued
		// through it.
		var users []string
		for _, k := range revoked.Family(slices.Values(revocable)) {
			if k.User != revoked.User && k.Status(time.Now()) == "valid" && !slices.Contains(users, k.User) {
				users = append(users, k.User)
			}
		}
		if len(users) == 0 {
			continue
		}

		slices.Sort(users)
		effects = append(effects,
			"API key "+revoked.ID+" issued keys for "+strings.Join(users, ", ")+". Those keys will also be revoked",
			"To keep them: berth key revoke "+revoked.ID+" --keep-issued")
	}

	if len(effects) == 0 {
		return nil
	}
	return a.ConfirmEffects(effects, "Revoke these users' keys too?")
}
