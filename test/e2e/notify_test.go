package e2e

import (
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	testdaemon "berth/test/support/daemon"
	"berth/test/support/ports"
	"berth/test/support/tier"
)

// systemd receives the messages that the daemon sends to its service manager.
type systemd struct {
	t    *testing.T
	conn *net.UnixConn
}

func newSystemd(t *testing.T, dir string) *systemd {
	t.Helper()
	conn, err := net.ListenUnixgram("unixgram", &net.UnixAddr{Name: filepath.Join(dir, "notify"), Net: "unixgram"})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = conn.Close() })
	return &systemd{t, conn}
}

func (s *systemd) env() string { return "NOTIFY_SOCKET=" + s.conn.LocalAddr().String() }

// hears waits for a message.
func (s *systemd) hears(want string) {
	s.t.Helper()
	buf := make([]byte, 256)
	if err := s.conn.SetReadDeadline(time.Now().Add(testdaemon.Patience)); err != nil {
		s.t.Fatal(err)
	}
	for {
		n, err := s.conn.Read(buf)
		if err != nil {
			s.t.Fatalf("the daemon didn't send %s: %v", want, err)
		}
		if strings.Contains(string(buf[:n]), want) {
			return
		}
	}
}

func TestServiceManagerIsTold(t *testing.T) {
	t.Parallel()
	d := newDaemon(t)
	manager := newSystemd(t, d.Dir)
	d.Start(manager.env(), "WATCHDOG_USEC=300000")
	manager.hears("READY=1")
	manager.hears("WATCHDOG=1")
	manager.hears("WATCHDOG=1")
	d.WaitReady()
	if err := d.Cmd.Process.Signal(syscall.SIGTERM); err != nil {
		t.Fatal(err)
	}
	manager.hears("STOPPING=1")
	d.Wait()
	if !d.Cmd.ProcessState.Success() {
		t.Errorf("after SIGTERM the daemon ended with %v", d.Cmd.ProcessState)
	}
}

// newActivatedDaemon returns a daemon that inherits its control socket, as it does from systemd.
func newActivatedDaemon(t *testing.T) *daemon {
	d := newDaemon(t)
	l, err := net.ListenUnix("unix", &net.UnixAddr{Name: d.Socket(), Net: "unix"})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { l.Close() })
	handed, err := l.File()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { handed.Close() })
	// LISTEN_PID must be the daemon's process ID. The shell knows its own process ID and
	// replaces itself with the daemon.
	d.Wrap = func(cmd *exec.Cmd) {
		cmd.Args = append([]string{"sh", "-c", `LISTEN_PID=$$ exec "$0" "$@"`}, cmd.Args...)
		cmd.Path = "/bin/sh"
		cmd.Env = append(cmd.Env, "LISTEN_FDS=1")
		cmd.ExtraFiles = []*os.File{handed}
	}
	return d
}

// systemd keeps a client's connection for the next attempt, so it would wait forever for a berthd that can't start.
func TestFailedStartAnswersWaitingClients(t *testing.T) {
	t.Parallel()
	d := newActivatedDaemon(t)
	d.Args = []string{"--config", filepath.Join(d.Dir, "missing.toml")}
	conn, err := net.Dial("unix", d.Socket())
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	fmt.Fprint(conn, "GET /berth/v1/status HTTP/1.0\r\n\r\n")
	d.Start()
	d.Wait()
	d.Cmd = nil // nothing to clean up
	// berthd has exited, so any response is already here.
	_ = conn.SetDeadline(time.Now().Add(time.Second))
	answer, _ := io.ReadAll(conn)
	if !strings.Contains(string(answer), "berthd failed and is restarting") || !strings.Contains(string(answer), "missing.toml") {
		t.Errorf("the waiting client got %q", answer)
	}
}

// TestSocketActivation checks that berthd uses the control socket that systemd passes, and
// doesn't delete the socket at its end.
func TestSocketActivation(t *testing.T) {
	t.Parallel()
	d := newActivatedDaemon(t)
	d.Args = []string{"--socket", filepath.Join(d.Dir, "unused.sock")}
	d.Up()
	if _, err := os.Stat(filepath.Join(d.Dir, "unused.sock")); err == nil {
		t.Error("berthd created a new socket instead of using the socket from systemd")
	}
	d.Signal(syscall.SIGTERM)
	if _, err := os.Stat(d.Socket()); err != nil {
		t.Errorf("the socket that systemd owns is gone: %v", err)
	}
	d.Up() // the new process gets the same socket
}

