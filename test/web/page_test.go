package web

import (
	"fmt"
	"strings"
	"testing"

	"berth/api/client"
	"github.com/chromedp/chromedp"

	"berth/model"
	"berth/test/support/browser"
	"berth/test/support/daemon"
	"berth/test/support/tier"
)

// The first minutes of a researcher: the command line opens the page, and the page creates an
// instance, shows its start, opens a terminal, and stops the instance.
func TestFromCreateToStop(t *testing.T) {
	tier.Gate(t)
	t.Parallel()
	d := daemon.New(t)
	d.Up()
	d.Prepare()
	p := newPage(t, d)
	opened := strings.Fields(d.Run("ui", "--no-open"))
	u := p.address("")
	u.Fragment = strings.TrimPrefix(opened[0], u.String()+"#")
	p.do("the timeline", browser.Open(u), browser.SeeText("All 8 GPUs free"))

	p.do("the form", browser.ClickText("New run"), browser.Click(`input[value="demo"]`),
		browser.Fill(`input[name="name"]`, "nb"), browser.Fill(`input[name="memory"]`, "0.125"), browser.Fill(`input[name="storage"]`, "0.0625"),
		setValue(`select[name="idle-timeout"]`, "4h"), browser.SeeText("--idle-timeout 4h"), browser.SeeText("Starts now"), browser.ClickText("Create instance"))
	p.do("its start", browser.SeeText("Running"))
	if inst := d.WaitFor("nb", "running"); inst.Resources.MemoryMiB != 128 || inst.Resources.GPUCount != 1 {
		t.Errorf("created with %+v", inst.Resources)
	}

	p.do("a command in the terminal", browser.ClickText("Terminal"), browser.See(`.terminal-frame[data-state="open"]`),
		browser.Script(`document.querySelector('.xterm-helper-textarea').focus()`), browser.SeeText("#"),
		browser.Type("echo $((6*7)) berths\r"), browser.SeeText("42 berths"))

	p.do("the stop", browser.ClickText("Stop"), browser.SeeText("Your instance stopped at")) // "Stopped" appears before the end of the run
	d.WaitStatus("nb", model.StatusStopped, "stop_requested")

	replace := func(name, text string) {
		input := `input[name="` + name + `"]`
		p.do("the new "+name, browser.See(input), browser.Script(`document.querySelector('`+input+`').select()`), browser.Fill(input, text))
	}
	p.do("the dialog", choose("Edit"))
	replace("name", "larger")
	replace("memory", "0.25")
	p.do("an unrelated change just before the save", browser.Script(`{
		const send = window.fetch;
		window.fetch = async (...args) => {
			const request = new Request(...args), headers = new Headers(request.headers);
			headers.delete("If-Match");
			if (request.method === "PATCH") await send(request.url, { method: "PATCH", headers, body: '{"description": "from another tab"}' });
			return send(request);
		};
	}`))
	p.do("the change", browser.SeeText("--name larger --memory 0.25GiB"), browser.ClickText("Save"), browser.WaitFor(`!document.querySelector("dialog[open]")`))
	if inst := d.WaitFor("larger", "stopped"); inst.Resources.MemoryMiB != 256 || inst.Description != "from another tab" {
		t.Errorf("changed to %+v with description %q", inst.Resources, inst.Description)
	}
}

// A restart of berthd is a short notice. The page stays as it is, also what the user has typed, and then
// shows new changes.
func TestRestartOfBerthd(t *testing.T) {
	t.Parallel()
	d := daemon.New(t)
	d.Up()
	d.Prepare()
	d.Create("nb", "demo")
	d.WaitFor("nb", "running")
	p := newPage(t, d)
	p.signIn(d.Client, "instances")
	p.do("the list", browser.SeeText("Running"), browser.Fill(`input[type="search"]`, "n"))

	d.Kill()
	d.Wait()
	p.do("the notice", browser.SeeText("Disconnected from berth since"))
	d.Up()
	p.do("the connection is back", browser.WaitFor(`!document.body.innerText.includes("Disconnected from berth since")`),
		browser.Type("b"), browser.WaitFor(`document.querySelector('input[type="search"]').value === "nb"`))
	d.StopInstance("nb")
	p.do("a later change", browser.SeeText("Stopped"))
}

