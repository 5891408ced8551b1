package web

import (
	"testing"

	"berth/model"
	"berth/test/browser"
	"berth/test/daemon"
)

// A browser without a window shows no notifications, so this class takes their place.
const fakeNotifications = `window.shown = []; window.asked = 0;
window.Notification = class {
  static permission = "default";
  static async requestPermission() { asked++; return this.permission = "granted"; }
  constructor(title, options) { shown.push(title + ": " + options.body); }
}`

// The page asks for the permission only after a click, and then shows the notifications of the user, also while hidden.
func TestNotifications(t *testing.T) {
	t.Parallel()
	d := daemon.New(t)
	d.Up()
	d.Prepare()
	anna, bob := d.As("anna", model.RoleMember), d.As("bob", model.RoleMember)
	if _, err := anna.Instances.Create(t.Context(), daemon.NewInstance("mine", "demo", 0)); err != nil {
		t.Fatal(err)
	}
	if _, err := bob.Instances.Create(t.Context(), daemon.NewInstance("other", "demo", 0)); err != nil {
		t.Fatal(err)
	}
	d.WaitFor("mine", "running")
	p := newPage(t, d)
	p.signIn(anna, "instances")
	p.do("the offer", browser.Script(fakeNotifications), browser.ClickText("mine"), browser.SeeText("Notify me"), browser.WaitFor(`asked === 0`))
	p.do("the permission", browser.ClickText("Notify me"), browser.WaitFor(`asked === 1 && !document.body.innerText.includes("Notify me")`),
		browser.Script(`Object.defineProperty(document, "hidden", { value: true })`))
	d.Run("instance", "rm", "other", "--yes")
	d.Run("stop", "mine")
	p.do("the notification", browser.WaitFor(`shown.length === 1 && shown[0].startsWith("instance mine was stopped: stopped by root")`))
}
