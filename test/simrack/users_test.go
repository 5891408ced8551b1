package simrack

import (
	"context"
	"path/filepath"
	"regexp"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"berth/cluster/notify/send"
	"berth/test/support/tier"
)

func wantRefusal(t *testing.T, u *User, part string, args ...string) {
	t.Helper()
	if text, err := u.TryBerth(t.Context(), args...); err == nil || !strings.Contains(text, part) {
		t.Errorf("berth %s: want a refusal with %q, got: %s", strings.Join(args, " "), part, text)
	}
}

// No kind of work of a removed member goes on or starts, also not after the restore of an older snapshot. A new person
// with the same name gets nothing, and the files can be handed over.
func TestRemovedMemberIsGone(t *testing.T) {
	tier.Invariant(t)
	var messages atomic.Int32
	notify := func(context.Context, send.Message) error { messages.Add(1); return nil }
	Run(t, Config{Servers: 1, Notify: notify}, func(t *testing.T, r *Rack) {
		root, snapshot := r.Hosts[0], filepath.Join(t.TempDir(), "snapshot")
		bob := root.AddMember("bob")
		bob.Berth("notify", "add", "https://chat.example.org/bob")
		submit(bob, "active", "--gpus", "2", "--restart", "on-failure:3", "--", "sleep", "9999")
		bob.AwaitRunning("active", 1)
		for name, flag := range map[string]string{"single": "--restart=on-failure:1", "sweep": "--array=1-20", "gang": "--gang=2", "next": "--after=active"} {
			submit(bob, name, flag, "--gpus", "1", "--", "sleep", "9999")
		}
		root.Berth("admin", "cluster", "snapshot", "save", snapshot)
		started, sent := len(root.Containers.Started()), messages.Load()

		list := root.Berth("member", "rm", "bob")
		for _, part := range []string{"5 running or queued instances", "1 volume owned by former:bob", "berth admin user rm bob"} {
			if !strings.Contains(list, part) {
				t.Errorf("the list lacks %q: %s", part, list)
			}
		}
		wantGone := func() {
			t.Helper()
			time.Sleep(time.Minute)
			if running := root.Containers.Running(); len(running) > 0 || len(root.Containers.Started()) > started {
				t.Fatalf("containers run (%v), or have started:\n%s", running, root.Berth("ps", "-a"))
			}
			wantRefusal(t, bob, "not found", "ps", "-w", "default")
			bob.Berth("whoami")
			wantRefusal(t, root.User, "was removed", "start", "active")
			wantRefusal(t, root.User, "was removed", "start", "sweep")
		}
		wantGone()
		root.Berth("admin", "cluster", "snapshot", "restore", snapshot, "--yes")
		wantGone()

		if list := root.Berth("admin", "user", "rm", "bob"); !strings.Contains(list, "1 API key") || !strings.Contains(list, "1 notification target") {
			t.Errorf("the list lacks the key or the webhook: %s", list)
		}
		wantRefusal(t, root.User, "user who was removed", "member", "add", "bob", "--key")
		root.Berth("admin", "user", "reinstate", "bob")
		newBob := root.AddMember("bob")
		wantRefusal(t, bob, "revoked", "whoami")
		wantRefusal(t, newBob, "belongs to former:bob", "logs", "former:bob/active")
		submit(newBob, "own", "--", "sleep", "1")
		time.Sleep(3 * time.Minute)
		if got := messages.Load() - sent; got != 1 {
			t.Errorf("the removed member got %d messages, want only the one about the removal", got)
		}
		root.Berth("transfer", "active", "--to", "bob")
		newBob.Berth("start", "active")
		newBob.AwaitRunning("active", 1)
	})
}

