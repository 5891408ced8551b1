package main

import (
	"archive/tar"
	"bytes"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"berth/test/support/tier"

	"github.com/google/go-cmp/cmp"
	"golang.org/x/sys/unix"
)

func runTarOutCommand(t *testing.T, path string) (archive []byte, stderr string, code int) {
	t.Helper()
	cmd := helper(t, "tar-out", path)
	var out, diagnostics bytes.Buffer
	cmd.Stdout, cmd.Stderr = &out, &diagnostics
	_ = cmd.Run()
	return out.Bytes(), diagnostics.String(), cmd.ProcessState.ExitCode()
}

func runTarInCommand(t *testing.T, dir string, archive []byte) (stderr string, code int) {
	t.Helper()
	cmd := helper(t, "tar-in", dir)
	var diagnostics bytes.Buffer
	cmd.Stdin, cmd.Stderr = bytes.NewReader(archive), &diagnostics
	_ = cmd.Run()
	return diagnostics.String(), cmd.ProcessState.ExitCode()
}

// filesBelow describes all files below a directory: the key is the name, and the value has the mode
// and the content or the target of a symbolic link.
func filesBelow(t *testing.T, dir string) map[string]string {
	t.Helper()
	found := map[string]string{}
	err := filepath.WalkDir(dir, func(path string, _ fs.DirEntry, err error) error {
		if err != nil || path == dir {
			return err
		}
		info, err := os.Lstat(path)
		if err != nil {
			return err
		}
		text := info.Mode().String()
		switch info.Mode().Type() {
		case 0:
			content, err := os.ReadFile(path)
			if err != nil {
				return err
			}
			text += " " + string(content)
		case fs.ModeSymlink:
			target, err := os.Readlink(path)
			if err != nil {
				return err
			}
			text += " " + target
		}
		name, _ := filepath.Rel(dir, path)
		found[name] = text
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	return found
}

func noErrors(t *testing.T, errs ...error) {
	t.Helper()
	if err := errors.Join(errs...); err != nil {
		t.Fatal(err)
	}
}

func TestTarThereAndBack(t *testing.T) {
	from := filepath.Join(t.TempDir(), "work")
	name := func(elements ...string) string { return filepath.Join(append([]string{from}, elements...)...) }
	long := strings.Repeat("long", 40)
	noErrors(t,
		os.MkdirAll(name("sub", long), 0o755),
		os.WriteFile(name("file"), []byte("content"), 0o640),
		os.WriteFile(name("sub", long, "ümlaut"), []byte("deep"), 0o600),
		os.WriteFile(name("program"), []byte("#!"), 0o755),
		os.Chmod(name("program"), 0o755|fs.ModeSetuid),
		os.Symlink("/etc/passwd", name("outside")),
		os.Symlink("nothing", name("sub", "dangling")),
		os.Chmod(name("sub"), 0o555),
		unix.Mkfifo(name("fifo"), 0o600),
	)
	archive, stderr, code := runTarOutCommand(t, from+"/")
	if code != 0 || stderr != "" {
		t.Fatalf("tar-out: code %d, %q", code, stderr)
	}
	to := t.TempDir()
	for range 2 { // the second call replaces the files of the first call
		if stderr, code := runTarInCommand(t, to, archive); code != 0 || stderr != "" {
			t.Fatalf("tar-in: code %d, %q", code, stderr)
		}
	}
	want := filesBelow(t, from)
	delete(want, "fifo")
	want["program"] = "-rwxr-xr-x #!" // no set-uid bit
	want["sub"] = "drwxr-xr-x"        // so that the directory can be copied again
	if diff := cmp.Diff(want, filesBelow(t, filepath.Join(to, "work"))); diff != "" {
		t.Errorf("unpacked (-want +got):\n%s", diff)
	}
	before, _ := os.Stat(name("file"))
	after, err := os.Stat(filepath.Join(to, "work/file"))
	// The archive stores times in seconds.
	if err != nil || after.ModTime().Sub(before.ModTime()).Abs() > time.Second {
		t.Errorf("the time is %v, %v; want %v", after.ModTime(), err, before.ModTime())
	}
	noErrors(t, os.Chmod(name("sub"), 0o755), os.Chmod(filepath.Join(to, "work/sub"), 0o755))
}

func TestTarOutOfFile(t *testing.T) {
	file := filepath.Join(t.TempDir(), "one")
	noErrors(t, os.WriteFile(file, []byte("x"), 0o644))
	archive, _, code := runTarOutCommand(t, file)
	header, err := tar.NewReader(bytes.NewReader(archive)).Next()
	if code != 0 || err != nil || header.Name != "one" {
		t.Errorf("code %d, %v, entry %+v", code, err, header)
	}
	for missing, want := range map[string]string{file + "/x": "not a directory", "/no/such/file": "/no/such/file: no such file or directory\n"} {
		if _, stderr, code := runTarOutCommand(t, missing); code != 1 || !strings.Contains(stderr, want) {
			t.Errorf("tar-out %s: code %d, %q; want code 1 and %q", missing, code, stderr, want)
		}
	}
}

// TestTarOutUnreadable checks that tar-out skips unreadable files.
func TestTarOutUnreadable(t *testing.T) {
	tier.Gate(t)
	dir := t.TempDir()
	noErrors(t, os.WriteFile(filepath.Join(dir, "secret"), nil, 0o000), os.WriteFile(filepath.Join(dir, "zebra"), nil, 0o644))
	cmd := userHelper(t, "tar-out", dir)
	var out, stderr bytes.Buffer
	cmd.Stdout, cmd.Stderr = &out, &stderr
	if err := cmd.Run(); cmd.ProcessState.ExitCode() != 1 || !strings.Contains(stderr.String(), "not copied: open "+filepath.Join(dir, "secret")) {
		t.Errorf("%v, %q", err, stderr.String())
	}
	if !bytes.Contains(out.Bytes(), []byte("zebra")) || bytes.Contains(out.Bytes(), []byte("secret")) {
		t.Error("the archive must contain the readable file and not the unreadable file")
	}
}

func TestTarInBroken(t *testing.T) {
	var buffer bytes.Buffer
	w := tar.NewWriter(&buffer)
	noErrors(t, w.WriteHeader(&tar.Header{Typeflag: tar.TypeReg, Name: "file", Size: 4}))
	_, err := w.Write([]byte("text"))
	noErrors(t, err, w.Close())
	good := buffer.Bytes()
	for name, archive := range map[string][]byte{"cut": good[:514], "nonsense": bytes.Repeat([]byte("x"), 1024)} {
		if stderr, code := runTarInCommand(t, t.TempDir(), archive); code != 1 || stderr == "" {
			t.Errorf("%s: code %d, %q", name, code, stderr)
		}
	}
	if stderr, code := runTarInCommand(t, "/no/such/directory", good); code != 1 || !strings.Contains(stderr, "/no/such/directory") {
		t.Errorf("no directory: code %d, %q", code, stderr)
	}
	if stderr, code := runTarInCommand(t, t.TempDir(), append(good, make([]byte, 1<<20)...)); code != 0 {
		t.Errorf("padding: code %d, %q", code, stderr)
	}
}

// TestPause checks that pause exits on SIGTERM and SIGINT, also as PID 1.
func TestPause(t *testing.T) {
	tier.Gate(t)
	for _, signal := range []unix.Signal{unix.SIGTERM, unix.SIGINT} {
		cmd := helper(t, "pause")
		asPid1(t, cmd)
		wait := startReady(t, cmd)
		noErrors(t, cmd.Process.Signal(signal))
		wait()
		if code := cmd.ProcessState.ExitCode(); code != 0 {
			t.Errorf("%s: code %d", signal, code)
		}
	}
}
