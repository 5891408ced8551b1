package web

import (
	"testing"

	"berth/model"
	"berth/test/support/browser"
	"berth/test/support/daemon"
)

// openCostsWithIdleGPUs opens the screen about money. All GPUs seem to be idle for an hour, and while window.isFrozen
// is set, the page gets the same list of instances again and again.
var openCostsWithIdleGPUs = browser.Script(`{
	const send = window.fetch;
	let instances;
	window.fetch = async (request) => {
		const { pathname } = new URL(request.url ?? request, location.href);
		if (pathname === '/berth/v1/instances' && window.isFrozen && instances) return instances.clone();
		const answer = await send(request);
		if (pathname === '/berth/v1/instances') instances = answer.clone();
		if (pathname !== '/berth/v1/devices/metrics') return answer;
		const page = await answer.json();
		for (const reading of page.items) reading.idle_since = new Date(Date.now() - 3600e3).toISOString();
		return Response.json(page);
	};
	document.querySelector('a[href="/ui/costs"]').click();
}`)

// TestCosts follows the costs of a running instance: they tick, have a forecast, and end when the owner stops it.
func TestCosts(t *testing.T) {
	t.Parallel()
	d := daemon.New(t)
	d.Up()
	d.Prepare()
	d.Run("admin", "price", "set", "gpu", "*", "3600") // a dollar a second
	mary, bob := d.As("mary", model.RoleMember), d.As("bob", model.RoleOwner)
	if _, err := mary.Instances.Create(t.Context(), daemon.NewInstance("nb", "demo", 1)); err != nil {
		t.Fatal(err)
	}
	d.WaitFor("nb", "running")

	p := newPage(t, d)
	p.signIn(bob, "people")
	p.do("the forecast and the person", browser.See(`a[href="/ui/costs"]`),
		openCostsWithIdleGPUs, browser.SeeText(": on track for about $"), browser.See(".costs-chart polygon"),
		browser.WaitFor(`document.querySelector('.costs-table tbody')?.innerText.includes('mary') === true`), browser.SeeText("$3,600/h"))
	const amount = `Number(document.querySelector('.costs-running .amount')?.innerText.replace(/[$,]/g, ''))`
	p.do("the cost grows without news from the server", browser.WaitFor(amount+` > 0`), browser.Script(`window.isFrozen = true; window.amounts = new Set()`),
		browser.WaitFor(`window.amounts.add(`+amount+`).size > 5`), browser.Script(`window.isFrozen = false`))
	p.do("a monthly budget", browser.ClickText("Edit"), field("Monthly budget (USD)", "9000000"), browser.ClickText("Save"),
		browser.SeeText("under the $9,000,000 budget"), browser.SeeText(", all members"))
	p.do("the projects", browser.ClickText("Projects"), browser.SeeText("No project"))
	p.do("the year", browser.ClickText("Year"), browser.WaitFor(`/^\d{4}, all users: .* so far$/.test(document.querySelector('h1').innerText)`))
	p.do("the year before", browser.Click(`button[aria-label="Previous year"]`),
		browser.WaitFor(`/^\d{4}, all users: (?!.* so far$)/.test(document.querySelector('h1').innerText)`))
	p.do("the file", browser.Script(`URL.createObjectURL = (file) => (file.text().then((text) => (window.csv = text)), 'blob:none')`),
		browser.Click(".head .action button"), browser.WaitFor(`window.csv?.startsWith('run,instance,workspace,user,') === true`))

	p = newPage(t, d)
	p.signIn(mary, "people")
	p.do("the owner gives the GPU back", browser.See(`a[href="/ui/costs"]`), openCostsWithIdleGPUs,
		browser.ClickText("Stop"), browser.SeeText("No active runs"))
	d.WaitFor("nb", "stopped")
}

// Every screen that forecasts costs shows that a spending limit will stop a sweep.
func TestSpendingLimitIsForecast(t *testing.T) {
	t.Parallel()
	d := daemon.New(t)
	d.Up()
	d.Prepare()
	d.Run("admin", "price", "set", "gpu", "*", "10")
	d.Run("workspace", "set", "default", "--spending-limit", "50")
	d.Run("run", "-d", "grid", "--sweep", "s=1,2", "--gpus", "1", "--image", daemon.ImageName,
		"--cpus", "0.25", "--memory", "128MiB", "--storage", "16MiB", "--stop-grace", "1s", "--", "sleep", "{s}00000")
	p := newPage(t, d)
	p.signIn(d.Client, "jobs/grid")
	p.do("the sweep", browser.SeeText("runs out around"))
	p.do("the home screen", browser.Open(p.address("")), browser.SeeText("budget runs out around"))
	p.do("the form", browser.Open(p.address("create?kind=job")), setValue(`input[name="image"]`, daemon.ImageName), smallSizes,
		setValue(`textarea[name="command"]`, "sleep {s}"), setValue(`textarea[name="sweep"]`, "s = 1..3"), browser.SeeText("Can't start now"))

	// The form has a forecast only for a sweep that can start.
	d.Run("stop", "grid", "--wait")
	p.do("the form's forecast", browser.SeeText("sooner if jobs run in parallel"))
}
