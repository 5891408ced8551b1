package containerd

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"berth/runtime/containerd/socketfilter"
	"berth/test/support/need"
	"berth/test/support/ociarchive"
	"berth/test/support/tier"
)

// squashAll has the options with which bindfs acts like an NFS export with all_squash: the files of all users belong to
// ownerOfShare, and all users may change the files. test/vm checks a real export.
const squashAll = "--create-for-user=4242 --create-for-group=4242 --perms=a+rwX"

// mountExport mounts dir with bindfs, whose file system can't map owners, and returns the mount point.
func mountExport(t *testing.T, dir, options string) string {
	t.Helper()
	need.Root(t)
	need.Programs(t, "bindfs")
	target := t.TempDir()
	args := append(strings.Fields(options), "-o", "attr_timeout=0,entry_timeout=0", dir, target)
	if output, err := exec.Command("bindfs", args...).CombinedOutput(); err != nil {
		t.Fatalf("bindfs: %v: %s", err, output)
	}
	t.Cleanup(func() {
		if err := unix.Unmount(target, unix.MNT_DETACH|unix.MNT_FORCE); err != nil {
			t.Error(err)
		}
	})
	return target
}

// newExport returns an empty directory that belongs to ownerOfShare.
func newExport(t *testing.T) string {
	t.Helper()
	need.Root(t)
	dir := t.TempDir()
	if err := errors.Join(os.Chown(dir, ownerOfShare, ownerOfShare), os.Chmod(dir, 0o755)); err != nil {
		t.Fatal(err)
	}
	return dir
}

func wantEntries(t *testing.T, dir string, want int) {
	t.Helper()
	if entries, err := os.ReadDir(dir); err != nil || len(entries) != want {
		t.Errorf("the export has %v, %v; want %d entries", entries, err, want)
	}
}

// TestSquashedShare checks that containers on two clients of a file server save and read checkpoints, and that no
// container starts after the server has stopped squashing users.
func TestSquashedShare(t *testing.T) {
	tier.Invariant(t)
	export := newExport(t)
	first, second := mountExport(t, export, squashAll), mountExport(t, export, squashAll)
	f := newFixture(t, ociarchive.Options{User: "berth"})
	if info, err := f.CheckShare(first, false); err != nil || info.IsPublicOnly {
		t.Fatalf("the share is %+v, %v", info, err)
	}
	const save = `cd /shares/data && mkdir -p run/1 && echo weights >run/1/tmp && mv run/1/tmp run/last && rmdir run/1 && echo saved
		mknod null c 1 3; grep ' /shares/data ' /proc/self/mountinfo`
	output := f.output(withShare("saver", save, first, false))
	for _, want := range []string{"saved\n", "mknod: null", "rw,nosuid,nodev"} {
		if !strings.Contains(output, want) {
			t.Errorf("the container wrote %q, want %q", output, want)
		}
	}
	if output := f.output(withShare("loader", "cd /shares/data/run && echo more >>last && cat last", second, false)); output != "weights\nmore\n" {
		t.Errorf("the container on the other client wrote %q", output)
	}
	var stat unix.Stat_t
	if err := unix.Stat(filepath.Join(export, "run/last"), &stat); err != nil || stat.Uid != ownerOfShare || stat.Gid != ownerOfShare {
		t.Errorf("the checkpoint belongs to %d:%d on the server, %v", stat.Uid, stat.Gid, err)
	}
	wantEntries(t, export, 1)

	// A real export keeps its device when its options change, so the cached result would still apply.
	open := mountExport(t, export, "--perms=a+rwX")
	if err := unix.Stat(open, &stat); err != nil {
		t.Fatal(err)
	}
	f.squashedShares.Store(open, squashedShare{device: stat.Dev, inode: stat.Ino, uid: stat.Uid, gid: stat.Gid})
	if _, err := f.CheckShare(open, false); err != nil {
		t.Errorf("the periodic check has written to the share again: %v", err)
	}
	_, createErr := f.Create(t.Context(), withShare("late", "true", open, false))
	_, checkErr := f.CheckShare(open, false)
	for _, err := range []error{createErr, checkErr} {
		if err == nil || !strings.Contains(err.Error(), "all_squash") {
			t.Errorf("after a change of the export: %v", err)
		}
	}
}

