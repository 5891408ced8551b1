package e2e

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"berth/test/support/tier"
)

// TestInstanceOutlivesItsTag follows an instance while its tag is rebuilt, it is updated, and its image is withdrawn.
func TestInstanceOutlivesItsTag(t *testing.T) {
	tier.Full(t, "hosts")
	t.Parallel()
	l, d := newLab(t), newDaemon(t)
	d.Args = []string{"--config", l.config(d)}
	rebuild := func(version string) (reference, digest string) {
		return l.push("lab/py", "3", demo(t, "amd64", fileLayer(t, "version", []byte(version))))
	}
	image, _ := rebuild("v1")
	d.Up()
	d.RunWithInput(labPassword, "admin", "registry", "login", l.host, "-u", "ada", "--password-stdin")
	d.Run("up", "box", "--image", image, "--storage", "64MiB")
	d.Execute("box", "mkdir -p ~; echo notes >~/notes; echo tool >/etc/tool; rm /etc/group")
	d.StopInstance("box")

	_, second := rebuild("v2")
	d.Run("run", "job", "--image", image, "--storage", "64MiB", "--entrypoint", "", "--", "grep", "v2", "/version")
	wantText(t, d.Run("get", "box"), "a newer "+image, "berth start box --pull")
	l.down.Store(true)
	d.Run("start", "box", "--wait")
	equal(t, "after a colleague's job", d.Execute("box", "cat ~/notes /etc/tool /version"), "notes\ntool\nv1")

	l.down.Store(false)
	wantText(t, d.Run("restart", "box", "--pull", "--wait"), "/.berth/previous")
	equal(t, "after the update", d.Execute("box", "ls /etc/tool 2>/dev/null; cat ~/notes /version"), "notes\nv2")
	d.Execute("box", "echo second >/etc/second; rm /etc/group")
	d.StopInstance("box")

	d.Run("image", "withdraw", second, "--reason", "CVE-1")
	d.awaitNoImage(second)
	l.down.Store(true)
	wantFile := func(path, want string) {
		t.Helper()
		local := filepath.Join(t.TempDir(), "file")
		d.Run("cp", "box:"+path, local)
		if got, err := os.ReadFile(local); string(got) != want {
			t.Errorf("%s has %q (%v), want %q", path, got, err, want)
		}
	}
	wantFile("/root/notes", "notes\n")
	wantFile("/etc/second", "second\n")
	wantFile("/.berth/previous/"+regexp.MustCompile(`[0-9-]+_[0-9]+`).FindString(d.Run("ls", "box:/.berth/previous"))+"/etc/tool", "tool\n")
	d.Run("cp", "box:/.berth/previous", t.TempDir())
	if list := d.Run("ls", "box:/etc"); strings.Contains(list, "group") {
		t.Errorf("a deleted file is listed:\n%s", list)
	}
	said, err := d.Berth("start", "box")
	wantText(t, fmt.Sprint(said, err), "CVE-1", "berth start box --pull")

	l.down.Store(false)
	rebuild("v3")
	d.Run("start", "box", "--pull", "--wait")
	equal(t, "after the second update", d.Execute("box", "cat ~/notes /.berth/previous/*/etc/tool /.berth/previous/*/etc/second /version"),
		"notes\ntool\nsecond\nv3")
}

func (d *daemon) awaitNoImage(digest string) {
	d.T.Helper()
	d.Eventually("the node deletes the image", func(context.Context) error {
		if list := d.Run("image", "ls", "-o", "wide"); strings.Contains(list, digest) {
			return errors.New(list)
		}
		return nil
	})
}
