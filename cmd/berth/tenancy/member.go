package tenancy

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"berth/api/client"
	"berth/cmd/berth/cli"
	"berth/cmd/berth/output"
	"berth/cmd/berth/quantity"
	"berth/internal/words"
	"berth/model"
)

// MemberCommand returns the "berth member" command group.
func MemberCommand(a *cli.App) *cobra.Command {
	return a.Group("member", "Manage workspace members and roles", []string{"members"}, memberNames,
		memberListCommand(a), memberAddCommand(a), memberSetCommand(a), memberRemoveCommand(a))
}

func memberView(*cli.NameResolver) output.View[model.Member] {
	return output.View[model.Member]{
		Columns: []output.Column[model.Member]{
			{Title: "USER", IsVerbatim: true, Cell: func(m *model.Member) string { return m.User }},
			{Title: "ROLE", Cell: func(m *model.Member) string { return string(m.Role) }},
			{Title: "STATUS", Cell: func(m *model.Member) string {
				if m.Blocked {
					return "blocked"
				}
				return "active"
			}},
			{Title: "AGE", Cell: func(m *model.Member) string { return output.Age(m.CreatedAt) }},
		},
	}
}

var memberNames = cli.Members.All().Names(func(m *model.Member) string { return m.User })

func memberListCommand(a *cli.App) *cobra.Command {
	return cli.ListCommand(a, cobra.Command{
		Short: "List workspace members",
		Long: `List workspace members. Users without a role aren't members; they're listed because
they're blocked.`,
		Example: `  berth member ls
  berth member ls -w vision`,
	}, cli.Members.All(), memberView)
}

// addRoleFlag adds --role to a command. The role can also be given as the argument after USER. The command calls
// roleOf with its arguments to read the role from either place. The role is empty if it wasn't given at all.
func addRoleFlag(c *cobra.Command, helpSuffix string) (roleOf func(args []string) (model.Role, error)) {
	var role model.Role
	value := quantity.WordFlag(&role, "owner", "admin", "member")
	c.Flags().Var(value, "role", "owner, admin or member"+helpSuffix)

	return func(args []string) (model.Role, error) {
		if len(args) == 1 {
			return role, nil
		}
		if role != "" {
			return "", cli.Usagef("role specified twice: %s and --role %s", args[1], role)
		}

		// Parse the argument as if it were the flag's value, which stores it in role.
		if err := value.Set(args[1]); err != nil {
			return "", cli.Usagef("role: %v", err)
		}
		return role, nil
	}
}

func memberAddCommand(a *cli.App) *cobra.Command {
	withKey := false
	c := &cobra.Command{
		Use:   "add USER [ROLE]",
		Short: "Add a user to a workspace",
		Long: `Add a user to a workspace. USER is a login name or an API key's user. Cluster admins can
add --key to create an API key and print a login command for them.

Roles (pass as ROLE or --role):
  member  can run instances and jobs
  admin   can also manage members and limits
  owner   can also appoint admins and owners

Workspace owners and admins can add existing users. Only cluster admins can add new ones.

--key also works for existing members. The key covers all of the user's workspaces.
Their other keys stay valid, and are listed with the command that revokes a lost one.
To keep two people from sharing a name, --key is rejected for a new member whose name is
already taken. If it's the same person, add them without --key.`,
		Example: `  berth member add anna --key
  berth member add olga --role owner -w vision`,
		ValidArgsFunction: cobra.NoFileCompletions,
	}

	roleOf := addRoleFlag(c, " (default: member)")
	c.RunE = a.WithWorkspace(func(c *cobra.Command, cl *client.Client, ref string, args []string) error {
		role, err := roleOf(args)
		if err != nil {
			return err
		}

		// Don't add the member unless the key can be created too.
		if withKey {
			me, err := cl.Identity(c.Context())
			if err != nil {
				return err
			}
			if !me.ClusterAdmin && me.User != args[0] {
				return model.Errorf(model.CodeDenied, "creating a key for %s requires cluster admin rights", args[0]).
					Advise("To only add the member, omit --key")
			}
		}

		request := model.AddMemberRequest{User: args[0], Role: cmp.Or(role, model.RoleMember), NewLogin: withKey}
		m, err := cl.Members(ref).Create(c.Context(), request)

		// With --key and no role, it's fine if the user is already a member. They keep their role and get a key.
		needsOnlyKey := model.CodeOf(err) == model.CodeExists && role == ""
		if withKey && (err == nil || needsOnlyKey) {
			return createLogin(c.Context(), a, cl, ref, args[0])
		}
		if err != nil {
			return err
		}
		return a.PrintResult(m, m.User, "%s added to workspace %s with role %s", m.User, ref, m.Role)
	})

	c.Flags().BoolVar(&withKey, "key", false, "also create an API key and print a login command")
	return c
}

