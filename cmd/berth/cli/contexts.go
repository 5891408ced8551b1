package cli

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"

	"github.com/pelletier/go-toml/v2"
	"github.com/spf13/cobra"

	"berth/api/client"
	"berth/cmd/berth/output"
)

// localContext is the name of the context for this host's control socket. Every other context is a named savedLogin.
const localContext = "local"

// savedLogins is the content of the configuration file, which has API keys: only its owner may read
// the file.
type savedLogins struct {
	Current string                `toml:"current"` // name of a login; empty: the control socket of this host
	Logins  map[string]savedLogin `toml:"context"`

	path string
}

// savedLogin is the address of a cluster with the API key and the certificate authority to trust. A login to the
// cluster of this host has a socket instead of the address.
type savedLogin struct {
	Address   string `toml:"address,omitempty"`
	Socket    string `toml:"socket,omitempty"`
	Token     string `toml:"token"`
	CAHash    string `toml:"ca_hash,omitempty"`
	CAFile    string `toml:"ca_file,omitempty"`
	Workspace string `toml:"workspace,omitempty"`
}

// ConfigDir returns the directory with the logins and the SSH files of the user. Unlike os.UserConfigDir, it is the same
// on macOS and on Linux.
func ConfigDir() (string, error) {
	if dir := os.Getenv("XDG_CONFIG_HOME"); filepath.IsAbs(dir) {
		return filepath.Join(dir, "berth"), nil
	}
	home, err := os.UserHomeDir()
	return filepath.Join(home, ".config", "berth"), err
}

// loadLogins reads the configuration file. A missing file means no logins.
func loadLogins() (*savedLogins, error) {
	dir, err := ConfigDir()
	if err != nil { // no home directory, so there is no file
		return &savedLogins{}, nil //nolint:nilerr // save reports the missing directory
	}
	c := &savedLogins{path: filepath.Join(dir, "config.toml")}
	info, err := os.Stat(c.path)
	if errors.Is(err, fs.ErrNotExist) {
		return c, nil
	}
	if err != nil {
		return nil, fmt.Errorf("read the saved logins: %w", err)
	}
	if mode := info.Mode().Perm(); mode&0o077 != 0 {
		return nil, Usagef("other users can read your API keys in %s (mode %04o): run chmod 600 %s; "+
			"if other people use this host, replace the keys with berth key rotate ID", c.path, mode, c.path)
	}
	text, err := os.ReadFile(c.path)
	if err == nil {
		err = toml.Unmarshal(text, c)
	}
	if err != nil {
		return nil, fmt.Errorf("read the saved logins in %s: %w", c.path, err)
	}
	return c, nil
}

// save replaces the configuration file atomically.
func (c *savedLogins) save() error {
	if c.path == "" {
		return errors.New("logins can't be saved: set HOME or XDG_CONFIG_HOME")
	}
	text, err := toml.Marshal(c)
	if err == nil {
		err = output.WritePrivate(c.path, text)
	}
	if err != nil {
		return fmt.Errorf("save the login: %w", err)
	}
	return nil
}

// clientOptions returns the client's options for a context; an empty name stands for the current
// context.
func (c *savedLogins) clientOptions(named string) (client.Options, error) {
	name := cmp.Or(named, c.Current)
	if name == "" || name == localContext {
		return client.Options{}, nil
	}
	k, ok := c.Logins[name]
	if !ok {
		return client.Options{}, Usagef("context %q doesn't exist: see berth context ls, or create one with berth login ADDRESS", name)
	}
	return k.options(), nil
}

func (k *savedLogin) options() client.Options {
	return client.Options{Addr: k.Address, Socket: k.Socket, Token: k.Token, CAHash: k.CAHash, CAFile: k.CAFile, Workspace: k.Workspace}
}

// endpoint returns the address or the socket of a login, for messages.
func (k *savedLogin) endpoint() string { return cmp.Or(k.Address, k.Socket) }

// contextRow is a context without its API key, as berth context ls shows it.
type contextRow struct {
	Name      string `json:"name"`
	Current   bool   `json:"current"`
	Address   string `json:"address"`
	Workspace string `json:"workspace,omitempty"`
}

func ContextCommand(a *App) *cobra.Command {
	return a.Group("context", "Manage saved logins to clusters", []string{"contexts"}, nil, contextListCommand(a), contextUseCommand(a), contextRemoveCommand(a))
}

func (c *savedLogins) rows() []contextRow {
	rows := []contextRow{{Name: localContext, Current: c.Current == "", Address: "this host's berthd"}}
	for _, name := range slices.Sorted(maps.Keys(c.Logins)) {
		login := c.Logins[name]
		rows = append(rows, contextRow{name, c.Current == name, login.endpoint(), login.Workspace})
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
		Use: "ls", Aliases: []string{"list"}, Short: "List saved logins",
		Example: `  berth context ls`,
		RunE: func(*cobra.Command, []string) error {
			c, err := loadLogins()
			if err != nil {
				return err
			}
			return output.PrintList(a.Printer, contextView(), c.rows())
		},
	}
}

func contextUseCommand(a *App) *cobra.Command {
	return &cobra.Command{
		Use: "use NAME", Short: "Choose the cluster for the next commands",
		Long: `Chooses the cluster for all following commands. Flags and environment variables
override this choice. The context local stands for this host's berthd.`,
		Example: `  berth context use lab
  berth context use local`,
		ValidArgsFunction: contextNames,
		RunE: func(_ *cobra.Command, args []string) error {
			c, err := loadLogins()
			if err != nil {
				return err
			}
			if _, err := c.clientOptions(args[0]); err != nil {
				return err
			}
			if c.Current = args[0]; c.Current == localContext {
				c.Current = ""
			}
			if err := c.save(); err != nil {
				return err
			}
			a.PrintLine("berth now uses context %s", args[0])
			return nil
		},
	}
}

func contextRemoveCommand(a *App) *cobra.Command {
	return &cobra.Command{
		Use: "rm NAME...", Aliases: []string{"delete"}, Short: "Delete saved logins",
		Long: `Deletes saved logins with their API keys from this host. The keys stay valid until
berth key revoke.`,
		Example:           `  berth context rm lab`,
		ValidArgsFunction: contextNames,
		RunE: func(_ *cobra.Command, args []string) error {
			c, err := loadLogins()
			if err != nil {
				return err
			}
			for _, name := range args {
				if _, ok := c.Logins[name]; !ok {
					return Usagef("context %q doesn't exist: see berth context ls", name)
				}
				delete(c.Logins, name)
				if c.Current == name {
					c.Current = ""
				}
			}
			if err := c.save(); err != nil {
				return err
			}
			for _, name := range args {
				a.PrintLine("context %s deleted", name)
			}
			return nil
		},
	}
}

func contextNames(_ *cobra.Command, args []string, _ string) ([]cobra.Completion, cobra.ShellCompDirective) {
	c, err := loadLogins()
	if err != nil {
		return nil, cobra.ShellCompDirectiveError
	}
	return excludeNames(output.Map(c.rows(), func(r contextRow) string { return r.Name }), args), cobra.ShellCompDirectiveNoFileComp
}
