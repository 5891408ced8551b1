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

func UserCommand(a *cli.App) *cobra.Command {
	return a.Group("user", "List and remove the users of the cluster", []string{"users"}, userNames, userListCommand(a), userRemoveCommand(a))
}

var userNames = cli.Users.All().Names(func(u *model.User) string { return u.Name })

func userRemoveCommand(a *cli.App) *cobra.Command {
	keepIssued := false
	c := &cobra.Command{
		Use:   "rm USER...",
		Short: "End all access of users, and keep their files",
		Long: `Removes users from all workspaces, and lists what has ended: their runs, API keys, SSH keys,
sessions, connections, secrets, notification targets, reservations and join tokens. The API
keys that they have issued for others end too, because they have seen the secrets. Their
instances and files are kept for berth transfer. A later user with the same name gets
none of this.

Also block the person at your identity provider, and take the person out of the group berth
on the nodes.`,
		Example: `  berth admin user rm anna
  berth admin user rm olga --keep-issued`,
		RunE: a.WithClient(func(c *cobra.Command, cl *client.Client, args []string) error {
			question := "End the access and the runs of %s, and the keys that they have issued for others (--keep-issued spares these)?"
			if keepIssued {
				question = "End the access and the runs of %s?"
			}
			if err := a.ConfirmOnTerminal(question, strings.Join(args, ", ")); err != nil {
				return err
			}
			return a.ForEach(c.Context(), args, "%s removed from the cluster", func(user string) error {
				return cl.Users.DeleteWith(c.Context(), user, map[string]any{"keep_issued": keepIssued})
			})
		}),
	}
	c.Flags().BoolVar(&keepIssued, "keep-issued", false, "the API keys that the users have issued for colleagues and programs stay valid")
	return a.WithYesFlag(c)
}

func userView(n *cli.NameResolver) output.View[model.User] {
	return output.View[model.User]{
		Columns: []output.Column[model.User]{
			{Title: "USER", IsVerbatim: true, Cell: func(u *model.User) string { return u.Name }},
			{Title: "WORKSPACES", Cell: func(u *model.User) string {
				return strings.Join(output.Map(u.Memberships, func(m model.Member) string { return n.Workspace(m.Workspace) + " " + membershipText(m) }), ", ")
			}},
			{Title: "KEYS", Cell: func(u *model.User) string { return strconv.Itoa(u.Keys) }},
		},
	}
}

// membershipText returns the role of a member, and whether the member is blocked.
func membershipText(m model.Member) string {
	switch {
	case !m.Blocked:
		return "(" + string(m.Role) + ")"
	case m.Role == "":
		return "(blocked)"
	}
	return "(" + string(m.Role) + ", blocked)"
}

func userListCommand(a *cli.App) *cobra.Command {
	return cli.ListCommand(a, cobra.Command{
		Short: "List users with their workspaces and the number of their API keys",
		Example: `  berth admin user ls
  berth admin user ls -o json`,
	}, cli.Users.All(), userView)
}
