package containerd

import (
	"archive/tar"
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"berth/model/process"
	"berth/runtime"
	"berth/runtime/crilog"
	"berth/test/support/need"
	"berth/test/support/ociarchive"
)

// newDisk returns the directory of a mounted file system, as Volumes would create it.
func newDisk(t *testing.T, mib int64) string {
	t.Helper()
	need.Root(t)
	need.Programs(t, "/usr/sbin/mkfs.ext4")
	image, disk := filepath.Join(t.TempDir(), "image"), t.TempDir()
	for _, command := range [][]string{
		{"truncate", fmt.Sprintf("--size=%dM", mib), image}, {"/usr/sbin/mkfs.ext4", "-q", "-m", "0", image}, {"mount", "-o", "loop,nosuid,nodev", image, disk},
	} {
		if output, err := exec.Command(command[0], command[1:]...).CombinedOutput(); err != nil {
			t.Fatalf("%v: %v: %s", command, err, output)
		}
	}
	t.Cleanup(func() {
		if err := unix.Unmount(disk, 0); err != nil {
			t.Error(err)
		}
	})
	return disk
}

// onDisk returns the spec of a container that stores its changes on a disk and has a data
// directory.
func onDisk(id, disk, script string) runtime.Spec {
	spec := shellSpec(id, script)
	spec.Disk = disk
	spec.Mounts = []runtime.Mount{{Source: filepath.Join(disk, runtime.DiskData), Target: "/workspace", FromImage: true}}
	return spec
}

// TestRootIsKept checks that the next container with the same disk and image sees all changes of
// the first container, although both containers have different ids on the host.
func TestRootIsKept(t *testing.T) {
	f := newFixture(t, ociarchive.Options{})
	disk := newDisk(t, 64)
	if ids := f.output(shellSpec("other", "cat /proc/self/uid_map")); ids == "" {
		t.Fatal("no ids")
	}
	first := f.output(onDisk("first", disk,
		"echo root >/etc/new; echo data >/workspace/file; chown 1000:1000 /workspace/file; rm /etc/group; cat /proc/self/uid_map"))
	takeIDs(t, first)
	second := f.output(onDisk("second", disk, "cat /proc/self/uid_map; cat /etc/new /workspace/file; stat -c %u:%g /etc/new /workspace/file; ls /etc/group 2>&1"))
	if want := "root\ndata\n0:0\n1000:1000\n"; !strings.Contains(second, want) || !strings.Contains(second, "No such file") {
		t.Errorf("the second container wrote %q, want %q and no /etc/group", second, want)
	}
	if strings.HasPrefix(second, first) {
		t.Errorf("both containers have the ids %q", first)
	}
	var stat unix.Stat_t
	if err := unix.Stat(filepath.Join(disk, runtime.DiskData, "file"), &stat); err != nil || stat.Uid != 1000 {
		t.Errorf("the file belongs to %d on the disk (%v), want 1000 whatever the container's ids", stat.Uid, err)
	}
}

// takeIDs claims the ids of an ended container, as another berthd on this host could do.
func takeIDs(t *testing.T, uidMap string) {
	t.Helper()
	claim := filepath.Join(idClaimDir, strings.Fields(uidMap)[1])
	err := os.Symlink("test", claim)
	if errors.Is(err, fs.ErrExist) {
		return
	}
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = os.Remove(claim) })
}