// createLogin creates an API key for a member of a workspace, and prints how to log in with it.
func createLogin(ctx context.Context, a *cli.App, cl *client.Client, workspace, user string) error {
	key, err := cl.CreateKey(ctx, model.CreateKeyRequest{Kind: model.KeyUser, Name: "login", User: user})
	if model.CodeOf(err) == model.CodeDenied {
		return model.Errorf(model.CodeDenied,
			"%s is a member of workspace %s, but creating their key requires cluster admin rights", user, workspace)
	}
	if err != nil {
		return err
	}

	if !a.IsForPeople() {
		return showKey(ctx, a, cl, key, workspace)
	}

	a.PrintLine("%s is a member of workspace %s.", user, workspace)
	if err := printLogin(ctx, a, cl, key, workspace); err != nil {
		return err
	}
	return printOtherKeys(ctx, a, cl, &key.Key)
}

// printOtherKeys lists the valid keys that a user has besides a new one, and prints how to revoke them. The new key may
// replace a lost one or be for a second laptop, and only the reader knows which.
func printOtherKeys(ctx context.Context, a *cli.App, cl *client.Client, created *model.Key) error {
	keys, err := cli.Keys.All()(ctx, cl)
	if err != nil {
		return fmt.Errorf("list the other keys of %s: %w", created.User, err)
	}

	keys = slices.DeleteFunc(keys, func(k model.Key) bool {
		return k.User != created.User || k.ID == created.ID || k.Status(time.Now()) != "valid"
	})
	if len(keys) == 0 {
		return nil
	}

	a.PrintLine("%s has other keys, which still work. If one was lost, revoke it:", created.User)
	for _, k := range keys {
		a.PrintLine("  berth key revoke %s   # %s, created %s, last used %s", k.ID,
			cmp.Or(words.Sanitize(k.Name), "unnamed"), output.Ago(k.CreatedAt), cmp.Or(output.Ago(k.LastUsedAt), "never"))
	}
	return nil
}

func memberSetCommand(a *cli.App) *cobra.Command {
	c := &cobra.Command{
		Use:     "set USER [ROLE]",
		Short:   "Change a member's role",
		Long:    `Change a member's role. Pass owner, admin or member as ROLE or --role.`,
		Example: `  berth member set anna --role admin -w vision`,
	}

	roleOf := addRoleFlag(c, "")
	c.RunE = a.WithWorkspace(func(c *cobra.Command, cl *client.Client, ref string, args []string) error {
		role, err := roleOf(args)
		if err != nil {
			return err
		}
		if err := cli.RequireChange(c, role); err != nil {
			return err
		}

		m, err := cl.Members(ref).Update(c.Context(), args[0], model.UpdateMemberRequest{Role: role}, 0 /* ifIndex */)
		if err != nil {
			return err
		}
		return a.PrintResult(m, m.User, "%s now has role %s in workspace %s", m.User, m.Role, ref)
	})
	return c
}

func memberRemoveCommand(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use:   "rm USER...",
		Short: "Remove users from a workspace",
		Long: `Remove users from a workspace. This stops their runs and removes their workspace keys, secrets
and connections there. Their instances and files are kept, so you can reassign them with berth transfer.

Service keys they issued are revoked too, and runs started with those keys are stopped. They keep
their username and their login, even if this was their last workspace.

To remove a user from the cluster: berth admin user rm`,
		Example: `  berth member rm anna -w vision`,
		RunE: a.WithWorkspace(func(c *cobra.Command, cl *client.Client, ref string, args []string) error {
			return a.ForEach(c.Context(), args, "%s removed from workspace "+ref, func(user string) error {
				return cl.Members(ref).Delete(c.Context(), user)
			})
		}),
	}
}
