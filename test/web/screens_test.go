package web

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/chromedp/chromedp"

	"berth/api/client"
	"berth/model"
	"berth/test/support/browser"
	"berth/test/support/daemon"
)

var listAll = client.ListOptions{Limit: 500}

// screens are the paths of the screens.
var screens = []string{"", "instances", "jobs", "nodes", "costs", "people", "create", "compare", "help"}

// TestScreens opens each screen as each role, in a wide and in a narrow window, light and dark. No screen has a stray
// scrollbar, and axe-core finds no problem for people who use a keyboard or a screen reader.
// build/web has the pictures.
func TestScreens(t *testing.T) {
	t.Parallel()
	d := daemon.New(t)
	d.Up()
	d.Prepare()
	owner, member := d.As("olga", model.RoleOwner), d.As("mary", model.RoleMember)
	d.Create("nb", "demo")
	nb := d.WaitFor("nb", "running")
	d.Run("admin", "reservation", "create", "1", "--for", "5h", "--for-user", "mary", "--name", "thesis", "--from", "+20h")
	d.Run("admin", "reservation", "create", "2", "--for", "8h", "--for-workspace", "default", "--name", "course", "--from", "+2d")
	rules, err := os.ReadFile("../../web/node_modules/axe-core/axe.min.js")
	if err != nil {
		t.Fatalf("%v: make build installs the packages of the page", err)
	}
	for turn, user := range []struct {
		role string
		c    *client.Client
	}{{"admin", d.Client}, {"owner", owner}, {"member", member}} {
		p := newPage(t, d)
		p.signIn(user.c, "")
		p.do("the timeline shows the reservations", browser.WaitFor(`document.querySelectorAll('section.reserved li').length === 2`))
		paths := screens
		if user.role == "admin" {
			paths = slices.Concat(screens, []string{"instances/" + nb.ID, "nodes/" + nb.LatestRun.Node, "people?tab=keys", "people?tab=audit"})
		}
		for i, window := range windows {
			for _, screen := range paths {
				name := fmt.Sprintf("%s-%s-%d", user.role, regexp.MustCompile(`/.*|\?tab=`).ReplaceAllString(screen, "_"), window.width)
				// Each screen is checked once in each theme, and the roles differ in which window is dark.
				theme := []string{"light", "dark"}[(i+turn)%2]
				p.do(name, chromedp.EmulateViewport(window.width, window.height), browser.PreferTheme(theme), browser.Open(p.address(screen)),
					browser.See("main h1"), browser.WaitFor(`!document.querySelector("main .bone")`), isQuiet)
				p.checkLook(name)
				p.checkAccessibility(name, string(rules))
				if err := p.b.Screenshot("../../build/web/" + name + ".png"); err != nil {
					t.Error(err)
				}
			}
		}
	}
}

var windows = []struct{ width, height int64 }{{1440, 900}, {390, 844}}

// flaws is a script that lists stray scrollbars, and the words on a screen that are meant for programs. Only high
// boxes, such as a log, may have a scrollbar of their own, and nothing may scroll sideways.
const flaws = `(() => {
	const found = [];
	const probe = document.body.appendChild(document.createElement("div"));
	probe.style.cssText = "overflow: scroll; width: 50px";
	if (probe.clientWidth === 50) found.push("the browser hides scrollbars");
	probe.remove();
	const page = document.documentElement;
	if (page.scrollWidth > page.clientWidth) found.push("the page is " + page.scrollWidth + " pixels wide");
	for (const e of document.body.querySelectorAll("*")) {
		const { overflowX, overflowY, scrollbarWidth } = getComputedStyle(e);
		const has = (overflow, isLarger) => overflow === "scroll" || (overflow === "auto" && isLarger);
		const isStray = has(overflowX, e.scrollWidth > e.clientWidth) || (has(overflowY, e.scrollHeight > e.clientHeight) && e.clientHeight < 150);
		if (isStray && scrollbarWidth !== "none" && e.checkVisibility()) found.push("a scrollbar in " + e.outerHTML.slice(0, 120));
	}
	const texts = document.createTreeWalker(document.querySelector("main"), NodeFilter.SHOW_TEXT);
	while (texts.nextNode()) {
		const { data, parentElement: parent } = texts.currentNode;
		const isRaw = /\b(RUNNING|PENDING|STOPPED|FAILED|[A-Z]+_[A-Z_]+|\w+_(milli|mib|usd)|[0-9a-f]{8}-[0-9a-f]{4}-)/.test(data);
		if (isRaw && parent.checkVisibility() && !parent.closest("code, pre, .mono, .log")) found.push("the text " + data);
	}
	return found.join("; ");
})()`

// checkLook waits until the current screen has no flaws.
func (p *page) checkLook(screen string) {
	p.t.Helper()
	if err := p.b.Do(browser.WaitFor(flaws + ` === ""`)); err != nil {
		found, err := p.b.Text(flaws)
		p.t.Fatalf("%s: %s (%v)", screen, found, err)
	}
}

// isQuiet waits until the page has read its data: no request has ended in the last 300 ms.
var isQuiet = browser.WaitFor(`document.readyState === 'complete' &&
	performance.now() - Math.max(...performance.getEntriesByType('resource').map((request) => request.responseEnd)) > 300`)

// checkAccessibility runs the rules of axe-core on the current screen.
func (p *page) checkAccessibility(screen, rules string) {
	p.t.Helper()
	// The blocks of a log have the same elements, and thousands of lines take minutes. The last block stands for all.
	p.do(screen, browser.Script(rules), browser.Script(`window.problems = undefined;
	axe.run({ exclude: ['.log-block:has(~ .log-block)'] }, { resultTypes: ['violations'] }).then((result) => {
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

// TestFirstLoad checks that the page opens quickly over a slow connection. The first paint needs only the document,
// which fits into the first packets of a connection. A second round trip brings all that the frame needs.
func TestFirstLoad(t *testing.T) {
	t.Parallel()
	d := daemon.New(t)
	d.Up()
	site := "http://" + d.HTTP
	page, size := load(t, site+"/ui/")
	head, body, _ := strings.Cut(page, "<body>")
	if size > 10_000 || strings.Contains(head, `rel="stylesheet"`) || !strings.Contains(head, ".brand{") || !strings.Contains(body, `class="brand"`) {
		t.Errorf("the document of %d bytes can't paint by itself: %s", size, page)
	}
	for _, file := range regexp.MustCompile(`/ui/[^"]+`).FindAllString(page, -1) {
		content, more := load(t, site+file)
		size += more
		for _, chunk := range regexp.MustCompile(`(?:from|import)"\./([^"]+)"`).FindAllStringSubmatch(content, -1) {
			if !strings.Contains(page, chunk[1]) {
				t.Errorf("%s needs a further round trip for %s", file, chunk[1])
			}
		}
	}
	if size > 150_000 {
		t.Errorf("the first visit loads %d bytes", size)
	}

	files, err := filepath.Glob("../../web/dist/*-*.gz")
	if err != nil || len(files) == 0 {
		t.Fatalf("the bundle has the files %v: %v", files, err)
	}
	whole := 0
	for _, file := range files {
		_, more := load(t, site+"/ui/"+strings.TrimSuffix(filepath.Base(file), ".gz"))
		whole += more
	}
	if whole > 300_000 {
		t.Errorf("the whole bundle has %d bytes", whole)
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