// TestRootPolicies checks which changes of earlier containers a container sees with each policy.
// The data directory always stays.
func TestRootPolicies(t *testing.T) {
	f := newFixture(t, ociarchive.Options{})
	disk := newDisk(t, 64)
	for i, step := range []struct {
		policy   runtime.RootPolicy
		sees     string
		setAside int // in total
	}{
		{runtime.RootKeep, "", 0}, {runtime.RootKeep, "change\n", 0}, {runtime.RootSetAside, "", 1},
		{runtime.RootInspect, "change\n", 1}, {runtime.RootKeep, "change\n", 1}, {runtime.RootSetAside, "", 2},
	} {
		spec := onDisk(fmt.Sprintf("step-%d", i), disk, "cat /change 2>/dev/null; echo change >/change; echo x >>/workspace/data; wc -l </workspace/data")
		spec.Root, spec.LogPath = step.policy, filepath.Join(t.TempDir(), "log")
		created, err := f.Create(t.Context(), spec)
		if err != nil || created.HasPreviousFiles != (step.setAside > 0) {
			t.Errorf("step %d: set aside %v, %v", i, created.HasPreviousFiles, err)
		}
		if _, err := f.Start(t.Context(), spec.ID); err != nil {
			t.Fatal(err)
		}
		if _, err := f.Wait(t.Context(), spec.ID); err != nil {
			t.Fatal(err)
		}
		if err := f.Delete(t.Context(), spec.ID); err != nil {
			t.Fatal(err)
		}
		output, _ := crilog.ReadFile(spec.LogPath)
		if want := fmt.Sprintf("%s%d\n", step.sees, i+1); string(output) != want {
			t.Errorf("step %d: the container wrote %q, want %q", i, output, want)
		}
		if found, _ := filepath.Glob(filepath.Join(disk, runtime.DiskPrevious, "*", "change")); len(found) != step.setAside {
			t.Errorf("step %d: set aside: %v, want %d", i, found, step.setAside)
		}
	}
}

// TestDataStartsWithTheImagesFiles checks that a new data directory has the files of the image, as
// Docker's named volumes do, and that deleted files don't return.
func TestDataStartsWithTheImagesFiles(t *testing.T) {
	f := newFixture(t, ociarchive.Options{Files: map[string][]byte{"workspace/code/train.py": []byte("print()\n")}})
	disk := newDisk(t, 64)
	first := onDisk("first", disk, "cat /workspace/code/train.py; rm -rf /workspace/*; ls -A /workspace | wc -l")
	if got := f.output(first); got != "print()\n0\n" {
		t.Errorf("the container wrote %q", got)
	}
	if got := f.output(onDisk("second", disk, "ls -A /workspace | wc -l")); got != "0\n" {
		t.Errorf("deleted files of the image are back: %q", got)
	}
}

// TestFullDisk checks that a container can't write more than its disk can store, and that a
// container with a full disk can start again.
func TestFullDisk(t *testing.T) {
	f := newFixture(t, ociarchive.Options{})
	disk := newDisk(t, 32)
	for i := range 3 {
		got := f.output(onDisk(fmt.Sprintf("full-%d", i), disk,
			`dd if=/dev/zero of=/tmp/a bs=64k count=1000000 2>&1 | grep -c "No space"; echo x >/workspace/b; sync; ls /tmp/a`))
		if !strings.Contains(got, "1\n") || !strings.Contains(got, "/tmp/a\n") {
			t.Fatalf("container %d wrote %q", i, got)
		}
	}
}

// Scripts write to /dev/stderr, and images link their log files to /dev/stdout.
func TestOutputCanBeReopened(t *testing.T) {
	const script = "echo out >/dev/stdout && echo err >/dev/stderr"
	f := newFixture(t, ociarchive.Options{User: "1000"})
	spec := shellSpec("reopen", script+"; touch /tmp/done; sleep 600")
	spec.LogPath = filepath.Join(t.TempDir(), "log")
	f.start(spec)
	var out, errs strings.Builder
	_, err := f.Exec(t.Context(), "reopen", execSpec("sh", "-c", "until [ -e /tmp/done ]; do sleep 0.01; done; "+script), process.ExecStreams{Stdout: &out, Stderr: &errs})
	if err != nil || out.String() != "out\n" || errs.String() != "err\n" {
		t.Errorf("exec printed %q and %q (%v)", &out, &errs, err)
	}
	if err := errors.Join(f.Kill(t.Context(), "reopen"), f.Delete(t.Context(), "reopen")); err != nil {
		t.Fatal(err)
	}
	if log, _ := crilog.ReadFile(spec.LogPath); !strings.Contains(string(log), "out\n") || !strings.Contains(string(log), "err\n") {
		t.Errorf("log is %q", log)
	}
}

