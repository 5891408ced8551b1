package containerd

import (
	"bytes"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/containerd/containerd/v2/core/containers"
	"golang.org/x/sys/unix"

	"berth/model/process"
	"berth/runtime/containerd/socketfilter"
	"berth/runtime/runtimetest"
	"berth/test/support/ociarchive"
	"berth/test/support/tier"
)

// inside runs a script in a running container and returns its output.
func (f *fixture) inside(id, script string) string {
	f.t.Helper()
	var output bytes.Buffer
	if _, err := f.Exec(f.t.Context(), id, execSpec("sh", "-c", "exec 2>&1; "+script), process.ExecStreams{Stdout: &output}); err != nil {
		f.t.Fatal(err)
	}
	return output.String()
}

// newSocketFixture returns a fixture whose image has the program of testdata/sockets.
func newSocketFixture(t *testing.T) *fixture {
	t.Helper()
	program := filepath.Join(t.TempDir(), "sockets")
	build := exec.CommandContext(t.Context(), "go", "build", "-ldflags=-s -w", "-o", program, "./testdata/sockets")
	if out, err := build.CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	content, err := os.ReadFile(program)
	if err != nil {
		t.Fatal(err)
	}
	return newFixture(t, ociarchive.Options{Files: map[string][]byte{"bin/sockets": content}})
}

// makeSpecialFiles creates listening sockets and a named pipe that belong to the owner of a share and are open to all users.
func makeSpecialFiles(t *testing.T, dir string) {
	t.Helper()
	errs := []error{unix.Mkfifo(filepath.Join(dir, "host.fifo"), 0o600)}
	for name, kind := range map[string]int{"host.stream": unix.SOCK_STREAM, "host.packet": unix.SOCK_SEQPACKET, "host.datagram": unix.SOCK_DGRAM} {
		socket, err := unix.Socket(unix.AF_UNIX, kind|unix.SOCK_CLOEXEC, 0)
		t.Cleanup(func() { unix.Close(socket) })
		errs = append(errs, err, unix.Bind(socket, &unix.SockaddrUnix{Name: filepath.Join(dir, name)}))
		if kind != unix.SOCK_DGRAM {
			errs = append(errs, unix.Listen(socket, 16))
		}
	}
	files, err := filepath.Glob(filepath.Join(dir, "host.*"))
	for _, file := range files {
		errs = append(errs, os.Chown(file, ownerOfShare, ownerOfShare), os.Chmod(file, 0o777))
	}
	if err := errors.Join(append(errs, err)...); err != nil {
		t.Fatal(err)
	}
}

// TestSocketsInShares checks that a container talks to no process of the host or of another container through a share,
// also if the socket is newer than the container, and that the container's own sockets work. Some steps need a kernel that
// accepts the socket filter; test/vm checks the filter on such a kernel.
func TestSocketsInShares(t *testing.T) {
	tier.Invariant(t)
	dir := newShare(t)
	f := newSocketFixture(t)
	const own = "own.stream own.packet own.datagram own.fifo"
	f.start(withShare("writer", "cd /shares/data; sockets +"+strings.ReplaceAll(own, " ", " +")+" wait", dir, false))
	f.start(withShare("other", "sleep 600", dir, false))
	f.start(withShare("reader", "sleep 600", dir, true))
	runtimetest.Eventually(t, "the container has created its files", func() bool {
		_, err := os.Stat(filepath.Join(dir, "own.fifo"))
		return err == nil
	})
	info, err := f.CheckShare(dir, false)
	if err != nil {
		t.Fatalf("the sockets of a container make the share unusable: %v", err)
	}
	makeSpecialFiles(t, dir)
	for _, test := range []struct {
		container, files, want string
		needsFilter            bool
	}{
		{"reader", "*.stream *.packet *.datagram", "", false},
		{"writer", own, "connect own.stream\nconnect own.packet\nconnect own.datagram\nsend own.datagram\nread own.fifo\nwrite own.fifo\n", false},
		{"reader", "+/tmp/a.stream /tmp/a.stream +/tmp/a.fifo /tmp/a.fifo", "connect a.stream\nread a.fifo\nwrite a.fifo\n", false},
		{"reader", "*.fifo", "", true},
		{"other", "*.stream *.packet *.datagram", "", true},
		{"writer", "host.stream host.packet host.datagram", "", true},
	} {
		if test.needsFilter && info.OpenSockets != "" {
			continue
		}
		if got := f.inside(test.container, "cd /shares/data && sockets "+test.files); got != test.want {
			t.Errorf("container %s with %s:\n%swant\n%s", test.container, test.files, got, test.want)
		}
	}
	t.Logf("why this host has no filter: %q", info.OpenSockets)
	checkSocketsWithoutFilter(f, dir)
}

// checkSocketsWithoutFilter checks a share with the files of makeSpecialFiles on a host without the socket filter.
func checkSocketsWithoutFilter(f *fixture, dir string) {
	t := f.t
	f.socketFilter = func() (*socketfilter.Filter, error) { return nil, unix.EMFILE }
	if err := f.filterSockets(containers.Container{Labels: map[string]string{sharesLabel: "true"}}); !errors.Is(err, unix.EMFILE) {
		t.Errorf("a container starts without the filter after a temporary error: %v", err)
	}
	f.socketFilter = func() (*socketfilter.Filter, error) { return nil, errors.New("too old") }
	_, checkErr := f.CheckShare(dir, false)
	_, createErr := f.Create(t.Context(), withShare("refused", "true", dir, false))
	for _, err := range []error{checkErr, createErr} {
		if err == nil || !strings.Contains(err.Error(), `through socket "host.`) {
			t.Errorf("a writable share with a socket of the host: %v", err)
		}
	}
	inner := filepath.Join(dir, "inner")
	if err := errors.Join(os.Mkdir(inner, 0o700), os.Chown(inner, ownerOfShare, ownerOfShare)); err != nil {
		t.Fatal(err)
	}
	t.Chdir(inner)
	makeSpecialFiles(t, ".")
	if _, err := f.CheckShare(inner, false); err == nil || !strings.Contains(err.Error(), `through socket "host.`) {
		t.Errorf("a writable share with a socket that was bound to a relative path: %v", err)
	}
	secret := filepath.Join(dir, "secret")
	if err := errors.Join(os.WriteFile(secret, []byte("of the owner\n"), 0o600), os.Chown(secret, ownerOfShare, ownerOfShare)); err != nil {
		t.Fatal(err)
	}
	for owner, want := range map[int]string{ownerOfShare: "read host.fifo\nof the owner\n", 0: "read host.fifo\n"} {
		if err := os.Chown(dir, owner, owner); err != nil {
			t.Fatal(err)
		}
		if info, err := f.CheckShare(dir, true); err != nil || info.OpenSockets == "" {
			t.Errorf("the share is %+v, %v", info, err)
		}
		if got := f.output(withShare("old", "cd /shares/data && sockets host.*; cat secret 2>/dev/null", dir, true)); got != want {
			t.Errorf("in a read-only share of user %d:\n%swant\n%s", owner, got, want)
		}
	}
}