func TestPublicEndpoints(t *testing.T) {
	t.Parallel()
	address := ports.Reserve(t)
	d := newDaemon(t, "--http-listen", address)
	d.Up()
	for path, want := range map[string]string{
		"/livez": "alive", "/readyz": "ready", "/version": "version", "/metrics": `berth_device_state{`,
	} {
		status, body := get(t, "http://"+address+path)
		if status != http.StatusOK || !strings.Contains(body, want) {
			t.Errorf("%s: %d %s", path, status, body)
		}
	}
	if status, body := get(t, "http://"+address+"/berth/v1/workspaces"); status != http.StatusUnauthorized {
		t.Errorf("the API is open on %s without a key: %d %s", address, status, body)
	}
	_, body := get(t, "http://"+address+"/metrics")
	check := exec.Command("promtool", "check", "metrics")
	check.Stdin = strings.NewReader(body)
	if out, err := check.CombinedOutput(); err != nil {
		t.Errorf("promtool: %v\n%s", err, out)
	}
}

func get(t *testing.T, url string) (int, string) {
	t.Helper()
	res, err := http.Get(url) //nolint:gosec // a test's own address
	if err != nil {
		t.Fatal(err)
	}
	defer res.Body.Close()
	body, err := io.ReadAll(res.Body)
	if err != nil {
		t.Fatal(err)
	}
	return res.StatusCode, string(body)
}

// TestInvalidClientsAreRefused checks that berthd refuses users other than root and the members
// of the group berth, and that the error explains how to get access.
func TestInvalidClientsAreRefused(t *testing.T) {
	tier.Invariant(t)
	t.Parallel()
	d := newDaemon(t)
	d.Up()
	berth := func() (string, error) {
		cmd := exec.Command(filepath.Join(d.Dir, "berth"), "status", "--socket", d.Socket())
		cmd.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: 65534, Gid: 65534}}
		out, err := cmd.CombinedOutput()
		return string(out), err
	}
	open(t, d)
	out, err := berth()
	if code := exitCode(err); code != 6 && code != 4 {
		t.Errorf("a user without access to the socket: exit code %d: %s", code, out)
	}
	wantText(t, out, "control socket", "berth member add nobody --key", "berth login")
	// berthd must refuse the user even if the file mode of the socket allows the connection.
	if err := os.Chmod(d.Socket(), 0o666); err != nil {
		t.Fatal(err)
	}
	out, err = berth()
	if exitCode(err) != 4 {
		t.Errorf("a user with access to the socket, but not in the group: %v: %s", err, out)
	}
	wantText(t, out, "control socket", "berth member add nobody --key", "berth login")
}

// TestGroupIsLetIn checks that the modes of the socket and of its directory let members of the
// group berth connect. Only the daemon sees the /etc/group file that has this group.
func TestGroupIsLetIn(t *testing.T) {
	t.Parallel()
	const gid = 54321
	d := newDaemon(t)
	groups, err := os.ReadFile("/etc/group")
	if err != nil {
		t.Fatal(err)
	}
	file := filepath.Join(d.Dir, "group")
	if err := os.WriteFile(file, fmt.Appendf(groups, "berth:x:%d:\n", gid), 0o644); err != nil {
		t.Fatal(err)
	}
	d.Wrap = func(cmd *exec.Cmd) {
		// The copies of other tests' mounts in this namespace would keep their disks busy.
		script := `awk '$5 ~ "^/(tmp|run/berth-containerd)/" { print $5 }' /proc/self/mountinfo | tac | xargs --no-run-if-empty umount --lazy
			mount --bind "$GROUPFILE" /etc/group && exec "$0" "$@"`
		cmd.Args = append([]string{"unshare", "--mount", "sh", "-c", script}, cmd.Args...)
		cmd.Path = "/usr/bin/unshare"
		cmd.Env = append(cmd.Env, "GROUPFILE="+file)
	}
	d.Path = filepath.Join(d.Dir, "run", "berth.sock") // in a directory that the daemon creates
	d.Up()
	open(t, d)
	cmd := exec.Command(filepath.Join(d.Dir, "berth"), "status", "--socket", d.Socket())
	cmd.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: 65534, Gid: 65534, Groups: []uint32{gid}}}
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Errorf("a member of the group: %v: %s", err, out)
	}
}

// open makes the socket's directory and a berth binary in this directory accessible to other
// users.
func open(t *testing.T, d *daemon) {
	t.Helper()
	for _, dir := range []string{testdaemon.Dir(), d.Dir} {
		if err := os.Chmod(dir, 0o755); err != nil {
			t.Fatal(err)
		}
	}
	// A child process copies the binary. If the test process wrote the file, a child of a
	// parallel test could inherit the open file, and the kernel would refuse to execute the
	// binary (ETXTBSY).
	if out, err := exec.Command("install", "--mode=755", testdaemon.Binary("berth"), d.Dir).CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
}

func exitCode(err error) int {
	var exit *exec.ExitError
	if errors.As(err, &exit) {
		return exit.ExitCode()
	}
	return 0
}