// TestRootInAContainer checks that root has the rights that package managers and services need, and
// no rights on the host.
func TestRootInAContainer(t *testing.T) {
	f := newFixture(t, ociarchive.Options{})
	need.That(t, f.ids != nil, "this kernel has no user namespaces for containers: "+f.weakness)
	secret := filepath.Join(t.TempDir(), "secret")
	if err := os.WriteFile(secret, []byte("secret"), 0o600); err != nil {
		t.Fatal(err)
	}
	spec := shellSpec("root", `grep -E '^(NoNewPrivs|Seccomp):' /proc/self/status
		touch /etc/x; chown 33:33 /etc/x; chmod 4755 /etc/x; stat -c '%a %u' /etc/x
		cat /secret; echo 1 >/proc/sys/vm/stat_interval; mount -t tmpfs x /mnt; mknod /tmp/sda b 8 0
		sleep 600`)
	spec.Mounts = []runtime.Mount{{Source: secret, Target: "/secret"}}
	spec.LogPath = filepath.Join(t.TempDir(), "log")
	started := f.start(spec)
	var stat unix.Stat_t
	if err := unix.Stat(fmt.Sprintf("/proc/%d", started.Pid), &stat); err != nil || int64(stat.Uid) < DefaultIDRange.First {
		t.Errorf("root in the container is user %d on the host (%v)", stat.Uid, err)
	}
	waitFor := "mknod:"
	for range 400 {
		if log, _ := crilog.ReadFile(spec.LogPath); strings.Contains(string(log), waitFor) {
			break
		}
		_, _ = f.Exec(t.Context(), "root", execSpec("true"), process.ExecStreams{})
	}
	log, _ := crilog.ReadFile(spec.LogPath)
	for _, want := range []string{"NoNewPrivs:\t0\n", "Seccomp:\t2\n", "4755 33\n", "can't open '/secret'", "stat_interval", "mount:", "mknod:"} {
		if !strings.Contains(string(log), want) {
			t.Errorf("the container's output lacks %q:\n%s", want, log)
		}
	}
}

// TestDataFollowsTheUser checks who owns the data directory when images with different users use a disk one after
// another.
func TestDataFollowsTheUser(t *testing.T) {
	f := newFixture(t, ociarchive.Options{})
	disk := newDisk(t, 64)
	for i, step := range []struct {
		user       string
		imageOwner int // of /workspace in the image
		want       string
	}{
		{"root", 999, "999 999"}, // the image of a database
		{"berth", 0, "1000 1000"}, {"4321", 0, "4321 4321"}, {"root", 0, "0 0"},
	} {
		image := demoArchive(t, ociarchive.Options{User: step.user, Entries: []tar.Header{
			{Typeflag: tar.TypeDir, Name: "workspace/", Mode: 0o555, Uid: step.imageOwner},
			{Typeflag: tar.TypeReg, Name: "workspace/model", Mode: 0o600, Uid: step.imageOwner},
		}})
		if _, err := f.Import(t.Context(), bytes.NewReader(image), demoImage); err != nil {
			t.Fatal(err)
		}
		script := "cd /workspace && echo >>model && touch $HOSTNAME && echo $(stat -c %u . model)"
		if got := f.output(onDisk(fmt.Sprintf("user-%d", i), disk, script)); got != step.want+"\n" {
			t.Errorf("step %d, as %s: %q, want %q", i, step.user, got, step.want)
		}
	}
}

// TestFilesFromAnotherHost plants files that no container could make, but the root user of a disk's earlier host.
func TestFilesFromAnotherHost(t *testing.T) {
	f := newFixture(t, ociarchive.Options{})
	disk := newDisk(t, 16)
	f.output(onDisk("first", disk, "mkdir /redirected; echo own >/copy"))
	upper := filepath.Join(disk, runtime.DiskRoot, runtime.LayerUpper)
	var stat unix.Stat_t
	err := errors.Join(unix.Stat(disk, &stat),
		unix.Setxattr(upper+"/redirected", "trusted.overlay.redirect", []byte("/etc"), 0),
		unix.Setxattr(upper+"/copy", "trusted.overlay.redirect", []byte("/etc/passwd"), 0), unix.Setxattr(upper+"/copy", "trusted.overlay.metacopy", nil, 0))
	for _, dir := range []string{upper, filepath.Join(disk, runtime.DiskData)} {
		err = errors.Join(err, unix.Mknod(dir+"/device", unix.S_IFBLK|0o666, int(stat.Dev)))
	}
	if err != nil {
		t.Fatal(err)
	}
	const script = "for f in /etc/passwd /device /workspace/device /redirected/passwd /copy; do head -c1 $f >/dev/null 2>&1 && echo $f; done; true"
	if got := f.output(onDisk("second", disk, script)); got != "/etc/passwd\n" {
		t.Errorf("the container can read %q, want only /etc/passwd", got)
	}
}
