package web

import (
	"fmt"
	"testing"

	"github.com/chromedp/chromedp"

	"berth/model"
	"berth/test/support/browser"
	"berth/test/support/daemon"
)

// TestFrame uses what all screens have: the keys, Find, Undo, Back, the colours, and the menu of the user.
func TestFrame(t *testing.T) {
	t.Parallel()
	d := daemon.New(t)
	d.Up()
	d.Prepare()
	d.As("anna", model.RoleMember)
	d.CreateTemplate(model.Template{Name: "notebook", Spec: model.Spec{VolumePath: "/data"}})
	d.Create("nb", "notebook")
	nb := d.WaitFor("nb", "running")
	p := newPage(t, d)
	p.signIn(d.Client, "instances")
	p.do("the sentences", browser.SeeText("1 instance running"), browser.SeeText("Your instance nb is running"))
	p.useKeys(nb)
	p.undoStop()
	p.goBack()
	p.changeUser()
}

// showsScreen waits until a screen is drawn.
func showsScreen(path, text string) browser.Step {
	return chromedp.Steps(browser.WaitFor(fmt.Sprintf(`location.pathname === %q`, "/ui/"+path)), browser.SeeText(text))
}

func hasFocus(selector string) browser.Step {
	return browser.WaitFor(fmt.Sprintf(`document.activeElement.matches(%q)`, selector))
}

func (p *page) useKeys(nb *model.Instance) {
	p.t.Helper()
	p.do("j", browser.Type("j"), showsScreen("jobs", "No jobs yet"))
	p.do("/ without a search field", browser.Type("/"), hasFocus(".finder input"), browser.Type("anna jobs"), browser.SeeText("anna All jobs"), browser.Type("\r"),
		browser.WaitFor(`location.search === "?owner=anna" && !document.querySelector("dialog")`))
	p.do("i", browser.Type("i"), showsScreen("instances", "1 instance running"))
	p.do("keys in the search field are text", browser.Type("/"), hasFocus(`input[type="search"]`),
		browser.Type("tim"), showsScreen("instances", "No matching instances"))
	p.do("Ctrl K", chromedp.KeyEvent("k", chromedp.KeyModifiers(chromedp.ModifierCtrl)), hasFocus(".finder input"), browser.Type("nb"),
		browser.WaitFor(`document.querySelector('.finder [aria-selected="true"] b')?.innerText === "nb"`), browser.Type("\r"),
		browser.WaitFor(fmt.Sprintf(`location.pathname === "/ui/instances/%s" && !document.querySelector("dialog")`, nb.ID)))
	p.do("n", browser.Script(`document.activeElement.blur()`), browser.Type("n"), showsScreen("create", "Summary"), hasFocus(`input[name="name"]`))
}

// undoStop stops nb in the list. Undo starts a new run, which has the files of the stopped run.
func (p *page) undoStop() {
	p.t.Helper()
	p.d.Execute("nb", "echo kept > /data/notes")
	p.do("the stop", browser.Open(p.address("instances")), browser.SeeText("Running"),
		chooseIn(`button[aria-label="More actions for nb"]`, "Stop"),
		browser.SeeText("Stopped nb. Files are kept."), browser.SeeText("In-memory state is lost."))
	p.d.WaitStatus("nb", model.StatusStopped, "stop_requested")
	p.do("Undo", browser.ClickText("Undo"), browser.SeeText("Restarting nb"))
	p.d.WaitFor("nb", "running")
	if notes := p.d.Execute("nb", "cat /data/notes"); notes != "kept" {
		p.t.Errorf("after Undo, the file has %q", notes)
	}
	p.do("the message ends",
		browser.Script(`document.querySelectorAll(".toast > i").forEach((bar) => bar.getAnimations()[0].finish())`),
		browser.WaitFor(`!document.querySelector(".toast")`))
}

// goBack leaves the middle of a long, filtered and sorted list.
func (p *page) goBack() {
	p.t.Helper()
	for i := range 60 { // all wait for the GPU of nb
		if _, err := p.d.Client.Instances.Create(p.t.Context(), daemon.NewInstance(fmt.Sprint("run-", i), "demo", 8)); err != nil {
			p.t.Fatal(err)
		}
	}
	isAtPlace := browser.WaitFor(`scrollY === 1500 && location.search === "?q=run-&sort=-Name" &&
		document.querySelector('tr[aria-rowindex="36"] a')?.innerText === "run-25"`)
	p.do("the middle of the list", browser.Open(p.address("instances?q=run-&sort=-Name")),
		browser.SeeText("60 of 61 instances"), browser.Script(`scrollTo(0, 1500)`), isAtPlace)
	p.do("an instance", browser.ClickText("run-25"), browser.WaitFor(`document.querySelector("h1")?.innerText === "run-25" && scrollY === 0`))
	p.do("Back", browser.Script(`history.back()`), isAtPlace)
	p.do("a reload", browser.Script(`document.isOld = true; location.reload()`), browser.WaitFor(`!document.isOld`), isAtPlace)
}

// changeUser opens anna's address from "berth ui" in the browser of the admin.
func (p *page) changeUser() {
	p.t.Helper()
	p.do("the dark theme", browser.Open(p.address("people")), browser.Click(`button[aria-label^="Account menu for"]`), browser.ClickText("Dark"),
		browser.Open(p.address("people?tab=members")), browser.SeeText("1 member"),
		browser.WaitFor(`getComputedStyle(document.documentElement).colorScheme === "dark"`))
	p.do("the first member has the first colour", browser.WaitFor(`/ 75\)$/.test(document.querySelector('.who[title="anna"]')?.style.getPropertyValue("--c"))`))
	key, err := p.d.Client.CreateKey(p.t.Context(), model.CreateKeyRequest{Kind: model.KeyUser, User: "anna"})
	if err != nil {
		p.t.Fatal(err)
	}
	anna := p.d.WithKey(key.Secret)
	code, err := anna.CreateLoginCode(p.t.Context())
	if err != nil {
		p.t.Fatal(err)
	}
	p.do("the address of another user", browser.Script(fmt.Sprintf(`location.hash = "code=%s"`, code.Code)),
		browser.SeeText("Already signed in as"), browser.SeeText("code is for anna"))
	p.do("the sign-out", browser.ClickText("Sign out"), browser.SeeText("Sign in to berth"))
	p.signIn(anna, "nodes")
	p.do("the other user", browser.See(`button[aria-label="Account menu for anna"]`))
}
