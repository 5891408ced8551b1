package cli

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"os"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"berth/api/client"
	"berth/internal/message"
	"berth/model"
)

// LogoutCommand returns the "berth logout" command.
func LogoutCommand(a *App) *cobra.Command {
	var revoke bool
	c := &cobra.Command{
		Use:   "logout [CONTEXT]",
		Short: "Remove a saved login from this machine",
		Long: `Remove the current context and its API key from this machine. To remove another one,
pass its name or --addr.

The key itself stays valid, because you may use it on other machines. To revoke it
everywhere, add --revoke. Keys and tokens that you created with it stay valid.`,
		Example: `  berth logout
  berth logout lab --revoke`,
		ValidArgsFunction: a.contextNames,
		RunE: func(c *cobra.Command, args []string) error {
			name := ""
			if len(args) > 0 {
				name = args[0]
			}
			err := logOut(c.Context(), a, name, revoke)

			// Mention BERTH_TOKEN even if logOut failed, because commands use that key either way.
			if a.Env.Get("BERTH_TOKEN") != "" {
				a.PrintNote("BERTH_TOKEN is set, so commands will still use that key")
				a.PrintNote("To clear it: %s", unsetCommand("BERTH_TOKEN"))
			}
			return err
		},
	}
	c.Flags().BoolVar(&revoke, "revoke", false, "also revoke the API key, on all machines that use it")
	return c
}

// chooseLogin returns the name of the saved login (context) to remove. It's selected by name, the flags or the
// environment, with the same precedence as in App.client. If an address or socket is given, it must match exactly one
// login. If a name is given as well, the login must have that name.
func (a *App) chooseLogin(saved *savedLogins, name string) (string, error) {
	if name != "" && a.contextName != "" && name != a.contextName {
		return "", Usagef("two contexts specified: %s and %s", name, a.contextName)
	}

	name = cmp.Or(name, a.contextName)
	addr := a.Addr
	socket := a.Socket
	if name == "" && addr == "" && socket == "" {
		addr = a.Env.Get("BERTH_ADDR")
		socket = a.Env.Get("BERTH_SOCKET")
	}
	if addr == "" && socket == "" {
		return cmp.Or(name, a.Env.Get("BERTH_CONTEXT"), saved.Current, localContext), nil
	}

	// Errors don't matter here: an invalid address or path simply matches no login.
	fullAddr, _ := parseClusterAddress(addr)
	fullSocket, _ := a.Env.Abs(socket)

	var matches []string
	for _, candidate := range slices.Sorted(maps.Keys(saved.Logins)) {
		login := saved.Logins[candidate]
		nameMatches := name == "" || name == candidate
		addrMatches := addr == "" || login.endpoint() == fullAddr
		socketMatches := socket == "" || login.endpoint() == fullSocket
		if nameMatches && addrMatches && socketMatches {
			matches = append(matches, candidate)
		}
	}

	endpoint := cmp.Or(addr, socket)
	switch len(matches) {
	case 0:
		return "", model.Errorf(model.CodeNotFound, "no matching login for %s", endpoint).
			Advise("To list your logins: `berth context ls`")
	case 1:
		return matches[0], nil
	default:
		return "", Usagef("multiple logins for %s: %s", endpoint, strings.Join(matches, ", ")).
			Advise("Choose one: `berth logout CONTEXT`")
	}
}

// logOut removes a saved login, and revokes its API key if revoke is set. name is the command's argument, if any.
func logOut(ctx context.Context, a *App, name string, revoke bool) error {
	saved, err := loadLogins(a.Env)
	if err != nil {
		return err
	}
	name, err = a.chooseLogin(saved, name)
	if err != nil {
		return err
	}

	if name == localContext {
		const problem = "not logged in: the local context uses your Unix account, not an API key"
		return model.Errorf(model.CodeNotFound, problem).Advise("To list your logins: `berth context ls`")
	}
	login, ok := saved.Logins[name]
	if !ok {
		return Usagef("context %q not found", name).Advise("To list contexts: `berth context ls`")
	}

	// Revoke the key before deleting the login, so that the user can try again if revoking fails.
	keyID, _, _ := model.ParseKey(login.Token) // empty if berth didn't issue the token
	if revoke {
		if err := revokeLogin(ctx, login, keyID); err != nil {
			return message.Errorf("still logged in: can't revoke the API key: %w", err).
				Advise("To log out anyway, omit --revoke")
		}
	}

	delete(saved.Logins, name)
	wasCurrent := saved.Current == name
	if wasCurrent {
		saved.Current = ""
	}
	if err := saved.save(); err != nil {
		return err
	}

	a.PrintLine("Logged out of %s (context %s)", login.endpoint(), name)
	if revoke {
		a.PrintLine("API key %s revoked", keyID)
	} else {
		// Bypass a.PrintNote, which would rewrite the suggested command to use the login that was just removed.
		a.Console.PrintNote("The API key is still valid. To revoke it, run this from another login, or ask an admin to: berth key revoke %s",
			cmp.Or(keyID, "ID"))
	}

	// With no current login, commands fall back on the local daemon. Mention that if this machine has one.
	if wasCurrent {
		if _, err := os.Stat(a.Env.Path(client.DefaultSocket)); err == nil {
			a.PrintNote("Commands now connect to berthd on this node, using your Unix account.")
		}
	}
	return nil
}

// revokeLogin revokes a login's API key. It authenticates with that same key, regardless of the environment.
func revokeLogin(ctx context.Context, login savedLogin, keyID string) error {
	if keyID == "" {
		return errors.New("the saved token wasn't issued by berth")
	}

	cl, err := client.New(login.options())
	if err != nil {
		return err
	}

	ctx, cancel := context.WithTimeout(ctx, loginTimeout)
	defer cancel()

	// keep_issued leaves the keys and tokens that were created with this key valid.
	return cl.Keys.DeleteWith(ctx, keyID, map[string]any{"keep_issued": true})
}
