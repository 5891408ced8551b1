package cli

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/pelletier/go-toml/v2"

	"berth/api/client"
	"berth/cmd/berth/local"
	"berth/cmd/berth/output"
	"berth/internal/platform"
)

// A context is a named way to connect to a cluster. localContext is the name of the built-in one, which uses berthd's
// control socket on this machine. Every other context is a savedLogin.
const localContext = "local"

// savedLogins is the contents of the configuration file. The file holds API keys, so only its owner may read it.
type savedLogins struct {
	// Current is the name of the login in use, or empty to use this machine's control socket.
	Current string                `toml:"current"`
	Logins  map[string]savedLogin `toml:"context"`

	// path is the location of the file, or empty if the user has no home directory.
	path string
}

// savedLogin is a cluster's address, with the API key to use and the certificate authority to trust. A login to the
// berthd on this machine has a socket instead of an address.
type savedLogin struct {
	Address   string `toml:"address,omitempty"`
	Socket    string `toml:"socket,omitempty"`
	Token     string `toml:"token"`
	CAHash    string `toml:"ca_hash,omitempty"`
	CAFile    string `toml:"ca_file,omitempty"`
	Workspace string `toml:"workspace,omitempty"`
}

// ConfigDir returns the directory that holds the user's logins and SSH files. Unlike os.UserConfigDir, it follows the
// same convention on all operating systems.
func ConfigDir(env local.Env) (string, error) {
	if dir := env.Get("XDG_CONFIG_HOME"); filepath.IsAbs(dir) {
		return filepath.Join(dir, "berth"), nil
	}

	home, err := env.HomeDir()
	if err != nil {
		return "", err
	}
	return filepath.Join(home, ".config", "berth"), nil
}

// loadLogins reads the configuration file. A missing file means no logins.
func loadLogins(env local.Env) (*savedLogins, error) {
	dir, err := ConfigDir(env)
	if err != nil { // no home directory, so there is no file
		return &savedLogins{}, nil //nolint:nilerr // save reports the missing directory
	}

	c := &savedLogins{path: filepath.Join(dir, "config.toml")}
	info, err := os.Stat(env.Path(c.path))
	if errors.Is(err, fs.ErrNotExist) {
		return c, nil
	}
	if err != nil {
		return nil, fmt.Errorf("read saved logins: %w", err)
	}
	if exposure := platform.FindExposure(c.path, info); exposure != nil {
		return nil, Usagef("API keys in %s are readable by other users (%s)", c.path, exposure.Cause).
			Advise("To fix it: %s. If you share this machine, also rotate the keys: `berth key rotate ID`",
				exposure.Remedy)
	}

	text, err := os.ReadFile(env.Path(c.path))
	if err != nil {
		return nil, fmt.Errorf("read saved logins from %s: %w", c.path, err)
	}
	if err := toml.Unmarshal(text, c); err != nil {
		return nil, fmt.Errorf("read saved logins from %s: %w", c.path, err)
	}
	return c, nil
}

// save replaces the configuration file atomically.
func (c *savedLogins) save() error {
	if c.path == "" {
		return errors.New("can't save login: neither HOME nor XDG_CONFIG_HOME is set")
	}

	text, err := toml.Marshal(c)
	if err != nil {
		return fmt.Errorf("save login: %w", err)
	}
	if err := output.WritePrivate(c.path, text); err != nil {
		return fmt.Errorf("save login: %w", err)
	}
	return nil
}

// clientOptions returns the client options for the named context, or for the current one if name is empty.
func (c *savedLogins) clientOptions(name string) (client.Options, error) {
	name = cmp.Or(name, c.Current)
	if name == "" || name == localContext {
		return client.Options{}, nil
	}

	login, ok := c.Logins[name]
	if !ok {
		return client.Options{}, Usagef("context %q not found", name).
			Advise("List contexts with `berth context ls`, or add one with `berth login ADDRESS`")
	}
	return login.options(), nil
}

func (l *savedLogin) options() client.Options {
	return client.Options{
		Addr:      l.Address,
		Socket:    l.Socket,
		Token:     l.Token,
		CAHash:    l.CAHash,
		CAFile:    l.CAFile,
		Workspace: l.Workspace,
	}
}

// endpoint returns the login's address or socket, whichever is set.
func (l *savedLogin) endpoint() string { return cmp.Or(l.Address, l.Socket) }