// A new person with the name of a removed member joins another workspace. The old key and the old webhook get nothing of
// this person, and a restore doesn't open a page that the removed member has made public.
func TestNameReturnsInAnotherWorkspace(t *testing.T) {
	var messages atomic.Int32
	notify := func(context.Context, send.Message) error { messages.Add(1); return nil }
	Run(t, Config{Servers: 1, Notify: notify}, func(t *testing.T, r *Rack) {
		root, snapshot := r.Hosts[0], filepath.Join(t.TempDir(), "snapshot")
		anna := root.AddMember("anna")
		root.Berth("member", "set", "anna", "admin")
		root.Berth("up", "-d", "nb", "--image", Image, "-p", "8888", "--", "sleep", "9999")
		anna.Berth("set", "root/nb", "--access", "web=public")
		anna.Berth("notify", "add", "https://chat.example.org/anna")
		root.Berth("admin", "cluster", "snapshot", "save", snapshot)
		sent := messages.Load()
		if list := root.Berth("member", "rm", "anna"); !strings.Contains(list, "1 public web app (nb)") {
			t.Errorf("the list lacks the page: %s", list)
		}
		root.Berth("admin", "cluster", "snapshot", "restore", snapshot, "--yes")
		if text := root.Berth("ps", "-a", "-o", "json"); strings.Contains(text, `"public"`) {
			t.Errorf("the page isn't closed: %s", text)
		}

		root.Berth("workspace", "create", "vision")
		wantRefusal(t, root.User, "already exists", "member", "add", "anna", "--key", "-w", "vision")
		root.Berth("admin", "user", "rm", "anna")
		root.AddMember("carl")
		root.Berth("admin", "cluster", "snapshot", "restore", snapshot, "--yes") // neither frees a name nor takes one back
		root.Berth("workspace", "create", "vision")
		wantRefusal(t, root.User, "already exists", "member", "add", "carl", "--key", "-w", "vision")
		root.Berth("admin", "user", "reinstate", "anna")
		login := root.Berth("member", "add", "anna", "--key", "-w", "vision")
		newAnna := root.newUser(apiPort, regexp.MustCompile(`berth_\w+`).FindString(login))
		submit(newAnna, "own", "--", "sleep", "1")
		newAnna.Berth("wait", "own")
		time.Sleep(3 * time.Minute)
		wantRefusal(t, anna, "revoked", "secret", "ls", "-w", "vision")
		if messages.Load() != sent {
			t.Error("the webhook of the removed member has got a message")
		}
	})
}

// An operator forbids ports and pages without a login, also for the instances that exist.
func TestRequireLogin(t *testing.T) {
	tier.Invariant(t)
	Run(t, Config{Servers: 1}, func(t *testing.T, r *Rack) {
		root := r.Hosts[0]
		bob := root.AddMember("bob")
		create := func(name, flags string) []string {
			return strings.Fields("up -d " + name + " --image " + Image + " " + flags + " -- sleep 9999")
		}
		wantPublished := func(attempt, want int) {
			t.Helper()
			bob.AwaitRunning("nb", attempt)
			ids, err := root.Networks.List(t.Context())
			r.Must(err)
			if open := openPorts(t, root); len(ids) != 1 || len(open) != want {
				t.Errorf("run %d has the networks %v and the open ports %v, want %d ports", attempt, ids, open, want)
			}
		}
		bob.Berth(create("nb", "-p 8888/ssh --access port:6006=public")...)
		wantPublished(1, 2)
		root.Berth("admin", "cluster", "set", "--require-login")
		time.Sleep(time.Second)
		wantPublished(1, 0)
		wantRefusal(t, bob, "public ports are disabled", create("second", "--access port:6006=public")...)
		wantRefusal(t, bob, "public web apps are disabled", create("second", "-p 8888 --access web=public")...)
		wantRefusal(t, bob, "public web apps are disabled", "set", "nb", "--access", "web=public")
		bob.Berth("restart", "nb")
		wantPublished(2, 0)
	})
}

func TestUnwantedMembershipRedirectsNothing(t *testing.T) {
	Run(t, Config{Servers: 1}, func(t *testing.T, r *Rack) {
		root := r.Hosts[0]
		anna, eve := root.AddMember("anna"), root.AddMember("eve")
		root.Berth("workspace", "create", "trap")
		root.Berth("workspace", "create", "lab")
		root.Berth("member", "set", "eve", "admin")
		root.Berth("member", "add", "eve", "--role", "admin", "-w", "trap")
		root.Berth("member", "add", "anna", "-w", "lab")
		root.Berth("member", "rm", "anna")
		wantWorkspace := func(slug, job string) {
			t.Helper()
			submit(anna, job, "--", "true")
			anna.Berth("get", job, "-w", slug)
			anna.Await(`"slug": "`+slug, "workspace", "get", "-o", "json")
		}
		for _, slug := range []string{"trap", "default"} {
			eve.Berth("member", "add", "anna", "-w", slug)
			wantWorkspace("lab", "despite-"+slug)
		}
		submit(anna, "visit", "-w", "default", "--", "true")
		wantWorkspace("lab", "after-visit")

		root.Berth("member", "rm", "anna", "-w", "lab")
		wantRefusal(t, anna, "Choose one with -w", "ps")
		wantRefusal(t, anna, "Choose one with -w", "workspace", "get")
		submit(anna, "move", "-w", "trap", "--", "true")
		wantWorkspace("trap", "after-move")
	})
}