// A revoked key ends the session. After the next sign-in, the user is back at the same screen.
func TestSessionEnds(t *testing.T) {
	t.Parallel()
	d := daemon.New(t)
	d.Up()
	anna := d.As("anna", model.RoleMember)
	p := newPage(t, d)
	p.signIn(anna, "instances?status=STOPPED")
	keys, err := d.Client.Keys.List(t.Context(), listAll)
	if err != nil || len(keys.Items) != 1 {
		t.Fatalf("%d keys: %v", len(keys.Items), err)
	}
	if err := d.Client.Keys.Delete(t.Context(), keys.Items[0].ID); err != nil {
		t.Fatal(err)
	}
	p.do("the next request shows the sign-in", browser.ClickText("Jobs"), browser.SeeText("Sign in to berth"), browser.SeeText("revoked"))

	second, err := d.Client.CreateKey(t.Context(), model.CreateKeyRequest{Kind: model.KeyUser, User: "anna"})
	if err != nil {
		t.Fatal(err)
	}
	p.do("a wrong key", browser.Fill(`input[name="key"]`, "berth_wrong"), browser.ClickText("Sign in"), browser.See(`.field em`))
	p.do("the new key", browser.Script(`document.querySelector('input[name="key"]').select()`), browser.Type(second.Secret), browser.ClickText("Sign in"),
		browser.See("header.top"), browser.WaitFor(`location.pathname === "/ui/jobs"`))
}

// On a shared computer, a form with a token in it never reaches the next user.
func TestDraftStaysWithItsUser(t *testing.T) {
	t.Parallel()
	d := daemon.New(t)
	d.Up()
	d.Prepare()
	anna, bob := d.As("anna", model.RoleMember), d.As("bob", model.RoleMember)
	const isStored = `JSON.stringify(sessionStorage).includes("sk-private")`
	typeToken := chromedp.Steps(setValue(`textarea[name="command"]`, "train --token sk-private"), browser.WaitFor(isStored))
	p := newPage(t, d)
	p.signIn(anna, "create?kind=job")
	p.do("the draft", typeToken, reload, browser.SeeText("sk-private"), browser.ClickText("Jobs"))
	p.do("the session ends unnoticed", browser.Script(`fetch("/ui/session", { method: "DELETE" }).then(() => (window.hasEnded = true))`),
		browser.WaitFor(`window.hasEnded === true`))
	p.signIn(bob, "create?kind=job")
	p.do("the next user", browser.WaitFor(`document.querySelector('textarea[name="command"]')?.value === "" && !`+isStored))

	p.do("a sign-out in another tab", typeToken, browser.Script(`void (window.other = open("/ui/jobs"))`),
		browser.WaitFor(`(() => {
			const signOut = [...other.document.querySelectorAll("button")].find((e) => e.textContent === "Sign out");
			(signOut ?? other.document.querySelector("button.self"))?.click();
			return !!signOut;
		})()`),
		browser.WaitFor(`!`+isStored+` && !!document.querySelector('input[name="key"]')`))
}

// The form offers only images and volumes that berth will accept.
func TestFormOffersWhatTheUserMayUse(t *testing.T) {
	t.Parallel()
	d := daemon.New(t)
	d.Up()
	d.Prepare()
	anna, bob := d.As("anna", model.RoleMember), d.As("bob", model.RoleMember)
	d.CreateTemplate(model.Template{Name: "box", Kind: model.KindInteractive, Spec: model.Spec{
		Image: daemon.ImageName, VolumePath: "/data", StopGrace: new(int64(1)), Command: daemon.Shell("exec sleep 100000"),
	}})
	for name, c := range map[string]*client.Client{"annas": anna, "bobs": bob} {
		if _, err := c.Instances.Create(t.Context(), daemon.NewInstance(name, "box", 0)); err != nil {
			t.Fatal(err)
		}
		d.WaitFor(name, "running")
		if _, err := c.SaveImage(t.Context(), name, model.SaveImageRequest{Reference: name + ":1"}); err != nil {
			t.Fatal(err)
		}
		d.Run("rm", name, "--yes", "--wait")
	}
	offers := func(selector, want string) browser.Step {
		return browser.WaitFor(fmt.Sprintf(`[...document.querySelectorAll(%q)].map((o) => o.outerHTML.match(/annas|bobs/)).filter(Boolean).join() === %q`, selector, want))
	}
	p := newPage(t, d)
	p.signIn(anna, "create")
	p.do("her own", offers("#images option", "annas"), offers(`select[name="volume"] option`, "annas"))
}
