// Package lab starts berth's demo ("berthd run --demo") for browser tests and screenshots.
package lab

import (
	"bufio"
	"bytes"
	"context"
	"fmt"
	"net/url"
	"os/exec"
	"regexp"
	"strings"
	"syscall"
	"time"

	"github.com/chromedp/chromedp"

	"berth/api/client"
	"berth/test/support/browser"
)

// Lab is a running demo.
type Lab struct {
	SignIn *url.URL // the sign-in link that the demo printed
	Client *client.Client
	Env    []string // the environment variables that the demo printed for the berth client

	berthd *exec.Cmd
	stderr bytes.Buffer
}

// welcome matches the greeting that the demo prints. Its groups are the sign-in link, both exported variables together,
// the API address, and the token.
var welcome = regexp.MustCompile(`(?s) (http://\S+/demo/\S+).*export (BERTH_ADDR=(\S+) BERTH_TOKEN=(\S+))\n`)

// Start starts the berthd command, which must run the demo, and waits until the demo has printed its greeting.
func Start(berthd *exec.Cmd) (*Lab, error) {
	l := &Lab{berthd: berthd}
	berthd.Stderr = &l.stderr
	stdout, err := berthd.StdoutPipe()
	if err != nil {
		return nil, err
	}
	if err := berthd.Start(); err != nil {
		return nil, err
	}

	output := ""
	lines := bufio.NewScanner(stdout)
	for lines.Scan() {
		output += lines.Text() + "\n"
		m := welcome.FindStringSubmatch(output)
		if m == nil {
			continue
		}
		signInLink, variables, addr, token := m[1], m[2], m[3], m[4]

		l.SignIn, err = url.Parse(signInLink)
		if err != nil {
			return l, err
		}
		l.Env = strings.Fields(variables)
		l.Client, err = client.New(client.Options{Addr: addr, Token: token})
		return l, err
	}

	err = berthd.Wait()
	return nil, fmt.Errorf("the demo has ended (%v) without an address: %s%s", err, output, &l.stderr)
}

// Stop stops the demo as Ctrl-C does. It returns an error if the demo logged anything.
func (l *Lab) Stop() error {
	_ = l.berthd.Process.Signal(syscall.SIGINT) // if the demo has already exited, Wait reports how
	if err := l.berthd.Wait(); err != nil || l.stderr.Len() > 0 {
		return fmt.Errorf("the demo has ended with error %v and this log: %s", err, &l.stderr)
	}
	return nil
}

// Screen is a screen of the web UI.
type Screen struct {
	Name string
	Open browser.Step // opens the screen, and waits until the screen shows its data
}

// Screens returns every screen of the web UI, each with the browser step that opens it in this demo.
func (l *Lab) Screens(ctx context.Context) (screens []Screen, err error) {
	// Show the costs as of a week ago, so that the month has at least a week of data.
	weekAgo := time.Now().AddDate(0, 0, -7).Format(time.DateOnly)

	pages := []struct {
		name     string
		path     string // relative to /ui/
		instance string // if set, the name of the instance whose ID is appended to path
		text     string // appears on the screen once the data has loaded
	}{
		{"timeline", "", "", "pretrain-13b"},
		{"instances", "instances", "", "scratch"},
		{"instance", "instances/", "scratch", "H100"},
		{"service", "instances/", "chat", "/models/v1"},
		{"jobs", "jobs", "", "pretrain-7b"},
		{"job", "jobs/", "curlew/pretrain-7b", "torchrun"},
		{"sweep", "jobs/", "plover/lr-sweep", "Best"},
		{"nodes", "nodes", "", "h100-b"},
		{"costs", "costs?at=" + weekAgo, "", "curlew"},
		{"people", "people", "", "wigeon"},
		{"create", "create", "", "Jupyter"},
	}

	for _, page := range pages {
		if page.instance != "" {
			inst, err := l.Client.Instances.Get(ctx, page.instance)
			if err != nil {
				return nil, err
			}
			page.path += inst.ID
		}

		path, query, _ := strings.Cut(page.path, "?")
		address := &url.URL{Scheme: l.SignIn.Scheme, Host: l.SignIn.Host, Path: "/ui/" + path, RawQuery: query}
		open := chromedp.Steps(
			browser.Open(address),
			browser.SeeText(page.text),
			browser.WaitFor(`!document.querySelector('.bone')`), // no loading placeholders are left
		)
		screens = append(screens, Screen{Name: page.name, Open: open})
	}
	return screens, nil
}
