package containerd

import (
	"fmt"
	"os"
	"slices"
	"testing"
	"testing/fstest"

	"berth/internal/secretscan"
	"berth/runtime"
	"berth/test/support/ociarchive"
)

func TestSharedCode(t *testing.T) {
	f := newFixture(t, ociarchive.Options{})
	secrets := map[string][]string{"kept": {"k-0123456789abcdef"}, "deleted": {"d-fedcba9876543210"}}
	unpack := func() string {
		dir := t.TempDir()
		err := os.CopyFS(dir, fstest.MapFS{
			"group": {Data: []byte("uploaded\n")}, "p/lib/key": {Data: []byte(secrets["kept"][0])}, "p/env": {Data: []byte(secrets["deleted"][0])},
		})
		if err != nil {
			t.Fatal(err)
		}
		return dir
	}
	disk, code := newDisk(t, 64), unpack()
	for _, step := range []struct{ id, disk, code, script, want string }{
		{"first", disk, code, "echo mine >>group; rm p/env; mv p/lib p/moved;", "uploaded\nmine\np/moved/key\n"},
		{"sibling", newDisk(t, 64), code, "", "uploaded\np/env\np/lib/key\n"},
		{"elsewhere", disk, unpack(), "", "uploaded\nmine\np/moved/key\n"},
	} {
		spec := onDisk(step.id, step.disk, "cd /etc;"+step.script+"cat group; find p -type f | sort; ls passwd >/dev/null")
		spec.Code, spec.Mounts[0].Target = step.code, "/etc" // the image has files there
		if got := f.output(spec); got != step.want {
			t.Errorf("%s: got %q, want %q", step.id, got, step.want)
		}
	}
	if exists(disk + "/data/p/moved/key") {
		t.Error("the rename failed, so mv made a copy")
	}

	search := func(id, disk string) []secretscan.Finding {
		spec := onDisk(id, disk, "true")
		spec.Code, spec.Root = code, runtime.RootInspect
		if _, err := f.Create(t.Context(), spec); err != nil {
			t.Fatal(err)
		}
		defer f.Delete(t.Context(), id) //nolint:errcheck // unmounting the disk would fail
		found, err := f.FindSecretsOnDisk(t.Context(), id, secretscan.NewSearch(secrets))
		if err != nil {
			t.Fatal(err)
		}
		return found
	}
	if found := search("used", disk); !slices.Equal(found, []secretscan.Finding{{Secret: "kept", File: "/data/p/moved/key"}}) {
		t.Errorf("found %v", found)
	}
	if found := search("unused", newDisk(t, 64)); len(found) != 2 {
		t.Errorf("on the disk of a job that never started, found %v", found)
	}
}

// A job that has filled its disk must be able to restart and delete files.
func TestSharedCodeOnFullDisk(t *testing.T) {
	f := newFixture(t, ociarchive.Options{})
	disk, code := newDisk(t, 32), t.TempDir()
	if err := os.CopyFS(code, fstest.MapFS{"p/main": {}}); err != nil {
		t.Fatal(err)
	}
	const fill = "cat /dev/zero >big; sync; i=0; while echo x >$i; do i=$((i+1)); done; sync; while mkdir d$i; do i=$((i+1)); done;"
	for i, script := range []string{"{ " + fill + " } 2>/dev/null", "true", "rm big main && echo x >new"} {
		spec := onDisk(fmt.Sprint("full-", i), disk, "cd /workspace/p; "+script+" && echo ok")
		spec.Code = code
		if got := f.output(spec); got != "ok\n" {
			t.Fatalf("container %d wrote %q", i, got)
		}
	}
}
