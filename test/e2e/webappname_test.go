package e2e

import (
	"net"
	"net/url"
	"strings"
	"testing"

	"berth/test/support/browser"
)

// openByName opens a notebook by its name, without a port and a token: the browser gets the sign-in
// of berth, then the notebook, whose kernel needs a websocket.
func (d *daemon) openByName(t *testing.T) {
	t.Helper()
	r := d.RunWithInput("", append([]string{"up", "nb"}, exampleInstance...)...)
	if r.Code != 0 {
		t.Fatalf("create: exit code %d\n%s%s", r.Code, r.Stdout, r.Stderr)
	}
	_, port, err := net.SplitHostPort(d.HTTP)
	if err != nil {
		t.Fatal(err)
	}
	webApp := &url.URL{Scheme: "http", Host: "nb.localhost:" + port}
	wantText(t, r.Stdout, webApp.String())
	key := strings.TrimSpace(d.Run("key", "create", "--admin"))

	b := signInAtWebApp(t, webApp, key)
	browse(t, b, "the address with the id of the instance", browser.WaitFor(`/^[0-9a-f-]{36}\.localhost:`+port+`$/.test(location.host)`))
	newNotebook(t, b)

	address, err := url.Parse(strings.TrimSpace(d.Run("ui", "nb", "--no-open")))
	if err != nil {
		t.Fatal(err)
	}
	browse(t, newBrowser(t), "the address that berth ui prints", browser.Open(address), browser.See("#new-dropdown-button"))
}

// signInAtWebApp opens the page of a notebook, signs in with an API key, and waits for the files.
func signInAtWebApp(t *testing.T, webApp *url.URL, key string) *browser.Browser {
	t.Helper()
	b := newBrowser(t)
	browse(t, b, "sign in at "+webApp.String(), browser.Open(webApp), browser.Fill("input[name=key]", key),
		browser.Click("form button"), browser.See("#new-dropdown-button"))
	return b
}
