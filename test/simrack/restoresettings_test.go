package simrack

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

// saveSnapshot saves a snapshot, and returns a function that restores it.
func saveSnapshot(t *testing.T, root *Host) (restore func()) {
	file := filepath.Join(t.TempDir(), "snapshot")
	root.Berth("admin", "cluster", "snapshot", "save", file)
	return func() { root.Berth("admin", "cluster", "snapshot", "restore", file, "--yes") }
}

// wantOutput checks whether the output of a command has a text.
func wantOutput(t *testing.T, u *User, command, text string, want bool) {
	t.Helper()
	if out := u.Berth(strings.Fields(command)...); strings.Contains(out, text) != want {
		t.Errorf("berth %s has %q: %t, want %t:\n%s", command, text, !want, want, out)
	}
}

func TestRestoreBringsNoEarlierEnd(t *testing.T) {
	Run(t, Config{Servers: 1}, func(t *testing.T, r *Rack) {
		root := r.Hosts[0]
		for _, name := range []string{"kept", "reused"} {
			submit(root.User, name, waits, "--", "sleep", "1")
			root.Berth("rm", name, "--yes")
		}
		submit(root.User, "train", "--gpus", "1", "--max-duration", "20s", "--stop-grace", "3s", "--idle-timeout", "1h", "--lifetime", "2h",
			"--storage-policy", "delete", "--", "sleep", "900")
		run, _ := root.AwaitRunning("train", 1)
		submit(root.User, "paper", waits, "--", "sleep", "1")
		submit(root.User, "draft", waits, "--", "sleep", "1")
		root.Berth("admin", "node", "drain", root.Name, "--deadline", "20s")
		restore := saveSnapshot(t, root)
		root.Berth("admin", "node", "undrain", root.Name)
		root.Berth("set", "train", "--max-duration", "1h", "--idle-timeout", "2h", "--storage-policy", "retain")
		root.Berth("keep", "train", "--for", "11h")
		root.Berth("keep", "paper")
		root.Berth("keep", "draft", "--for", "400d")
		root.Berth("keep", "kept")
		submit(root.User, "new", "--volume", "reused", waits, "--", "sleep", "1")
		root.Berth("workspace", "set", "default", "--retention", "177d")
		before, err := root.Client().Instances.Get(t.Context(), "train")
		r.Must(err)
		time.Sleep(25 * time.Second)
		restore()
		time.Sleep(10 * time.Second)
		if hasEnded(root.User, run) {
			t.Error("the restore has ended the job")
		}
		for _, text := range []string{`"idle_timeout_seconds": 7200`, `"retain"`, before.ToBeDeletedAt.Format("T15:04:05")} {
			wantOutput(t, root.User, "get train -o json", text, true)
		}
		wantOutput(t, root.User, "get paper -o json", `"keep": true`, true)
		wantOutput(t, root.User, "get draft -o json", `"kept_until"`, true)
		wantOutput(t, root.User, "get train -o json", "drained", false)
		wantOutput(t, root.User, "volume ls -o json", "purge_at", false)
		wantOutput(t, root.User, "workspace get default -o json", `"value": 177`, true)
	})
}

func TestRestoreReopensNothing(t *testing.T) {
	Run(t, Config{Servers: 1}, func(t *testing.T, r *Rack) {
		root, file := r.Hosts[0], filepath.Join(t.TempDir(), "secret")
		fay, bob := root.AddMember("fay"), root.AddMember("bob")
		setSecret := func(name, value string) {
			r.Must(os.WriteFile(file, []byte(value), 0o600))
			root.Berth("secret", "set", name, "--shared", "--from-file", file)
		}
		setSecret("TOKEN", "leaked")
		setSecret("GONE", "only copy")
		root.Berth("member", "set", "fay", "admin")
		root.Berth("up", "-d", "nb", "--image", Image, "-p", "8888", "--access", "web=public", "--", "sleep", "9999")
		root.Berth("set", "nb", "--access", "web=bob,fay")
		restore := saveSnapshot(t, root)
		root.Berth("set", "nb", "--access", "web=fay")
		root.Berth("member", "set", "fay", "member")
		root.Berth("workspace", "block", "bob")
		root.Berth("admin", "cluster", "set", "--require-login")
		root.Berth("secret", "rm", "GONE", "--shared")
		setSecret("TOKEN", "replaced")
		restore()
		for text, want := range map[string]bool{`"public"`: false, `"bob"`: false, `"fay"`: true} {
			wantOutput(t, root.User, "get nb -o json", text, want)
		}
		wantOutput(t, root.User, "secret ls", "GONE", true)
		wantRefusal(t, fay, "belongs to", "stop", "root/nb")
		wantRefusal(t, bob, "blocked", "up", "-d", "own", "--image", Image, "--", "sleep", "1")
		wantRefusal(t, fay, "public web apps are disabled", "up", "-d", "open", "--image", Image, "-p", "80", "--access", "web=public", "--", "sleep", "1")
		submit(fay, "reader", "--secret", "TOKEN", waits, "--", "sleep", "1")
		if all := root.Containers.Started(); !strings.Contains(strings.Join(all[len(all)-1].Env, " "), "TOKEN=replaced") {
			t.Error("the job lacks the new value of the secret")
		}
	})
}

func TestRestoreLeavesAnOwner(t *testing.T) {
	Run(t, Config{Servers: 1}, func(t *testing.T, r *Rack) {
		root := r.Hosts[0]
		fay, _ := root.AddMember("fay"), root.AddMember("bob")
		root.Berth("member", "set", "bob", "owner")
		restore := saveSnapshot(t, root)
		root.Berth("member", "set", "fay", "owner")
		root.Berth("member", "set", "bob", "member")
		restore()
		fay.Berth("member", "set", "bob", "owner")
	})
}
