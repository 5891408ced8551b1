package e2e

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"berth/model"
	"berth/test/support/tier"
)

// TestFilesOfStoppedInstances checks that users reach the files of instances that don't run, and that the
// next start finds what was copied.
func TestFilesOfStoppedInstances(t *testing.T) {
	tier.Invariant(t)
	t.Parallel()
	d := newDaemon(t)
	d.Up()
	d.Prepare()
	d.CreateTemplate(model.Template{Name: "lab", Spec: model.Spec{VolumePath: "/data"}})
	d.CreateInstance("box", "lab", nil)
	d.CreateInstance("other", "lab", nil)
	d.WaitFor("box", "running")
	d.WaitFor("other", "running")
	d.Execute("box", "mkdir /data/deep && echo kept >/data/deep/file && echo tool >/etc/tool && ln -s /etc/passwd /data/deep/link")
	d.StopInstance("box")

	dir := t.TempDir()
	local := func(name, content string) string {
		path := filepath.Join(dir, name)
		if content != "" {
			if err := os.WriteFile(path, []byte(content), 0o600); err != nil {
				t.Fatal(err)
			}
		}
		return path
	}
	d.Run("cp", "box:/data/deep", "box:/etc/tool", dir)
	for name, want := range map[string]string{"deep/file": "kept\n", "tool": "tool\n"} {
		if text, err := os.ReadFile(local(name, "")); string(text) != want {
			t.Errorf("%s has %q, %v", name, text, err)
		}
	}
	if _, err := os.Lstat(local("deep/link", "")); err == nil {
		t.Error("a link that leads out of the copy was copied")
	}
	if list := d.Run("ls", "box:/data/deep"); !strings.Contains(list, " file\n") || !strings.Contains(list, " link -> /etc/passwd\n") {
		t.Errorf("the list of files is %q", list)
	}
	d.Run("cp", local("a", "1"), local("b", "2"), "box:/data")
	d.Run("cp", "box:/data/deep", "other:/data/moved") // from a stopped to a running instance
	equal(t, "a file in the other instance", d.Execute("other", "cat /data/moved/file"), "kept")
	d.StartInstance("box") // ends the file container
	equal(t, "the files after the next start", d.Execute("box", "cat /data/a /data/b /etc/tool; stat -c %u /data/a; ls -A /data | wc -l"), "12tool\n0\n3")
	d.Run("rm", "box", "other", "--yes", "--wait")
}
