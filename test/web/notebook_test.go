package web

import (
	"fmt"
	"net/url"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/chromedp/chromedp"

	"berth/model"
	"berth/test/support/browser"
	"berth/test/support/daemon"
)

// choose clicks on an item in the menu of an instance's screen.
func choose(item string) browser.Step {
	return chooseIn(`.head button[aria-label^="More actions"]`, item)
}

// chooseIn clicks on an item in the menu of a button. A menu closes when new content scrolls the page, and is then
// opened again.
func chooseIn(button, item string) browser.Step {
	return browser.WaitFor(fmt.Sprintf(`(() => {
		const button = document.querySelector(%q), menu = button.popoverTargetElement;
		if (!menu.matches(":popover-open")) button.click();
		const found = [...menu.querySelectorAll("button")].find((e) => e.innerText.trim() === %q && e.checkVisibility() && !e.disabled);
		found?.click();
		return found !== undefined;
	})()`, button, item))
}

// enter gives a value to an input or a select.
func enter(selector, expression string) browser.Step {
	return browser.WaitFor(fmt.Sprintf(`(() => {
		const input = document.querySelector(%q), value = %s;
		input.value = value;
		for (const type of ["input", "change"]) input.dispatchEvent(new Event(type, { bubbles: true }));
		return input.value === value;
	})()`, selector, expression))
}

// GPUs count as idle only after minutes, so this script adds idle time to the real answers about the timeline.
const idleTimeline = `window.realFetch = fetch;
window.fetch = async (request) => {
  const answer = await realFetch(request);
  if (!request.url?.includes("/timeline")) return answer;
  const timeline = await answer.json();
  for (const run of timeline.nodes.flatMap((host) => host.runs)) run.idle = [{ gpus: run.gpus, from: run.from, cost_micro_usd: 6440000 }];
  return Response.json(timeline);
}; undefined`

// A day with a notebook: its screen, a longer time, a visitor, a stop with Undo, and the hand-over.
func TestInstanceScreen(t *testing.T) {
	t.Parallel()
	d := daemon.New(t)
	d.Up()
	d.Prepare()
	d.Run("admin", "price", "set", "gpu", daemon.RunJSON[[]struct{ Type string }](d, "admin", "device", "ls")[0].Type, "36")
	d.Run("workspace", "set", "default", "--spending-limit", "90000")
	d.CreateTemplate(model.Template{Name: "notebook", Kind: model.KindInteractive, Spec: model.Spec{
		Image: daemon.ImageName, VolumePath: "/data", StopGrace: new(int64(1)), Ports: []model.Port{{Name: "web", Number: "8080", Protocol: "HTTP"}},
		Command: daemon.Shell(`echo "results of anna" >/data/index.html; exec httpd -f -p 8080 -h /data`), Probe: &model.Probe{Port: "8080"},
	}})
	anna, bob := d.As("anna", model.RoleMember), d.As("bob", model.RoleMember)
	request := daemon.NewInstance("nb", "notebook", 1)
	request.IdleTimeout, request.MaxDuration = new(int64(3*3600)), new(int64(12*3600))
	if _, err := anna.Instances.Create(t.Context(), request); err != nil {
		t.Fatal(err)
	}
	nb := d.WaitFor("nb", "running")
	p, q := newPage(t, d), newPage(t, d)
	p.signIn(anna, "instances/"+nb.ID)
	p.checkNotebookScreen()

	large, err := bob.Instances.Create(t.Context(), daemon.NewInstance("large", "demo", 8))
	if err != nil {
		t.Fatal(err)
	}
	q.signIn(bob, "instances/"+large.ID)
	q.do("the wait", browser.SeeText("Your instance is next in the queue. It should start around"), browser.SeeText("Blocked by anna's nb"))
	q.do("the deletion asks", choose("Delete"), browser.ClickText("Delete large"), browser.SeeText("large was deleted"))

	p.do("keep it", browser.ClickText("Keep running…"), enter(`input[name="until"]`, `new Date(Date.now() + 3 * 86400000).toISOString().slice(0, 16)`),
		browser.SeeText("The time limit increases to"), browser.ClickText("Keep running"), browser.WaitFor(`!document.querySelector("dialog")`))
	run, err := anna.Runs.Get(t.Context(), nb.Run)
	if err != nil || run.KeptUntil.Sub(nb.CreatedAt) < 48*time.Hour || run.LatestEnd().Before(run.KeptUntil) {
		t.Fatalf("the kept run is %+v (%v)", run, err)
	}

	p.checkVisit(q)
	p.do("give back", browser.ClickText("Stop"), browser.SeeText("Your notebook stopped at"), browser.SeeText("(requested by anna)"),
		browser.ClickText("Undo"), browser.SeeText("across 2 runs"), browser.SeeText("Open notebook"))

	p.do("a bookmark while it's stopped", browser.ClickText("Stop"),
		browser.SeeText("Your notebook stopped at"), browser.Open(p.address("open?app=nb")), browser.ClickText("Start"), browser.SeeText("Open notebook"))

	p.do("a member can't hand over", browser.ClickText("Share"), browser.SeeText("Share nb"), browser.SeeText("bob"),
		browser.WaitFor(`!document.querySelector('select[aria-label="New owner"]')`))
	d.Run("member", "set", "anna", "admin")
	p.do("hand over", browser.Open(p.address("instances/nb")), browser.ClickText("Share"), enter(`select[aria-label="New owner"]`, `"bob"`),
		browser.Click(`input[name="delete-logins"]`), browser.ClickText("Stop and transfer to bob"), browser.SeeText("bob's notebook hasn't been started"))
	q.do("the new owner", browser.Open(q.address("instances/nb")), browser.ClickText("Start"), browser.SeeText("Open notebook"))
}

