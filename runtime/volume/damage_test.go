package volume_test

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"berth/runtime"
	"berth/runtime/volume"
	"berth/test/support/tier"
)

func writeFile(t *testing.T, path, text string) {
	t.Helper()
	file, err := os.Create(path)
	if err != nil {
		t.Fatal(err)
	}
	defer file.Close()
	if _, err := file.WriteString(text); err != nil {
		t.Fatal(err)
	}
	if err := file.Sync(); err != nil {
		t.Fatal(err)
	}
}

func wantFile(t *testing.T, path, text string) {
	t.Helper()
	if got, err := os.ReadFile(path); err != nil || string(got) != text {
		t.Errorf("%s contains %.20q (%v), want %q", path, got, err, text)
	}
}

// TestCrashPoints checks each state that a killed process can leave.
func TestCrashPoints(t *testing.T) {
	tier.Invariant(t)
	unfinished := func(f *fixture) string {
		work := filepath.Join(f.dir, "images", ".new-vol")
		if err := os.MkdirAll(filepath.Join(work, "root"), 0o755); err != nil {
			f.t.Fatal(err)
		}
		if err := os.WriteFile(filepath.Join(work, "image"), make([]byte, 4096), 0o600); err != nil {
			f.t.Fatal(err)
		}
		return work
	}
	t.Run("before the rename, then New", func(t *testing.T) {
		f := newFixture(t)
		work := unfinished(f)
		again := f.reopen(volume.Config{})
		if list, err := again.List(t.Context()); len(list) > 0 || err != nil {
			t.Errorf("List returns %+v, %v, want no volumes", list, err)
		}
		if _, err := os.Lstat(work); err == nil {
			t.Error("New doesn't delete an incomplete volume")
		}
	})
	t.Run("before the rename, then Mount", func(t *testing.T) {
		f := newFixture(t)
		work := unfinished(f)
		f.mustMount("vol", 16)
		if _, err := os.Lstat(work); err == nil {
			t.Error("Mount doesn't delete an incomplete volume")
		}
	})
	t.Run("before the rename, then Remove", func(t *testing.T) {
		f := newFixture(t)
		unfinished(f)
		f.mustRemove("vol")
		if left := f.leftovers(); len(left) > 0 {
			t.Errorf("Remove leaves %v", left)
		}
	})
	t.Run("before the mount", func(t *testing.T) {
		f := newFixture(t)
		path := f.mustMount("vol", 16)
		writeFile(t, filepath.Join(path, "file"), "kept")
		f.mustUnmount("vol")
		f.reopen(volume.Config{})
		f.mustMount("vol", 16)
		wantFile(t, filepath.Join(path, "file"), "kept")
	})
	t.Run("after the image is removed", func(t *testing.T) {
		f := newFixture(t)
		f.mustMount("vol", 16)
		f.mustUnmount("vol")
		if err := os.Remove(f.image("vol")); err != nil {
			t.Fatal(err)
		}
		f.reopen(volume.Config{})
		if left := f.leftovers(); len(left) > 0 {
			t.Errorf("New leaves %v", left)
		}
	})
	t.Run("after the image has grown", func(t *testing.T) {
		f := newFixture(t)
		path := f.mustMount("vol", 16)
		f.mustUnmount("vol")
		if err := os.Truncate(f.image("vol"), 64<<20); err != nil {
			t.Fatal(err)
		}
		f.mustMount("vol", 16)
		if written, err := fillFile(t, filepath.Join(path, "large")); written < 40 || !errors.Is(err, unix.ENOSPC) {
			t.Errorf("the image has 64 MiB, but only %d MiB could be written (%v)", written, err)
		}
	})
}

// simulatePowerFailure unmounts a volume and restores the image to the state from before the
// unmount.
func simulatePowerFailure(t *testing.T, f *fixture, id string) {
	t.Helper()
	cut := filepath.Join(t.TempDir(), "cut")
	if out, err := exec.Command("cp", "--sparse=always", f.image(id), cut).CombinedOutput(); err != nil {
		t.Fatalf("cp: %v: %s", err, out)
	}
	f.mustUnmount(id)
	if out, err := exec.Command("cp", "--sparse=always", cut, f.image(id)).CombinedOutput(); err != nil {
		t.Fatalf("cp: %v: %s", err, out)
	}
}

func TestPowerCut(t *testing.T) {
	tier.Invariant(t)
	f := newFixture(t)
	path := f.mustMount("vol", 32)
	writeFile(t, filepath.Join(path, "file"), "synced")
	simulatePowerFailure(t, f, "vol")
	if out, _ := exec.Command("/usr/sbin/dumpe2fs", "-h", f.image("vol")).Output(); !strings.Contains(string(out), "needs_recovery") {
		t.Fatal("the file system has no unfinished journal, so the test checks nothing")
	}
	f.mustMount("vol", 32)
	wantFile(t, filepath.Join(path, "file"), "synced")
}

// triggerError lets the kernel find an error in the file system of the newest mount.
func triggerError(t *testing.T, f *fixture) {
	t.Helper()
	trigger := filepath.Join("/sys/fs/ext4", filepath.Base(f.mounts()[0].Source), "trigger_fs_error")
	if err := os.WriteFile(trigger, []byte("made by a test"), 0); err != nil {
		t.Fatal(err)
	}
}

