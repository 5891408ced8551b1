package web

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"regexp"
	"testing"

	"github.com/chromedp/chromedp"

	"berth/api/client"
	"berth/model"
	"berth/test/browser"
	"berth/test/daemon"
)

var listAll = client.ListOptions{Limit: 500}

// screens are the paths of the screens.
var screens = []string{"", "instances", "jobs", "hosts", "money", "people", "create"}

// TestScreens opens each screen as each role, in a wide and in a narrow window. axe-core finds no problem for
// people who use a keyboard or a screen reader. build/web has the pictures.
func TestScreens(t *testing.T) {
	t.Parallel()
	d := daemon.New(t)
	d.Up()
	d.Prepare()
	owner, member := d.As("olga", model.RoleOwner), d.As("mary", model.RoleMember)
	d.Create("nb", "demo")
	d.WaitFor("nb", "running")
	d.Run("reserve", "1", "--for", "5h", "--for-user", "mary", "--name", "thesis", "--from", "+20h")
	d.Run("reserve", "2", "--for", "8h", "--for-workspace", "default", "--name", "course", "--from", "+2d")
	rules, err := os.ReadFile("../../web/node_modules/axe-core/axe.min.js")
	if err != nil {
		t.Fatalf("%v: make build installs the packages of the page", err)
	}
	for _, user := range []struct {
		role string
		c    *client.Client
	}{{"admin", d.Client}, {"owner", owner}, {"member", member}} {
		p := newPage(t, d)
		p.signIn(user.c, "")
		p.do("the timeline shows the reservations", browser.WaitFor(`document.querySelectorAll('.timeline .period').length === 2`))
		for _, width := range []int64{1280, 390} {
			for _, screen := range screens {
				name := fmt.Sprintf("%s-%s-%d", user.role, screen, width)
				p.do(name, chromedp.EmulateViewport(width, 860), browser.Open(p.address(screen)), browser.See("main h1"), isQuiet)
				p.checkAccessibility(name, string(rules))
				if err := p.b.Screenshot("../../build/web/" + name + ".png"); err != nil {
					t.Error(err)
				}
			}
		}
	}
}

// isQuiet waits until the page has read its data: no request has ended in the last 300 ms.
var isQuiet = browser.WaitFor(`document.readyState === 'complete' &&
	performance.now() - Math.max(...performance.getEntriesByType('resource').map((request) => request.responseEnd)) > 300`)

// checkAccessibility runs the rules of axe-core on the current screen.
func (p *page) checkAccessibility(screen, rules string) {
	p.t.Helper()
	p.do(screen, browser.Script(rules), browser.Script(`axe.run().then((result) => {
		window.problems = JSON.stringify(result.violations.map((problem) => ({ rule: problem.id, help: problem.help, elements: problem.nodes.map((node) => node.html) })));
	})`), browser.WaitFor(`window.problems !== undefined`))
	text, err := p.b.Text(`window.problems`)
	if err != nil {
		p.t.Fatal(err)
	}
	var problems []struct {
		Rule, Help string
		Elements   []string
	}
	if err := json.Unmarshal([]byte(text), &problems); err != nil {
		p.t.Fatal(err)
	}
	for _, problem := range problems {
		p.t.Errorf("%s: %s (%s): %q", screen, problem.Help, problem.Rule, problem.Elements)
	}
}

// The first visit loads little, so that the page also opens quickly over a slow connection.
func TestFirstLoad(t *testing.T) {
	t.Parallel()
	d := daemon.New(t)
	d.Up()
	page, size := load(t, "http://"+d.HTTP+"/ui/")
	for _, file := range regexp.MustCompile(`/ui/[^"]+`).FindAllString(page, -1) {
		_, more := load(t, "http://"+d.HTTP+file)
		size += more
	}
	if size > 150_000 {
		t.Errorf("the first visit loads %d bytes", size)
	}
}

// load returns the content of a file, and the compressed size.
func load(t *testing.T, address string) (content string, size int) {
	t.Helper()
	for _, encoding := range []string{"identity", "gzip"} {
		r, err := http.NewRequestWithContext(t.Context(), http.MethodGet, address, nil)
		if err != nil {
			t.Fatal(err)
		}
		r.Header.Set("Accept-Encoding", encoding)
		answer, err := http.DefaultClient.Do(r)
		if err != nil {
			t.Fatal(err)
		}
		body, err := io.ReadAll(answer.Body)
		_ = answer.Body.Close()
		if err != nil || answer.StatusCode != http.StatusOK {
			t.Fatalf("%s: %s, %v", address, answer.Status, err)
		}
		if encoding == "identity" {
			content = string(body)
		}
		size = len(body)
	}
	return content, size
}
