package web

import (
	"testing"

	"berth/api/client"
	"berth/model"
	"berth/test/support/browser"
	"berth/test/support/daemon"
)

// A browser without a window shows no notifications, so this class takes their place.
const fakeNotifications = `window.shown = []; window.asked = 0;
window.Notification = class {
  static permission = "default";
  static async requestPermission() { asked++; return this.permission = "granted"; }
  constructor(title, options) { shown.push(title + ": " + options.body); }
}`

// The page asks for the permission only after a click, and then shows the notifications of the user: also while hidden,
// also for the time without a connection, and only one for a whole array.
func TestNotifications(t *testing.T) {
	t.Parallel()
	d := daemon.New(t)
	d.Up()
	d.Prepare()
	anna, bob := d.As("anna", model.RoleMember), d.As("bob", model.RoleMember)
	submit := func(by *client.Client, name, line string, array *model.ArraySpec) {
		job := daemon.NewInstance(name, "demo", 0)
		job.Kind, job.Command, job.JobArray = model.KindJob, daemon.Shell(line), array
		if _, err := by.Instances.Create(t.Context(), job); err != nil {
			t.Fatal(err)
		}
	}
	// The start of a job is a notification only if the host was slow.
	hasShown := func(titles string) browser.Step {
		return browser.WaitFor(`shown.map((text) => text.split(":")[0]).filter((title) => !title.endsWith(" started")).join() === "` + titles + `"`)
	}
	submit(anna, "mine", "sleep 1000", nil)
	submit(bob, "other", "sleep 1000", nil)
	d.WaitFor("mine", "running")
	p := newPage(t, d)
	p.signIn(anna, "jobs")
	p.do("the offer", browser.Script(fakeNotifications), browser.ClickText("mine"), browser.SeeText("Notify me when it finishes"), browser.WaitFor(`asked === 0`))
	p.do("the permission", browser.ClickText("Notify me when it finishes"), browser.SeeText("Notifications are on"), browser.WaitFor(`asked === 1`))

	p.do("no network", browser.Script(`window.realFetch = fetch; window.fetch = () => Promise.reject(new TypeError("no network")); undefined`))
	d.Kill()
	d.Wait()
	d.Up()
	d.Run("rm", "other", "--yes")
	d.StopInstance("mine")
	p.do("the missed end", browser.Script(`Object.defineProperty(document, "hidden", { value: true }); window.fetch = realFetch; undefined`),
		hasShown("job mine is stopping,job mine was stopped"),
		browser.WaitFor(`shown.at(-1).includes("requested by root") && document.title === "● job mine was stopped"`))

	submit(anna, "sweep", "true", &model.ArraySpec{Indexes: "0-1"})
	p.do("the end of an array", hasShown("job mine is stopping,job mine was stopped,array sweep succeeded"))
}
