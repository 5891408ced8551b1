package cli

import (
	"cmp"
	"os"

	"github.com/spf13/cobra"

	"berth/api/client"
	"berth/model"
)

func LogoutCommand(a *App) *cobra.Command {
	return &cobra.Command{
		Use:   "logout [CONTEXT]",
		Short: "Remove a saved login from this machine",
		Long: `Remove the current context (or the one you name) and its API key from this machine.
The key itself stays valid. To revoke it, run berth key revoke before you log out.`,
		Example: `  berth logout
  berth logout lab`,
		ValidArgsFunction: contextNames,
		RunE: func(_ *cobra.Command, args []string) error {
			err := logOut(a, cmp.Or(append(args, a.context, os.Getenv("BERTH_CONTEXT"))...))
			if os.Getenv("BERTH_TOKEN") != "" {
				a.PrintNote("BERTH_TOKEN is set, so commands will still use that key")
				a.PrintNote("To clear it: %s", unsetCommand("BERTH_TOKEN"))
			}
			return err
		},
	}
}

// logOut removes a saved login; an empty name stands for the current context.
func logOut(a *App, name string) error {
	known, err := loadLogins()
	if err != nil {
		return err
	}
	name = cmp.Or(name, known.Current, localContext)
	login, ok := known.Logins[name]
	switch {
	case name == localContext:
		return model.Errorf(model.CodeNotFound, "not logged in: the local context uses your Unix account, not an API key").
			Advise("To list your logins: `berth context ls`")
	case !ok:
		return Usagef("context %q not found", name).Advise("To list contexts: `berth context ls`")
	}
	delete(known.Logins, name)
	wasCurrent := known.Current == name
	if wasCurrent {
		known.Current = ""
	}
	if err := known.save(); err != nil {
		return err
	}
	a.PrintLine("Logged out of %s (context %s)", login.endpoint(), name)
	id, _, _ := model.ParseKey(login.Token)
	a.PrintNote("The API key is still valid. To revoke it, run this from another login, or ask an admin to run it: 'berth key revoke %s'", cmp.Or(id, "ID"))
	if _, err := os.Stat(client.DefaultSocket); err == nil && wasCurrent {
		a.PrintNote("Commands now connect to berthd on this node, using your Unix account.")
	}
	return nil
}
