package tenancy

import (
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"berth/api/client"
	"berth/cmd/berth/cli"
	"berth/cmd/berth/output"
	"berth/model"
)

// UserCommand returns the "berth admin user" command group.
func UserCommand(a *cli.App) *cobra.Command {
	return a.Group("user", "List, remove and reinstate users", []string{"users"}, userNames,
		userListCommand(a), userRemoveCommand(a), userReinstateCommand(a))
}

var userNames = cli.Users.All().Names(func(u *model.User) string { return u.Name })

func userRemoveCommand(a *cli.App) *cobra.Command {
	keepIssued := false
	c := &cobra.Command{
		Use:   "rm USER...",
		Short: "Remove users from the cluster (keeps their files)",
		Long: `Remove users from all workspaces, stop their runs and revoke their access. Their instances
and files are kept, so you can reassign them with berth transfer. You should also disable them
in your identity provider and remove them from the "berth" group on each node.

This removes their API keys, SSH keys, sessions, connections, secrets, notification targets,
reservations and join tokens. API keys they issued for others are revoked too, because they've
seen those secrets.

The name isn't given to anyone else, because costs and blocks are kept under it. If the same
person returns: berth admin user reinstate`,
		Example: `  berth admin user rm anna
  berth admin user rm olga --keep-issued`,
		RunE: a.WithClient(func(c *cobra.Command, cl *client.Client, args []string) error {
			question := "Remove %s, stop their runs and shared services, and revoke the keys they issued to others " +
				"(use --keep-issued to keep the keys)?"
			if keepIssued {
				question = "Remove %s and stop their runs and shared services?"
			}
			if err := a.ConfirmOnTerminal(question, strings.Join(args, ", ")); err != nil {
				return err
			}

			return a.ForEach(c.Context(), args, "%s removed from the cluster", func(user string) error {
				return cl.Users.DeleteWith(c.Context(), user, map[string]any{"keep_issued": keepIssued})
			})
		}),
	}

	c.Flags().BoolVar(&keepIssued, "keep-issued", false,
		"don't revoke API keys they issued for other users and services")
	return a.WithYesFlag(c)
}

func userReinstateCommand(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use:   "reinstate USER",
		Short: "Let a removed user come back",
		Long: `Allow a removed user to be added again, or to sign in through your identity provider.
Do this only for the same person, because they get the name's costs, blocks and uploads back.

Memberships, keys and secrets stay removed. To return their instances, use berth transfer.`,
		Example: `  berth admin user reinstate anna
  berth member add anna --key`,
		ValidArgsFunction: cobra.NoFileCompletions,
		RunE: a.WithClient(func(c *cobra.Command, cl *client.Client, args []string) error {
			u, err := cl.Users.Do(c.Context(), args[0], "reinstate")
			if err != nil {
				return err
			}
			return a.PrintResult(u, u.Name, "%s can be added or sign in again", u.Name)
		}),
	}
}

func userView(n *cli.NameResolver) output.View[model.User] {
	return output.View[model.User]{
		Columns: []output.Column[model.User]{
			{Title: "USER", IsVerbatim: true, Cell: func(u *model.User) string { return u.Name }},
			{Title: "WORKSPACES", Cell: func(u *model.User) string {
				workspaces := output.Map(u.Memberships, func(m model.Member) string {
					return n.Workspace(m.Workspace) + " " + membershipText(m)
				})
				return strings.Join(workspaces, ", ")
			}},
			{Title: "KEYS", Cell: func(u *model.User) string { return strconv.Itoa(u.Keys) }},
		},
	}
}

// membershipText returns a member's role in parentheses, with a note if they're blocked.
func membershipText(m model.Member) string {
	switch {
	case !m.Blocked:
		return "(" + string(m.Role) + ")"
	case m.Role == "": // a user can be blocked without being a member
		return "(blocked)"
	}
	return "(" + string(m.Role) + ", blocked)"
}

func userListCommand(a *cli.App) *cobra.Command {
	return cli.ListCommand(a, cobra.Command{
		Short: "List users with their workspaces and API key counts",
		Example: `  berth admin user ls
  berth admin user ls -o json`,
	}, cli.Users.All(), userView)
}
