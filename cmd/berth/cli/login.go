package cli

import (
	"cmp"
	"context"
	"net"
	"net/url"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"berth/api/client"
	"berth/model"
)

const (
	apiPort      = "7181"           // used if the user's address has no scheme or port
	loginTimeout = 15 * time.Second // per request
)

// LoginCommand returns the "berth login" command.
func LoginCommand(a *App) *cobra.Command {
	var name string
	var login savedLogin
	c := &cobra.Command{
		Use:   "login [ADDRESS]",
		Short: "Log in to a cluster with an API key",
		Long: `Log in to the cluster at ADDRESS, or to this node's cluster if you omit it. The API key
is read from BERTH_TOKEN, a prompt or stdin. To get a key, ask an admin to run:
berth member add YOU --key

You don't need to be root or in the berth group. Remote logins require tls.api in
berthd.toml on the server.

If the server uses the cluster's own CA, berth asks you to confirm the CA fingerprint
before it sends your key. Compare it with the output of berth status on a server, or
pass it with --ca-hash. Later connections trust only that CA.

Logins are saved in ~/.config/berth/config.toml, readable only by you.`,
		Example: `  berth login
  berth login gpu.lab
  berth login https://gpu.example.com
  berth login 10.0.0.1:7181 --ca-hash 3f1c… --name lab <key.txt`,
		ValidArgsFunction: cobra.NoFileCompletions,
		RunE: func(c *cobra.Command, args []string) (err error) {
			if a.Addr != "" || a.contextName != "" {
				return Usagef("--addr and --context don't apply to a new login").
					Advise("Pass the address as an argument, and name the context with --name")
			}
			if len(args) > 0 && a.Socket != "" {
				return Usagef("can't combine an address with --socket")
			}

			socket := cmp.Or(a.Socket, a.Env.Get("BERTH_SOCKET"))
			switch {
			case len(args) > 0:
				login.Address, err = parseClusterAddress(args[0])
			case socket == "" && !client.CanRunDaemon:
				return Usagef("a cluster address is required because berthd runs only on Linux").
					Advise("To log in: `berth login ADDRESS`")
			default:
				login.Socket, err = a.Env.Abs(cmp.Or(socket, client.DefaultAPISocket))
			}
			if err != nil {
				return err
			}
			return logIn(c.Context(), a, name, login)
		},
	}

	c.Flags().StringVar(&name, "name", "", "context name (default: the cluster name)")
	c.Flags().StringVar(&login.CAHash, "ca-hash", "", "expected SHA-256 fingerprint of the server's CA")
	c.Flags().StringVar(&login.CAFile, "ca-file", "", "PEM file with CA certificates to trust for this cluster")
	c.MarkFlagsMutuallyExclusive("ca-hash", "ca-file")
	return c
}

// RemoteLogin returns the command for logging in from another machine, or "" if the API isn't reachable remotely.
func RemoteLogin(s *model.Overview) string {
	switch {
	case s.Address == "":
		return ""
	case s.Authority == "":
		return "berth login " + s.Address
	}
	return "berth login " + s.Address + " --ca-hash " + s.Authority
}

// parseClusterAddress turns an address that the user typed into a URL. A bare host name defaults to HTTPS on apiPort.
// An address that starts with https:// defaults to port 443 instead, as it would in a browser.
func parseClusterAddress(typed string) (string, error) {
	hasScheme := strings.Contains(typed, "://")
	if !hasScheme {
		typed = "https://" + typed
	}

	u, err := url.Parse(typed)
	if err != nil || u.Hostname() == "" || strings.Trim(u.Path, "/") != "" {
		return "", Usagef("invalid cluster address %q (expected e.g. gpu.lab or 10.0.0.1:%s)", typed, apiPort)
	}

	// Require HTTPS even for a loopback address, where any local user could listen while berthd is stopped.
	if u.Scheme != "https" {
		return "", Usagef("refusing to send your API key unencrypted to %s", typed).
			Advise("Use https://, or omit the address if you're on a cluster node")
	}

	if u.Port() == "" && !hasScheme {
		u.Host = net.JoinHostPort(u.Hostname(), apiPort)
	}
	return u.Scheme + "://" + u.Host, nil
}