// checkNotebookScreen looks at the screen of the running notebook.
func (p *page) checkNotebookScreen() {
	p.t.Helper()
	const cost = `document.querySelector(".figures .amount").innerText`
	p.do("the figures", browser.SeeText("Your notebook"), browser.SeeText("Files are kept."),
		browser.SeeText("$36.00 per hour"), browser.SeeText("left of $90,000"),
		browser.SeeText("ssh nb.berth"), browser.SeeText("GPU memory"), browser.See(`a.primary[href="/ui/open?app=nb"]`), browser.See(".life-band path"))
	p.do("the cost grows", browser.Script(`window.cost = `+cost), browser.WaitFor(cost+` !== window.cost`))
	p.do("idle", browser.Script(idleTimeline), browser.Script(`document.dispatchEvent(new Event("visibilitychange"))`),
		browser.SeeText("hasn't used its GPU since"), browser.SeeText("if still idle"),
		browser.See(`.life-band svg[aria-label*="idle"][aria-label*="$6.44"]`))
	rules, err := os.ReadFile("../../web/node_modules/axe-core/axe.min.js")
	if err != nil {
		p.t.Fatal(err)
	}
	for _, width := range []int64{390, 1440} {
		p.do("no scrollbars", chromedp.EmulateViewport(width, 900), browser.WaitFor(`document.documentElement.scrollWidth <= innerWidth &&
			[...document.querySelectorAll(".tabs")].every((tabs) => tabs.scrollHeight <= tabs.clientHeight && tabs.scrollWidth <= tabs.clientWidth)`))
		p.checkAccessibility(fmt.Sprint("the notebook at ", width), string(rules))
	}
	p.do("real answers", browser.Script(`window.fetch = realFetch; undefined`))
}

// checkVisit lets the user of another browser into the notebook, and takes that back.
func (p *page) checkVisit(visitor *page) {
	p.t.Helper()
	p.do("the address", browser.ClickText("Share"), browser.See("dialog .copyline code"))
	text, err := p.b.Text(`document.querySelector("dialog .copyline code").textContent`)
	if err != nil {
		p.t.Fatal(err)
	}
	address, err := url.Parse(text)
	if err != nil || !strings.HasPrefix(address.Host, "nb.") {
		p.t.Fatalf("the address is %q (%v)", text, err)
	}
	visitor.do("not invited", browser.Open(address), browser.SeeText("you don't have access"))
	p.do("let in", enter(`select[aria-label="Member to share with"]`, `"bob"`), browser.ClickText("Grant access"), browser.SeeText("Revoke"))
	visitor.do("the visit", browser.Open(address), browser.SeeText("results of anna"))
	p.do("take back", browser.ClickText("Revoke"), browser.WaitFor(`!document.querySelector("dialog").innerText.includes("Revoke")`),
		browser.Click(`dialog button[aria-label="Close"]`), browser.WaitFor(`!document.querySelector("dialog")`))
	visitor.do("the end of the visit", browser.Script(`location.reload()`), browser.SeeText("you don't have access"))
}