// TestRefusedExports checks that containers can't write to a file system that can't map owners, unless every user acts
// there as the owner of the share. The probe must leave no files.
func TestRefusedExports(t *testing.T) {
	tier.Invariant(t)
	r := shared.open(t)
	const options = "rw,all_squash,anonuid=4242,anongid=4242"
	for _, test := range []struct {
		name, options string
		mode          uint32
		says          string
	}{
		{"no squashing", "", 0o755, options},
		{"no squashing, open to all", "--perms=a+rwX", 0o777, options},
		{"private directories of other users are closed", "--create-for-user=4242 --create-for-group=4242", 0o777, options},
		{"squashed to root", "--create-for-user=0 --create-for-group=4242 --perms=a+rwX", 0o755, options},
		{"squashed to the group of root", "--create-for-user=4242 --create-for-group=0 --perms=a+rwX", 0o755, options},
		{"squashed to another user", "--create-for-user=4243 --create-for-group=4242 --perms=a+rwX", 0o755, options},
		{"read-only export", squashAll + " -r", 0o755, "read-only file system"},
		{"sticky bit", squashAll, 0o1777, "chmod -t"},
		{"setuid programs", squashAll + " -o suid", 0o755, "nosuid"},
	} {
		t.Run(test.name, func(t *testing.T) {
			export := newExport(t)
			if err := unix.Chmod(export, test.mode); err != nil {
				t.Fatal(err)
			}
			if _, err := r.CheckShare(mountExport(t, export, test.options), false); err == nil || !strings.Contains(err.Error(), test.says) {
				t.Errorf("%v; want %q", err, test.says)
			}
			wantEntries(t, export, 0)
		})
	}
}

// TestFullExport checks that users still get a container with which they can delete files from a full share.
func TestFullExport(t *testing.T) {
	need.Root(t)
	export := t.TempDir()
	if err := unix.Mount("tmpfs", export, "tmpfs", 0, "nr_inodes=4,uid=4242,gid=4242,mode=755"); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := unix.Unmount(export, unix.MNT_DETACH); err != nil {
			t.Error(err)
		}
	})
	known, unknown := mountExport(t, export, squashAll), mountExport(t, export, squashAll)
	f := newFixture(t, ociarchive.Options{})
	if _, err := f.CheckShare(known, false); err != nil {
		t.Fatal(err)
	}
	if err := os.MkdirAll(filepath.Join(export, "a/b/c"), 0o755); err != nil {
		t.Fatal(err)
	}
	if _, err := f.CheckShare(unknown, false); !errors.Is(err, unix.ENOSPC) {
		t.Errorf("a full share that was never probed: %v", err)
	}
	f.output(withShare("cleaner", "rm -r /shares/data/a", known, false))
	wantEntries(t, export, 0)
}

// TestSocketInSquashedShare checks a host without the socket filter. The file server lets containers use the sockets of
// other owners than the owner of the share too.
func TestSocketInSquashedShare(t *testing.T) {
	export := newExport(t)
	dir := mountExport(t, export, squashAll)
	makeSpecialFiles(t, dir)
	for _, name := range []string{"host.stream", "host.packet", "host.datagram"} {
		if err := os.Chown(filepath.Join(export, name), 0, 0); err != nil {
			t.Fatal(err)
		}
	}
	r := shared.open(t)
	r.socketFilter = func() (*socketfilter.Filter, error) { return nil, errors.New("too old") }
	if _, err := r.CheckShare(dir, false); err == nil || !strings.Contains(err.Error(), `through socket "host.`) {
		t.Errorf("a writable share with a socket of the host: %v", err)
	}
}
