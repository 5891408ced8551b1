package cli

import (
	"cmp"
	"context"
	"fmt"
	"html"
	"net"
	"net/url"
	"os"
	"path/filepath"
	goruntime "runtime"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"berth/api/client"
	"berth/cmd/berth/local"
	"berth/cmd/berth/output"
	"berth/model"
)

// openTimeout limits how long to wait for the desktop to start a browser.
const openTimeout = 10 * time.Second

// UICommand returns the "berth ui" command.
func UICommand(a *App) *cobra.Command {
	var noOpen bool
	c := &cobra.Command{
		Use:   "ui [INSTANCE]",
		Short: "Open the web UI or an instance's web app in your browser",
		Long: `Open the web UI, or an instance's web app (e.g. a notebook), in your browser. The URL
signs you in automatically. It works once and expires after a minute.

On a machine without a browser, berth ui prints the URL and an ssh command that
forwards it to your own computer.`,
		Example: `  berth ui
  berth ui nb`,
		RunE: a.WithClient(func(c *cobra.Command, cl *client.Client, args []string) error {
			path := "/ui/"
			if len(args) > 0 {
				var err error
				path, err = webAppPath(c.Context(), cl, args[0])
				if err != nil {
					return err
				}
			}

			// The login code is a one-time credential in the URL that signs the browser in.
			code, err := cl.CreateLoginCode(c.Context())
			if err != nil {
				return err
			}

			base := cmp.Or(cl.Address(), code.URL)
			if base == "" {
				return model.Errorf(model.CodeConflict, "berthd isn't listening for HTTP connections").
					Advise("Set http_listen = \"127.0.0.1:7180\" in berthd.toml, or log in to a server: `berth login ADDRESS`")
			}

			page := strings.TrimRight(base, "/") + path + "#code=" + code.Code
			a.PrintLine("%s", page)

			// If the browser doesn't start, the user can still open the URL by hand.
			if !noOpen && hasDesktop(a.Env) {
				if err := openBrowser(c.Context(), a.Env, page); err == nil {
					return nil
				}
			}
			if command := tunnelCommand(a.Env, base); command != "" {
				a.PrintNote("To open it from another computer, run this there first: %s", command)
			}
			return nil
		}),
	}
	c.Flags().BoolVar(&noOpen, "no-open", false, "print the URL without opening a browser")
	return c
}

// webAppPath returns the path on berthd that redirects a signed-in browser to an instance's first web app.
func webAppPath(ctx context.Context, cl *client.Client, instance string) (string, error) {
	access, err := cl.InstanceAccess(ctx, instance)
	if err != nil {
		return "", err
	}

	for _, endpoint := range access.Endpoints {
		if endpoint.WebAppURL == "" {
			continue
		}
		page, err := url.Parse(endpoint.WebAppURL)
		if err != nil {
			continue // another endpoint may have a usable URL
		}

		// berthd identifies an app by the first label of its host name. Without again=1, berthd would have the browser
		// reload the path, which would drop the login code in the URL's fragment.
		label, _, _ := strings.Cut(page.Hostname(), ".")
		return "/ui/open?again=1&app=" + url.QueryEscape(label), nil
	}

	if access.Status != model.StatusRunning {
		return "", model.Errorf(model.CodeConflict, "can't open %s: it isn't running (status: %s)",
			access.Name, strings.ToLower(string(access.Status)))
	}

	return "", model.Errorf(model.CodeConflict, "%s has no web app URL", access.Name).
		Advise("To see how to reach its ports: `berth get %s`", access.Name)
}

// hasDesktop reports whether a browser started on this machine would appear in front of the user.
func hasDesktop(env local.Env) bool {
	hasDisplay := goruntime.GOOS != "linux" || env.Get("DISPLAY") != "" || env.Get("WAYLAND_DISPLAY") != ""
	return hasDisplay && env.Get("SSH_CONNECTION") == ""
}

// openBrowser opens a URL in the default browser. The URL contains a login code, and other users on this machine can
// see command lines, so the browser is instead started on a private HTML file that redirects to the URL.
func openBrowser(ctx context.Context, env local.Env, address string) error {
	dir, err := env.CacheDir()
	if err != nil {
		return err
	}

	file := filepath.Join(dir, "berth", "ui.html")
	text := fmt.Sprintf("<!doctype html><meta charset=utf-8><meta http-equiv=refresh content=\"0; url=%s\">\n",
		html.EscapeString(address))
	if err := output.WritePrivate(file, []byte(text)); err != nil {
		return err
	}

	ctx, cancel := context.WithTimeout(ctx, openTimeout)
	defer cancel()

	switch goruntime.GOOS {
	case "darwin":
		return env.Command(ctx, "open", file).Run()
	case "windows":
		return env.Command(ctx, "rundll32", "url.dll,FileProtocolHandler", file).Run()
	}
	return env.Command(ctx, "xdg-open", file).Run()
}

// IsLoopback reports whether host is "localhost" or a loopback IP address.
func IsLoopback(host string) bool { return host == "localhost" || net.ParseIP(host).IsLoopback() }

// tunnelCommand returns the ssh command that makes a loopback address on this machine reachable from another one. It
// returns "" for any other address.
func tunnelCommand(env local.Env, address string) string {
	u, err := url.Parse(address)
	if err != nil || !IsLoopback(u.Hostname()) {
		return ""
	}

	host, _ := os.Hostname() // if this fails, the command gets a placeholder

	// SSH_CONNECTION is "CLIENT_IP CLIENT_PORT SERVER_IP SERVER_PORT". Prefer the address that the user connected to.
	connection := strings.Fields(env.Get("SSH_CONNECTION"))
	if len(connection) == 4 {
		host = connection[2]
	}

	user := cmp.Or(env.Get("USER"), "USER")
	return fmt.Sprintf("ssh -N -L %s:%s %s@%s", u.Port(), u.Host, user, cmp.Or(host, "HOST"))
}
