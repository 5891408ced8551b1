package cli

import (
	"cmp"
	"context"
	"fmt"
	"html"
	"net"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	goruntime "runtime"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"berth/api/client"
	"berth/cmd/berth/output"
	"berth/model"
)

// openTimeout limits how long a desktop may take to start a browser.
const openTimeout = 10 * time.Second

func UICommand(a *App) *cobra.Command {
	var noOpen bool
	c := &cobra.Command{
		Use:   "ui [INSTANCE]",
		Short: "Open the web page, or the page of an instance, signed in as you",
		Long: `Prints the address of the web page, or of an instance's page such as a notebook, and opens
the address in a browser, if this machine has a desktop. The address has a code that signs
you in once, within a minute.

On a machine without a browser, berth ui also prints the ssh command that makes the page
available on your own computer.`,
		Example: `  berth ui
  berth ui nb`,
		RunE: a.WithClient(func(c *cobra.Command, cl *client.Client, args []string) error {
			path := "/ui/"
			if len(args) > 0 {
				var err error
				if path, err = openingPath(c.Context(), cl, args[0]); err != nil {
					return err
				}
			}
			code, err := cl.CreateLoginCode(c.Context())
			if err != nil {
				return err
			}
			base := cmp.Or(cl.Address(), code.URL)
			if base == "" {
				return model.Errorf(model.CodeConflict, "berthd has no address for browsers: "+
					"set http_listen = \"127.0.0.1:7180\" in berthd.toml, or log in to the address of a server (berth login ADDRESS)")
			}
			page := strings.TrimRight(base, "/") + path + "#code=" + code.Code
			a.PrintLine("%s", page)
			if !noOpen && hasDesktop() && openBrowser(c.Context(), page) == nil {
				return nil
			}
			if command := tunnelCommand(base); command != "" {
				a.PrintNote("from another computer, first run there: %s", command)
			}
			return nil
		}),
	}
	c.Flags().BoolVar(&noOpen, "no-open", false, "only print the address")
	return c
}

// openingPath returns the path at berthd that sends a logged-in browser on to the first web page of an instance.
func openingPath(ctx context.Context, cl *client.Client, instance string) (string, error) {
	access, err := cl.InstanceAccess(ctx, instance)
	if err != nil {
		return "", err
	}
	for _, endpoint := range access.Endpoints {
		if page, err := url.Parse(endpoint.WebAppURL); err == nil && endpoint.WebAppURL != "" {
			label, _, _ := strings.Cut(page.Hostname(), ".")
			// again=1 keeps berthd from reloading the path. A reload would drop the login code in the URL's fragment.
			return "/ui/open?again=1&app=" + url.QueryEscape(label), nil
		}
	}
	if access.Status != model.StatusRunning {
		return "", model.Errorf(model.CodeConflict, "%s is %s: its page can only be opened while it runs", access.Name, strings.ToLower(string(access.Status)))
	}
	return "", model.Errorf(model.CodeConflict,
		"%s has no page with an address here: berth get %s shows how to reach its ports", access.Name, access.Name)
}

func hasDesktop() bool {
	hasDisplay := goruntime.GOOS != "linux" || os.Getenv("DISPLAY")+os.Getenv("WAYLAND_DISPLAY") != ""
	return hasDisplay && os.Getenv("SSH_CONNECTION") == ""
}

// openBrowser opens an address. Other users of this host can see command lines, so the browser gets the
// address in a file that only its owner can read.
func openBrowser(ctx context.Context, address string) error {
	dir, err := os.UserCacheDir()
	if err != nil {
		return err
	}
	file := filepath.Join(dir, "berth", "ui.html")
	text := fmt.Sprintf("<!doctype html><meta charset=utf-8><meta http-equiv=refresh content=\"0; url=%s\">\n", html.EscapeString(address))
	if err := output.WritePrivate(file, []byte(text)); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, openTimeout)
	defer cancel()
	switch goruntime.GOOS {
	case "darwin":
		return exec.CommandContext(ctx, "open", file).Run()
	case "windows":
		return exec.CommandContext(ctx, "rundll32", "url.dll,FileProtocolHandler", file).Run()
	}
	return exec.CommandContext(ctx, "xdg-open", file).Run()
}

// IsLoopback reports whether a host name or an IP address leads to the host that uses it.
func IsLoopback(host string) bool { return host == "localhost" || net.ParseIP(host).IsLoopback() }

// tunnelCommand returns the ssh command that forwards a loopback address of this host to another
// computer, or "" for any other address.
func tunnelCommand(address string) string {
	u, err := url.Parse(address)
	if err != nil || !IsLoopback(u.Hostname()) {
		return ""
	}
	host, _ := os.Hostname()                                                             // empty after an error
	if connection := strings.Fields(os.Getenv("SSH_CONNECTION")); len(connection) == 4 { // client, its port, this host, its port
		host = connection[2]
	}
	return fmt.Sprintf("ssh -N -L %s:%s %s@%s", u.Port(), u.Host, cmp.Or(os.Getenv("USER"), "USER"), cmp.Or(host, "HOST"))
}
