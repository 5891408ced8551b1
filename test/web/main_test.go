// Package web tests the web UI in a real browser, with a real berthd and real containers.
package web

import (
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"berth/api/client"
	"berth/test/support/browser"
	"berth/test/support/daemon"
	"berth/test/support/need"
	"berth/test/support/tier"
)

func TestMain(m *testing.M) {
	tier.Full(m, "ui")

	_, err := os.Stat("../../web/dist/index.html")
	need.That(m, err == nil, `the web UI isn't built: run "make build"`)
	if _, err := browser.FindProgram(); err != nil {
		tier.Skip(m, err.Error())
	}

	os.Exit(daemon.Main(m, "web"))
}

// page is the web page of a daemon in a browser.
type page struct {
	t *testing.T
	d *daemon.Daemon
	b *browser.Browser
}

func newPage(t *testing.T, d *daemon.Daemon) *page {
	t.Helper()
	b, err := browser.New(browser.Options{})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(b.Close)
	p := &page{t, d, b}
	p.do("lasting messages", lastingToasts)
	return p
}

// lastingToasts keeps short messages and their button Undo on the screen, however slow the host is.
var lastingToasts = browser.OnEachPage(`{
	const sheet = new CSSStyleSheet();
	sheet.replaceSync(":root { --toast: 9999s }");
	document.adoptedStyleSheets = [sheet];
}`)

// address returns the URL of a screen, such as "nodes".
func (p *page) address(screen string) *url.URL {
	p.t.Helper()
	u, err := url.Parse("http://" + p.d.HTTP + "/ui/" + screen)
	if err != nil {
		p.t.Fatal(err)
	}
	return u
}

// signIn opens a screen with a one-time code of the user behind c.
func (p *page) signIn(c *client.Client, screen string) {
	p.t.Helper()
	code, err := c.CreateLoginCode(p.t.Context())
	if err != nil {
		p.t.Fatal(err)
	}
	u := p.address(screen)
	u.Fragment = "code=" + code.Code
	p.do("sign in", browser.Open(u), browser.See("header.top"))
}

// do runs steps. After a failure, build/web-failed-TEST.png shows the page.
func (p *page) do(what string, steps ...browser.Step) {
	p.t.Helper()
	if err := p.b.Do(steps...); err != nil {
		file := "../../build/web-failed-" + strings.ReplaceAll(p.t.Name(), "/", "-") + ".png"
		p.t.Fatalf("%s: %v (%s shows the page: %v)", what, err, filepath.Base(file), p.b.Screenshot(file))
	}
}
