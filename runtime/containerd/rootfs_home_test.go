package containerd

import (
	"archive/tar"
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"berth/model/process"
	"berth/runtime"
	"berth/test/support/ociarchive"
)

// useImage replaces the image of the fixture by one with a new layer.
func (f *fixture) useImage(version string, o ociarchive.Options) {
	f.t.Helper()
	o.Files = map[string][]byte{"version": []byte(version + "\n"), "root/.profile": []byte(version + "\n"), "root/.deleted": nil}
	if _, err := f.Import(f.t.Context(), bytes.NewReader(demoArchive(f.t, o)), demoImage); err != nil {
		f.t.Fatal(err)
	}
}

func (f *fixture) wantOutput(id, disk, script, want string) {
	f.t.Helper()
	if got := strings.Join(strings.Fields(f.output(onDisk(id, disk, script))), " "); got != want {
		f.t.Errorf("%s: got %q, want %q", id, got, want)
	}
}

var imageOfAnna = ociarchive.Options{User: "berth", Env: []string{"HOME=/srv/anna"}, Entries: []tar.Header{
	{Typeflag: tar.TypeDir, Name: "srv/", Mode: 0o751, Uid: 7}, {Typeflag: tar.TypeDir, Name: "srv/anna/", Mode: 0o755, Uid: 1000},
}}

func TestHomeSurvivesAnotherImage(t *testing.T) {
	f, disk := newFixture(t, ociarchive.Options{}), newDisk(t, 64)
	f.useImage("v1", ociarchive.Options{})
	f.output(onDisk("v1", disk, "echo notes >~/notes; rm ~/.deleted; echo first >/etc/tool; chmod 600 /etc/tool; mkdir -p /home/ben; echo ben >/home/ben/f"))
	f.useImage("v2", ociarchive.Options{})
	f.wantOutput("v2", disk, "ls -A ~; cat ~/.profile /home/ben/f; test -e /etc/tool || echo second >/etc/tool", ".profile notes v2 ben")
	f.useImage("v3", imageOfAnna)
	f.wantOutput("v3", disk, "echo more >>~/notes; ls -A ~; cat ~/notes; stat -c '%u %a' /srv; cat /.berth/previous/*/etc/tool; rm -r /.berth/previous/*",
		"notes notes more 7 751 first second")
	// The data directory hides the home directory of this image.
	f.useImage("v4", ociarchive.Options{Env: []string{"HOME=/workspace"}})
	f.wantOutput("v4", disk, "cat /srv/anna/notes; ls /.berth/previous | wc -l", "notes more 1")
}

// A crash can leave the old layer alone, or beside a new layer that lacks the home directory.
func TestImageChangeContinuesAfterACrash(t *testing.T) {
	f := newFixture(t, ociarchive.Options{})
	for _, hasNewLayer := range []bool{false, true} {
		disk := newDisk(t, 16)
		root := filepath.Join(disk, runtime.DiskRoot)
		f.useImage("v1", ociarchive.Options{})
		f.output(onDisk("before", disk, "echo notes >~/notes; echo tool >/tool"))
		err := os.Rename(root, filepath.Join(disk, runtime.DiskOldRoot))
		if hasNewLayer {
			err = errors.Join(err, makeRootLayer(root, layerBase{chain: "of a third image", home: "/home/third", uid: 5}))
		}
		if err != nil {
			t.Fatal(err)
		}
		f.useImage("v2", imageOfAnna)
		if got, ok := f.inspect(disk, "tar-out", "/tool"); !ok || !strings.Contains(got, "tool\n") {
			t.Errorf("the old files can't be read: %.200q", got)
		}
		f.wantOutput("after", disk, "echo more >>~/notes; cat ~/notes /.berth/previous/*/tool", "notes more tool")
	}
}

