package cli

import (
	"maps"
	"slices"

	"github.com/spf13/cobra"

	"berth/cmd/berth/output"
)

// ContextCommand returns the "berth context" command group. As in kubectl, a context is a named login to a cluster.
func ContextCommand(a *App) *cobra.Command {
	return a.Group("context", "Manage saved cluster logins", []string{"contexts"}, nil,
		contextListCommand(a), contextUseCommand(a))
}

// contextRow is what "berth context ls" shows about a context. It deliberately leaves out the API key.
type contextRow struct {
	Name      string `json:"name"`
	Current   bool   `json:"current"`
	Address   string `json:"address"`
	Workspace string `json:"workspace,omitempty"`
}

// rows returns the built-in local context, followed by the saved logins sorted by name.
func (c *savedLogins) rows() []contextRow {
	rows := []contextRow{{Name: localContext, Current: c.Current == "", Address: "berthd on this node"}}
	for _, name := range slices.Sorted(maps.Keys(c.Logins)) {
		login := c.Logins[name]
		rows = append(rows, contextRow{
			Name:      name,
			Current:   c.Current == name,
			Address:   login.endpoint(),
			Workspace: login.Workspace,
		})
	}
	return rows
}

func contextView() output.View[contextRow] {
	return output.View[contextRow]{
		Columns: []output.Column[contextRow]{
			{Title: "NAME", Cell: func(r *contextRow) string { return r.Name }},
			{Title: "CURRENT", Cell: func(r *contextRow) string { return output.YesOrNothing(r.Current) }},
			{Title: "ADDRESS", Cell: func(r *contextRow) string { return r.Address }},
			{Title: "WORKSPACE", Cell: func(r *contextRow) string { return r.Workspace }},
		},
	}
}

func contextListCommand(a *App) *cobra.Command {
	return &cobra.Command{
		Use:     "ls",
		Aliases: []string{"list"},
		Short:   "List saved logins",
		Example: `  berth context ls`,
		RunE: func(*cobra.Command, []string) error {
			logins, err := loadLogins(a.Env)
			if err != nil {
				return err
			}
			return output.PrintList(a.Printer, contextView(), logins.rows())
		},
	}
}

func contextUseCommand(a *App) *cobra.Command {
	return &cobra.Command{
		Use:   "use NAME",
		Short: "Switch to another saved login",
		Long: `Set the context that later commands use. Flags and environment variables override it.
The built-in context "local" connects to berthd on this node.`,
		Example: `  berth context use lab
  berth context use local`,
		ValidArgsFunction: a.contextNames,
		RunE: func(_ *cobra.Command, args []string) error {
			logins, err := loadLogins(a.Env)
			if err != nil {
				return err
			}

			// This call only checks that the context exists.
			if _, err := logins.clientOptions(args[0]); err != nil {
				return err
			}

			logins.Current = args[0]
			if logins.Current == localContext {
				logins.Current = "" // the file stores the local context as an empty name
			}
			if err := logins.save(); err != nil {
				return err
			}

			return a.PrintDone(args[0], "Switched to context %s", args[0])
		},
	}
}

// contextNames is the shell completion function for context names.
func (a *App) contextNames(_ *cobra.Command, args []string, _ string) ([]cobra.Completion, cobra.ShellCompDirective) {
	logins, err := loadLogins(a.Env)
	if err != nil {
		return nil, cobra.ShellCompDirectiveError
	}
	names := output.Map(logins.rows(), func(r contextRow) string { return r.Name })
	return excludeNames(names, args), cobra.ShellCompDirectiveNoFileComp
}
