package faults

import (
	"context"
	"net/url"
	"slices"
	"testing"

	"berth/model"
	"berth/test/support/browser"
	"berth/test/support/hosts"
)

// An open web page survives the loss of the leader. The page then shows changes that came later, and what
// the user has typed is still there.
func TestUISurvivesLeaderFailure(t *testing.T) {
	tr := newFaultTest(t)
	if err := tr.rack.FormCluster(t.Context(), servers); err != nil {
		t.Fatal(err)
	}
	leader := tr.leader()
	other := slices.DeleteFunc(tr.servers(), func(h *hosts.Host) bool { return h == leader })[0]
	address, end, err := other.ForwardWeb()
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = end() }()
	b, err := browser.New(browser.Options{})
	if err != nil {
		t.Fatal(err)
	}
	defer b.Close()
	code, err := other.Client().CreateLoginCode(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	page := &url.URL{Scheme: "http", Host: address, Path: "/ui/costs", Fragment: "code=" + code.Code}
	if err := b.Do(browser.Open(page), browser.Click(`button[aria-label="Edit limits for workspace default"]`),
		browser.Fill(`dialog input`, "12.5")); err != nil {
		t.Fatal(err)
	}

	leader.Kill()
	if err := hosts.Eventually(t.Context(), func(ctx context.Context) error {
		_, err := other.Client().Workspaces.Create(ctx, model.CreateWorkspaceRequest{Slug: "after-the-loss"})
		return err
	}); err != nil {
		t.Fatal(err)
	}
	if err := b.Do(browser.WaitFor(`document.body.textContent.includes("after-the-loss")`),
		browser.WaitFor(`document.querySelector("dialog input").value === "12.5"`)); err != nil {
		t.Errorf("%v (%v)", err, b.Screenshot("../../build/web-failed-leader.png"))
	}
}
