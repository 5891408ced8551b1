package faults

import (
	"context"
	"net/url"
	"slices"
	"strings"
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
	b := tr.openUI(other, "costs")
	if err := b.Do(browser.Click(`button[aria-label="Edit limits for workspace default"]`),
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

// When a notebook's node dies, its owner continues from the latest backup without leaving the browser.
func TestUIContinuesOnAnotherNode(t *testing.T) {
	tr := newHosts(t, 0, 2)
	ctx, server, worker := t.Context(), tr.rack.Hosts[0], tr.rack.Hosts[1]
	tr.must(nil, tr.rack.FormCluster(ctx, 1))
	tr.startLab(worker)
	tr.must(server.Client().Nodes.Do(ctx, server.Name, "uncordon"))
	tr.must(server.Berth(ctx, "volume", "backup", "lab"))
	tr.awaitBackups(server, model.SubjectBlob, "docker.io/library/demo:latest", 3) // manifest, configuration and layer
	b := tr.openUI(server, "instances/lab?tab=backups")
	tr.must(nil, b.Do(browser.SeeText("Browse"), browser.WaitFor(`!document.body.innerText.includes("Continue on another node")`)))

	tr.must(nil, worker.PowerOff(ctx))
	if err := b.Do(browser.SeeText("Node lost"), browser.ClickText("Continue on another node…"), browser.SeeText("may still be running on unreachable node"),
		browser.ClickText("Restore and start"), browser.SeeText("until an admin runs berth admin node restore")); err != nil {
		t.Fatalf("%v (%v)", err, b.Screenshot("../../build/web-failed-continue.png"))
	}
	tr.must(server.Berth(ctx, "admin", "cluster", "set", "--trust-worker-volumes")) // the only node left is a server
	tr.must(nil, b.Do(browser.SeeText("has been running on "+server.Name), browser.WaitFor(`!document.body.innerText.includes("Continue on another node")`)))
	tr.awaitOutput(server, "berth exec lab -- cat /data/thesis", "thesis")
}

// openUI signs in to a host's web UI as an admin, and opens a screen.
func (tr *faultTest) openUI(h *hosts.Host, screen string) *browser.Browser {
	tr.Helper()
	address, end, err := h.ForwardWeb()
	if err != nil {
		tr.Fatal(err)
	}
	tr.Cleanup(func() { _ = end() })
	b, err := browser.New(browser.Options{})
	if err != nil {
		tr.Fatal(err)
	}
	tr.Cleanup(b.Close)
	code, err := h.Client().CreateLoginCode(tr.Context())
	if err != nil {
		tr.Fatal(err)
	}
	path, query, _ := strings.Cut(screen, "?")
	page := &url.URL{Scheme: "http", Host: address, Path: "/ui/" + path, RawQuery: query, Fragment: "code=" + code.Code}
	tr.must(nil, b.Do(browser.Open(page)))
	return b
}