func TestHomeFollowsNoLinkToTheHost(t *testing.T) {
	f, host := newFixture(t, ociarchive.Options{}), t.TempDir()
	if err := errors.Join(os.Mkdir(host+"/anna", 0o755), os.WriteFile(host+"/anna/secret", nil, 0o600)); err != nil {
		t.Fatal(err)
	}
	for name, test := range map[string]struct{ script, oldHome, newHome string }{
		"source": {"rm -rf /home; ln -s " + host + " /home", "/home/anna", "/srv/anna"},
		"target": {"mkdir -p /a /root; echo x >/root/x; ln -s " + host + " /a/link; rm -rf /home; mkdir -p /home/link; echo x >/home/link/x", "/a", "/home"},
		"parent": {"mkdir /a; echo x >/a/x", "/a", "/out/anna/new"},
	} {
		disk := newDisk(t, 16)
		f.useImage("v1", ociarchive.Options{Env: []string{"HOME=" + test.oldHome}})
		f.output(onDisk("before", disk, test.script))
		f.useImage("v2", ociarchive.Options{User: "berth", Env: []string{"HOME=" + test.newHome},
			Entries: []tar.Header{{Typeflag: tar.TypeSymlink, Name: "out", Linkname: host}}})
		f.wantOutput("after", disk, "ls -R ~ /home/ 2>&1 | grep -c secret; true", "0")
		files, _ := filepath.Glob(host + "/*/*")
		if _, stat, _ := findDir(host, "/anna"); len(files) != 1 || stat.Uid != 0 {
			t.Errorf("%s: the host has %v, owned by %d", name, files, stat.Uid)
		}
	}
}

// inspect runs berth-helper in a container with runtime.RootInspect.
func (f *fixture) inspect(disk string, args ...string) (output string, ok bool) {
	f.t.Helper()
	spec, ctx := onDisk("inspect", disk, ""), f.t.Context()
	spec.Root, spec.Entrypoint, spec.Args = runtime.RootInspect, []string{runtime.HelperPath, "pause"}, nil
	f.start(spec)
	var in, out, stderr bytes.Buffer
	files := tar.NewWriter(&in)
	err := errors.Join(files.WriteHeader(&tar.Header{Name: "new", Mode: 0o600}), files.Close())
	code, execErr := f.Exec(ctx, spec.ID, execSpec(append([]string{runtime.HelperPath}, args...)...), process.ExecStreams{Stdin: &in, Stdout: &out, Stderr: &stderr})
	if err := errors.Join(err, execErr, f.Kill(ctx, spec.ID)); err != nil {
		f.t.Fatal(err)
	}
	_, err = f.Wait(ctx, spec.ID)
	if err := errors.Join(err, f.Delete(ctx, spec.ID)); err != nil {
		f.t.Fatal(err)
	}
	return out.String() + stderr.String(), code == 0
}

func TestInspectionChangesNothing(t *testing.T) {
	f, disk := newFixture(t, imageOfAnna), newDisk(t, 64)
	f.output(onDisk("before", disk, "umask 077; echo notes >~/notes; echo data >/workspace/data"))
	f.useImage("other", ociarchive.Options{})
	for path, want := range map[string]string{"/srv/anna/notes": "notes\n", "/workspace/data": "data\n"} {
		if got, ok := f.inspect(disk, "tar-out", path); !ok || !strings.Contains(got, want) {
			t.Errorf("%s: %.200q", path, got)
		}
	}
	for dir, kept := range map[string]bool{"/srv/anna": false, "/workspace": true} {
		if got, ok := f.inspect(disk, "tar-in", dir); ok != kept {
			t.Errorf("a write to %s succeeds: %v: %s", dir, ok, got)
		}
	}
	if _, err := f.Import(t.Context(), bytes.NewReader(demoArchive(t, imageOfAnna)), demoImage); err != nil {
		t.Fatal(err)
	}
	f.wantOutput("after", disk, "cat ~/notes; stat -c %u /workspace/*; ls /.berth/previous", "notes 1000 1000")
}
