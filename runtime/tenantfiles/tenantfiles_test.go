package tenantfiles

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"berth/test/support/need"
	"berth/test/support/tier"

	"golang.org/x/sys/unix"
)

// TestResolve checks that links lead to the files that a process in the container would reach.
func TestResolve(t *testing.T) {
	root := t.TempDir()
	for _, dir := range []string{"dev", "far/away", "etc"} {
		if err := os.MkdirAll(filepath.Join(root, dir), 0o755); err != nil {
			t.Fatal(err)
		}
	}
	for name, target := range map[string]string{
		"absolute": "/dev", "out": "../../../../dev", "hop": "far/away", "back": "/hop/../../dev", "etc/loop": "loop", "missing": "no/where", "top": "/",
	} {
		if err := os.Symlink(target, filepath.Join(root, name)); err != nil {
			t.Fatal(err)
		}
	}
	for name, want := range map[string]string{
		"/etc/hosts": "/etc/hosts", "/absolute": "/dev", "/absolute/null": "/dev/null", "/out": "/dev", "/back": "/dev",
		"/hop/../x": "/far/x", "/missing/file": "/no/where/file", "/top": "/", "/new/dir": "/new/dir", "/../..": "/",
	} {
		if got, err := Resolve(root, name); err != nil || got != want {
			t.Errorf("%s leads to %s, %v; want %s", name, got, err, want)
		}
	}
	if got, err := Resolve(root, "/etc/loop"); !errors.Is(err, unix.ELOOP) {
		t.Errorf("a link to itself leads to %s, %v", got, err)
	}
	for name, want := range map[string]string{
		"/dev": "/dev", "/dev/null": "/dev", "/absolute": "/dev", "/hop/../x": "/far/away", "/new/dir": "", "/far": "", "/devices": "", "/missing/../up": "",
	} {
		got, err := Resolve(root, name, "/dev", "/far/away")
		mount := &MountError{}
		if errors.As(err, &mount); mount.Mount != want || (err == nil) != (want == "") {
			t.Errorf("%s leads to %s, %v; want the mount %q", name, got, err, want)
		}
	}
}

// TestReadFile checks that only regular files of limited size are read, and that no other kind of file
// blocks the reader.
func TestReadFile(t *testing.T) {
	root := t.TempDir()
	host := filepath.Join(t.TempDir(), "secret")
	at := func(name string) string { return filepath.Join(root, name) }
	huge, err := os.Create(at("huge"))
	if err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(
		os.WriteFile(host, []byte("secret of the node"), 0o600), os.WriteFile(at("file"), []byte("12345678"), 0o600),
		huge.Truncate(1<<40), huge.Close(), os.Mkdir(at("dir"), 0o755), unix.Mkfifo(at("pipe"), 0o600),
		os.Symlink("/file", at("link")), os.Symlink(host, at("outside")),
		os.Symlink("/pipe", at("link-to-pipe")), os.Symlink("loop", at("loop")), os.Symlink("/", at("top")),
	); err != nil {
		t.Fatal(err)
	}
	for _, name := range []string{"/file", "/link"} {
		if got, err := ReadFile(root, name, 8); err != nil || string(got) != "12345678" {
			t.Errorf("%s: %q, %v", name, got, err)
		}
	}
	for name, says := range map[string]string{
		"/huge": "max 8 bytes", "/dir": "isn't a regular file", "/pipe": "isn't a regular file", "/link-to-pipe": "isn't a regular file",
		"/top": "isn't a regular file", "/loop": "too many levels",
	} {
		if got, err := ReadFile(root, name, 8); err == nil || errors.Is(err, fs.ErrNotExist) || !strings.Contains(err.Error(), says) {
			t.Errorf("%s: %q, %v; want an error with %q", name, got, err, says)
		}
	}
	if got, err := ReadFile(root, "/file", 7); err == nil {
		t.Errorf("a file that is one byte too large: %q", got)
	}
	for _, name := range []string{"/outside", "/missing"} {
		if got, err := ReadFile(root, name, 100); !errors.Is(err, fs.ErrNotExist) {
			t.Errorf("%s: %q, %v", name, got, err)
		}
	}
}

// TestDevices checks that ReadFile doesn't open a device, because opening can change a device. The opening
// of this device would fail with another error.
func TestDevices(t *testing.T) {
	tier.Gate(t)
	root := t.TempDir()
	err := unix.Mknod(filepath.Join(root, "zero"), unix.S_IFCHR|0o666, int(unix.Mkdev(0, 0)))
	need.That(t, err == nil, fmt.Sprint("this user can't create devices: ", err))
	if _, err := ReadFile(root, "/zero", 8); err == nil || !strings.Contains(err.Error(), "isn't a regular file") {
		t.Errorf("a device: %v", err)
	}
}
