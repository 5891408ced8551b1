package integration

import (
	"strings"
	"testing"
	"testing/synctest"

	"berth/api"
	"berth/model"
	"berth/test/support/tier"
)

// The next person at a shared computer finds the cookies of the web apps that the last one opened.
func TestSignOutEndsWebApps(t *testing.T) {
	tier.Invariant(t)
	p := newWebAppRig(t, "")
	lab, laptop := p.ann, p.signedIn("ann")
	atHome, _ := p.visit(laptop, "/")
	first, _ := p.visit(lab, "/")
	lab.signInWithKey(p.key(`{"kind":"user","user":"ann"}`).Secret)
	second, _ := p.visit(lab, "/")
	lab.signInWithKey(p.key(`{"kind":"user","user":"ann","read_only":true}`).Secret)
	wantOpen := func(webApp *browser) {
		t.Helper()
		if a := webApp.send("GET", "/files", ""); a.Status != 200 {
			t.Errorf("the web app: %d %s", a.Status, a.Body)
		}
	}
	wantOpen(first)
	wantOpen(second)

	if a := lab.send("DELETE", "/ui/session", ""); a.Status != 204 {
		t.Fatalf("sign-out: %d %s", a.Status, a.Body)
	}
	wantProblem(t, first.send("GET", "/files", ""), 401, model.CodeUnauthorized, "requires a login")
	wantProblem(t, second.send("GET", "/files", ""), 401, model.CodeUnauthorized, "requires a login")
	wantProblem(t, lab.send("GET", api.BasePath+"/me", ""), 401, model.CodeUnauthorized, "signed out") // a copy of the cookie
	wantOpen(atHome)

	lab.signInWithKey(p.key(`{"kind":"user","user":"ann"}`).Secret)
	again, _ := p.visit(lab, "/")
	wantOpen(again)
	wantProblem(t, first.send("GET", "/files", ""), 401, model.CodeUnauthorized, "requires a login")
}

// Jupyter's Log Out only deletes its own cookie, and berth would hand the token to the next visitor.
func TestLogoutOfWebAppSignsOut(t *testing.T) {
	p := newWebAppRig(t, "")
	notebook, _ := p.visit(p.ann, "/")
	notebook.send("GET", "/logout", "", "Sec-Fetch-Site", "cross-site", "Sec-Fetch-Mode", "navigate", "Sec-Fetch-Dest", "document")
	if a := notebook.send("GET", "/files", ""); a.Status != 200 {
		t.Fatalf("another site's link signed the visitor out: %d %s", a.Status, a.Body)
	}
	notebook.send("GET", "/logout", "")
	wantProblem(t, notebook.send("GET", "/files", ""), 401, model.CodeUnauthorized, "requires a login")
	wantProblem(t, p.ann.send("GET", api.BasePath+"/me", ""), 401, model.CodeUnauthorized, "signed out")
}

func TestSignOutWithoutALeader(t *testing.T) {
	b := &browser{rig: newRig(t)}
	b.signIn(`{"code":"` + b.code().Code + `"}`)
	b.Down = model.Errorf(model.CodeUnavailable, "no leader")
	a := b.send("DELETE", "/ui/session", "")
	wantProblem(t, a, 503, model.CodeUnavailable, "couldn't sign you out of your notebooks")
	if set := a.Header.Get("Set-Cookie"); !strings.HasPrefix(set, "berth_session=;") {
		t.Errorf("the session cookie stays: %q", set)
	}
}

// Terminals and WebSockets in other tabs end the same way as this stream.
func TestSignOutEndsStreams(t *testing.T) {
	tier.Invariant(t)
	synctest.Test(t, func(t *testing.T) {
		b := &browser{rig: newRig(t)}
		b.signIn(`{"code":"` + b.code().Code + `"}`)
		ended := make(chan testResponse, 1)
		go func() { ended <- b.send("GET", api.BasePath+"/events/stream", "") }()
		synctest.Wait()
		endedEarly := len(ended) > 0

		b.send("DELETE", "/ui/session", "")
		if synctest.Wait(); endedEarly || len(ended) == 0 {
			t.Error("the stream doesn't end with the sign-out")
		}
	})
}