func TestKernelErrorIsRepaired(t *testing.T) {
	t.Run("while mounted", func(t *testing.T) {
		f := newFixture(t)
		path := f.mustMount("vol", 16)
		writeFile(t, filepath.Join(path, "file"), "kept")
		triggerError(t, f)
		if err := os.WriteFile(filepath.Join(path, "other"), nil, 0o600); !errors.Is(err, unix.EROFS) {
			t.Errorf("write after an error: %v, want EROFS", err)
		}
		f.mustMount("vol", 16)
		wantFile(t, filepath.Join(path, "file"), "kept")
		writeFile(t, filepath.Join(path, "other"), "written")
	})
	t.Run("while unmounted", func(t *testing.T) {
		f := newFixture(t)
		path := f.mustMount("vol", 16)
		writeFile(t, filepath.Join(path, "file"), "kept")
		triggerError(t, f)
		f.mustUnmount("vol")
		f.mustMount("vol", 16)
		wantFile(t, filepath.Join(path, "file"), "kept")
		f.mustUnmount("vol")
		if out, err := exec.Command("/usr/sbin/dumpe2fs", "-h", f.image("vol")).Output(); err != nil || strings.Contains(string(out), "with errors") {
			t.Errorf("the superblock still shows an error after the repair (%v)", err)
		}
	})
	t.Run("while in use", func(t *testing.T) {
		f := newFixture(t)
		path := f.mustMount("vol", 16)
		held, err := os.Open(path)
		if err != nil {
			t.Fatal(err)
		}
		defer held.Close()
		triggerError(t, f)
		if err := f.tryMount("vol"); !errors.Is(err, runtime.ErrInUse) {
			t.Errorf("Mount: %v, want ErrInUse", err)
		}
	})
}

func overwrite(t *testing.T, path string, offset int64, data []byte) {
	t.Helper()
	file, err := os.OpenFile(path, os.O_WRONLY, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer file.Close()
	if _, err := file.WriteAt(data, offset); err != nil {
		t.Fatal(err)
	}
}

func TestDamage(t *testing.T) {
	t.Run("repaired by e2fsck", func(t *testing.T) {
		f := newFixture(t)
		path := f.mustMount("vol", 16)
		writeFile(t, filepath.Join(path, "file"), "kept")
		f.mustUnmount("vol")
		// The kernel doesn't mount a file system if the checksum of a group descriptor is wrong.
		overwrite(t, f.image("vol"), 4096+0x1e, []byte{0xaa, 0x55})
		f.mustMount("vol", 16)
		wantFile(t, filepath.Join(path, "file"), "kept")
	})
	for name, damage := range map[string]func(image string) error{
		"no superblock": func(image string) error {
			overwrite(t, image, 0, make([]byte, 8192))
			return nil
		},
		"truncated": func(image string) error { return os.Truncate(image, 1<<20) },
		"empty":     func(image string) error { return os.Truncate(image, 0) },
	} {
		t.Run(name, func(t *testing.T) {
			f := newFixture(t)
			f.mustMount("vol", 16)
			f.mustUnmount("vol")
			if err := damage(f.image("vol")); err != nil {
				t.Fatal(err)
			}
			err := f.tryMount("vol")
			if !errors.Is(err, runtime.ErrCorrupt) || !strings.Contains(err.Error(), "e2fsck -f") {
				t.Errorf("Mount: %v, want ErrCorrupt and the command for a repair", err)
			}
			if _, err := os.Stat(f.image("vol")); err != nil {
				t.Errorf("Mount has deleted a damaged image: %v", err)
			}
			if mounted := f.mounts(); len(mounted) > 0 {
				t.Errorf("the damaged volume is mounted: %v", mounted[0])
			}
		})
	}
}

// TestNotTheVolume checks that files and file systems of another origin are neither used as the
// volume nor deleted.
func TestNotTheVolume(t *testing.T) {
	t.Run("image deleted while mounted", func(t *testing.T) {
		f := newFixture(t)
		path := f.mustMount("vol", 16)
		writeFile(t, filepath.Join(path, "file"), "kept")
		if err := os.Remove(f.image("vol")); err != nil {
			t.Fatal(err)
		}
		if err := f.tryMount("vol"); !errors.Is(err, runtime.ErrCorrupt) {
			t.Errorf("Mount: %v, want ErrCorrupt", err)
		}
		f.reopen(volume.Config{})
		wantFile(t, filepath.Join(path, "file"), "kept")
		f.mustRemove("vol")
		if left := f.leftovers(); len(left) > 0 {
			t.Errorf("Remove leaves %v", left)
		}
	})
	t.Run("image replaced while mounted", func(t *testing.T) {
		f := newFixture(t)
		f.mustMount("vol", 16)
		f.mustMount("other", 16)
		f.mustUnmount("other")
		if err := os.Rename(f.image("other"), f.image("vol")); err != nil {
			t.Fatal(err)
		}
		if err := f.tryMount("vol"); !errors.Is(err, runtime.ErrCorrupt) {
			t.Errorf("Mount: %v, want ErrCorrupt", err)
		}
	})
	t.Run("another file system at the mount point", func(t *testing.T) {
		f := newFixture(t)
		path := f.mustMount("vol", 16)
		f.mustUnmount("vol")
		if err := errors.Join(os.Mkdir(path, 0o700), unix.Mount("tmpfs", path, "tmpfs", 0, "")); err != nil {
			t.Fatal(err)
		}
		if err := f.tryMount("vol"); !errors.Is(err, runtime.ErrCorrupt) {
			t.Errorf("Mount: %v, want ErrCorrupt", err)
		}
	})
	t.Run("files in the mount point", func(t *testing.T) {
		f := newFixture(t)
		path := f.mustMount("vol", 16)
		f.mustUnmount("vol")
		if err := os.Mkdir(path, 0o700); err != nil {
			t.Fatal(err)
		}
		file := filepath.Join(path, "file")
		writeFile(t, file, "not on the volume")
		if err := f.tryMount("vol"); !errors.Is(err, runtime.ErrCorrupt) {
			t.Errorf("Mount: %v, want ErrCorrupt", err)
		}
		f.reopen(volume.Config{})
		wantFile(t, file, "not on the volume")
	})
}
