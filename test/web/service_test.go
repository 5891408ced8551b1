package web

import (
	"net/url"
	"os/exec"
	"testing"

	"berth/model"
	"berth/test/support/browser"
	"berth/test/support/daemon"
	"berth/test/support/lab"
)

// TestSleepingService uses the demo lab, whose service is already asleep.
func TestSleepingService(t *testing.T) {
	t.Parallel()
	demo, err := lab.Start(exec.Command(daemon.Binary("berthd"), "run", "--demo"))
	if err != nil {
		t.Fatal(err)
	}
	defer func() {
		if err := demo.Stop(); err != nil {
			t.Error(err)
		}
	}()
	p := newPage(t, nil)
	open := func(path, query string) browser.Step {
		return browser.Open(demo.SignIn.ResolveReference(&url.URL{Path: path, RawQuery: query}))
	}
	screenshot := func(name string) {
		if err := p.b.Screenshot("../../build/web/" + name + ".png"); err != nil {
			t.Error(err)
		}
	}
	p.do("the list", browser.Open(demo.SignIn), browser.ClickText("Instances"), browser.SeeText("1 sleeping"), browser.SeeText("serves lab/chat-8b"))
	screenshot("services")
	p.do("its own status", browser.ClickText("Sleeping 1"), isFirstRow("chat"), rowsOf("table", "scratch", 0))
	p.do("how to call it", browser.ClickText("chat"), browser.SeeText("Your service has been asleep"), browser.SeeText("/models/v1"), browser.SeeText("/services/chat"))
	screenshot("service")

	p.do("a member's view", open("", "as=grebe"), browser.ClickText("Instances"), browser.ClickText("chat"),
		browser.SeeText("tern's service has been asleep"),
		browser.SeeText("/models/v1"), browser.See(`a[href="/ui/open?app=chat"]`), browser.WaitFor(`!document.body.innerText.includes("•••")`))
	p.do("opening wakes it", open("/ui/open", "app=chat"), browser.SeeText("port 8000 of the instance"))
	p.do("the owner's view", browser.Open(demo.SignIn), open("/ui/instances/chat", ""), browser.SeeText("Your service has been running"))
	screenshot("service-awake")

	putToSleep := func() {
		p.do("Sleep", browser.ClickText("Sleep"), browser.SeeText("Your service has been asleep"), browser.SeeText("put to sleep by tern"))
	}
	putToSleep()
	p.do("Start wakes it", browser.ClickText("Start"), browser.SeeText("Your service has been running"))
	putToSleep()
	p.do("Stop ends the sleep", browser.ClickText("Stop and disable waking"), browser.SeeText("Your service is stopped (requested by tern). Requests won't start it."),
		browser.WaitFor(`!document.body.innerText.includes("Open web app")`))
}

func TestHomeScreenNamesAServiceThatIsDown(t *testing.T) {
	t.Parallel()
	d := daemon.New(t)
	d.Up()
	d.Prepare()
	d.Run("up", "-d", "chat", "-t", "demo", "--serve", "8000", "--", "true")
	d.WaitStatus("chat", model.StatusFailed, model.ReasonExited)

	p := newPage(t, d)
	p.signIn(d.Client, "")
	p.do("the warning", browser.ClickText("Details"), browser.SeeText("/chat is off after a failure (exited)"))
	if err := p.b.Screenshot("../../build/web/service-down.png"); err != nil {
		t.Error(err)
	}
}