// logIn verifies the API key with the cluster, saves the login under name, and makes it the current context. If name
// is empty, it uses the cluster's name.
func logIn(ctx context.Context, a *App, name string, login savedLogin) error {
	saved, err := loadLogins(a.Env)
	if err != nil {
		return err
	}

	if login.CAFile != "" {
		login.CAFile, err = a.Env.Abs(login.CAFile)
		if err != nil {
			return err
		}
	}

	status, err := authenticate(ctx, a, &login)
	if err != nil {
		return err
	}
	login.Workspace = a.workspace

	name = cmp.Or(name, status.Cluster.Name)
	if name == localContext {
		return Usagef("context name %q is reserved for berthd on this node", localContext).
			Advise("Choose another with --name")
	}

	if saved.Logins == nil {
		saved.Logins = map[string]savedLogin{}
	}
	saved.Logins[name] = login
	saved.Current = name
	if err := saved.save(); err != nil {
		return err
	}

	a.PrintLine("Logged in to cluster %s at %s (context %s)", status.Cluster.Name, login.endpoint(), name)
	for _, variable := range []string{"BERTH_SOCKET", "BERTH_ADDR"} {
		if a.Env.Get(variable) != "" {
			a.PrintNote("%s is set and overrides this login", variable)
			a.PrintNote("To clear it: %s", unsetCommand(variable))
		}
	}
	return nil
}

// authenticate verifies the server's certificate and then the API key, so that the key is only sent to a trusted
// server. It stores the key, and any CA fingerprint that the user confirmed, in login.
func authenticate(ctx context.Context, a *App, login *savedLogin) (*model.Overview, error) {
	o := login.options()
	requestCtx, cancel := context.WithTimeout(ctx, loginTimeout)
	untrustedCAHash, err := client.FetchAuthority(requestCtx, o)
	cancel()
	if err != nil {
		return nil, err
	}

	// The hash is empty if the server's certificate is already trusted. Otherwise the user has to confirm its CA.
	if untrustedCAHash != "" {
		if err := confirmAuthority(a, login.Address, untrustedCAHash); err != nil {
			return nil, err
		}
		login.CAHash = untrustedCAHash
		o.CAHash = untrustedCAHash
	}

	login.Token, err = readAPIKey(a, login.endpoint())
	if err != nil {
		return nil, err
	}

	o.Token = login.Token
	cl, err := client.New(o)
	if err != nil {
		return nil, err
	}
	defer cl.Close()

	requestCtx, cancel = context.WithTimeout(ctx, loginTimeout)
	defer cancel()
	return cl.Status(requestCtx)
}

// confirmAuthority asks the user to confirm the fingerprint of the cluster's own certificate authority.
func confirmAuthority(a *App, address, hash string) error {
	if !a.IsInteractive() {
		return Usagef("%s uses the cluster's own CA, which isn't trusted yet (fingerprint %s)", address, hash).
			Advise("If 'berth status' on a server shows the same fingerprint, add --ca-hash %s", hash)
	}
	return a.Confirm("%s uses the cluster's own CA (fingerprint %s). "+
		"Does 'berth status' on a server show the same fingerprint?", address, hash)
}

// readAPIKey returns the API key in BERTH_TOKEN, or else reads one from the terminal or standard input.
func readAPIKey(a *App, address string) (string, error) {
	if token := a.Env.Get("BERTH_TOKEN"); token != "" {
		return token, nil
	}

	key, err := a.ReadSecret("API key for "+address+": ", "")
	if err != nil {
		return "", err
	}

	// When the key is piped in, cmd.exe adds a space and PowerShell may add a byte order mark.
	key = strings.Trim(key, " \uFEFF")
	if key == "" {
		return "", Usagef("an API key is required (set BERTH_TOKEN or pipe it to stdin)").
			Advise("To get one, ask an admin to run: `berth member add YOU --key`")
	}
	return key, nil
}
