package e2e

import (
	"bufio"
	"bytes"
	"context"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/google/go-containerregistry/pkg/v1/random"
	"github.com/google/go-containerregistry/pkg/v1/types"
	"golang.org/x/sys/unix"

	"berth/gpu"
	"berth/model"
	testdaemon "berth/test/support/daemon"
	"berth/test/support/tier"
)

// createByCommand creates an instance of a built-in template with the image of the tests, and
// waits until the instance runs.
func (d *daemon) createByCommand(name, template string, more ...string) string {
	d.T.Helper()
	return d.Run(append([]string{"up", name, "--template", template, "--var", "image=" + testdaemon.ImageName,
		"--cpus", "0.5", "--memory", "128MiB", "--storage", "64MiB"}, more...)...)
}

// TestInAndOut checks the commands with which a user exchanges data with a container, such as
// exec, port-forward and cp.
func TestInAndOut(t *testing.T) {
	tier.Invariant(t)
	t.Parallel()
	d := newDaemon(t)
	d.Up()
	d.Prepare()
	d.createByCommand("box", "shell", "--gpus", "1")
	for name, test := range map[string]func(*testing.T, *daemon){
		"exec":             checkExec,
		"terminal":         checkTerminal,
		"port-forward":     checkForward,
		"cp":               checkBackup,
		"metrics":          checkMetrics,
		"job":              checkJob,
		"ssh":              checkSSH,
		"key-restrictions": checkKeyOfInstance,
		"removal":          checkRemovalEndsSSH,
	} {
		t.Run(name, func(t *testing.T) {
			here := *d
			here.T = t
			test(t, &here)
		})
	}
}

func checkExec(t *testing.T, d *daemon) {
	r := d.RunWithInput("", "exec", "box", "--", "sh", "-c", "echo out; echo err >&2; exit 7")
	if r != (testdaemon.Result{Code: 7, Stdout: "out\n", Stderr: "err\n"}) {
		t.Errorf("exec: %+v", r)
	}
	big := strings.Repeat("0123456789abcde\n", 1<<16)
	if r := d.RunWithInput(big, "exec", "-i", "box", "--", "cat"); r.Code != 0 || r.Stdout != big {
		t.Errorf("a pipe of %d bytes gave %d, exit code %d: %s", len(big), len(r.Stdout), r.Code, r.Stderr)
	}
	equal(t, "a variable and a directory", d.Run("exec", "-e", "COLOUR=red", "--dir", "/etc", "box", "--", "sh", "-c", "echo $COLOUR; pwd"), "red\n/etc\n")
	r = d.RunWithInput("", "exec", "box", "--", "no-such-program")
	wantText(t, r.Stderr, "no-such-program")
	equal(t, "the exit code of a program that isn't there", r.Code, 2)
	equal(t, "exec into nothing", d.RunWithInput("", "exec", "nobody", "--", "true").Code, 3)
}

// terminal opens a pseudo-terminal and returns the user's end and the program's end.
func terminal(t *testing.T) (user, program *os.File) {
	t.Helper()
	fd, err := unix.Open("/dev/ptmx", unix.O_RDWR|unix.O_NOCTTY|unix.O_CLOEXEC, 0)
	if err != nil {
		t.Fatal(err)
	}
	user = os.NewFile(uintptr(fd), "ptmx")
	t.Cleanup(func() { user.Close() })
	number, err := unix.IoctlGetInt(fd, unix.TIOCGPTN)
	if err == nil {
		err = unix.IoctlSetPointerInt(fd, unix.TIOCSPTLCK, 0)
	}
	if err == nil {
		err = unix.IoctlSetWinsize(fd, unix.TIOCSWINSZ, &unix.Winsize{Row: 33, Col: 111})
	}
	if err == nil {
		program, err = os.OpenFile(fmt.Sprintf("/dev/pts/%d", number), os.O_RDWR|unix.O_NOCTTY, 0)
	}
	if err != nil {
		t.Fatal(err)
	}
	return user, program
}

func checkTerminal(t *testing.T, d *daemon) {
	ctx, cancel := context.WithTimeout(t.Context(), testdaemon.Patience)
	defer cancel()
	user, program := terminal(t)
	cmd := d.BerthCommand(ctx, "exec", "-it", "box", "sh")
	cmd.Stdin, cmd.Stdout, cmd.Stderr = program, program, program
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true, Setctty: true}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	program.Close()
	screen := bufio.NewReader(user)
	// A typed ^C interrupts the program in the container, not the berth command.
	for _, step := range []struct{ typed, shown string }{
		{"stty size\n", "33 111"},
		{"sh -c 'echo wait$((1)); sleep 600'\n", "wait1"},
		{"\x03", "^C"},
		{"echo code $?\n", "code 130"},
	} {
		if _, err := io.WriteString(user, step.typed); err != nil {
			t.Fatal(err)
		}
		expect(t, screen, step.shown)
	}
	if _, err := io.WriteString(user, "exit 5\n"); err != nil {
		t.Fatal(err)
	}
	go func() { _, _ = io.Copy(io.Discard, screen) }() // ends when the terminal is closed
	if _ = cmd.Wait(); cmd.ProcessState.ExitCode() != 5 {
		t.Errorf("the command ended with %s", cmd.ProcessState)
	}
}

// expect reads the output of a terminal until the text appears.
func expect(t *testing.T, screen *bufio.Reader, text string) {
	t.Helper()
	var seen strings.Builder
	for !strings.Contains(seen.String(), text) {
		b, err := screen.ReadByte()
		if err != nil {
			t.Fatalf("the screen ended (%v) before it showed %q:\n%s", err, text, seen.String())
		}
		seen.WriteByte(b)
	}
}

// checkForward checks that berth forwards a local port to a server that listens only on the
// loopback interface of its container.
func checkForward(t *testing.T, d *daemon) {
	d.Run("exec", "box", "--", "sh", "-c", "mkdir -p /tmp/www; echo hello from inside >/tmp/www/index.html; httpd -p 127.0.0.1:8099 -h /tmp/www")
	ctx, cancel := context.WithTimeout(t.Context(), testdaemon.Patience)
	defer cancel()
	cmd := d.BerthCommand(ctx, "port-forward", "box", "0:8099")
	said, err := cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	cmd.Stderr = cmd.Stdout
	cmd.Cancel = func() error { return cmd.Process.Signal(os.Interrupt) }
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	line, err := bufio.NewReader(said).ReadString('\n')
	address := regexp.MustCompile(`127\.0\.0\.1:\d+`).FindString(line)
	if address == "" {
		t.Fatalf("port-forward says %q (%v)", line, err)
	}
	for range 3 { // one connection per round
		conn, err := net.DialTimeout("tcp", address, testdaemon.Patience)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := io.WriteString(conn, "GET /index.html HTTP/1.0\r\n\r\n"); err != nil {
			t.Error(err)
		}
		answer, err := io.ReadAll(conn)
		conn.Close()
		if err != nil || !strings.Contains(string(answer), "hello from inside") {
			t.Errorf("the forwarded port answers %q (%v)", answer, err)
		}
	}
	cancel()
	if _ = cmd.Wait(); cmd.ProcessState.ExitCode() != 0 {
		t.Errorf("port-forward ended after ^C with %s", cmd.ProcessState)
	}
}

// checkBackup checks that a directory is unchanged after a copy into a container and back.
func checkBackup(t *testing.T, d *daemon) {
	from, to := filepath.Join(t.TempDir(), "data"), filepath.Join(t.TempDir(), "back")
	if err := os.MkdirAll(filepath.Join(from, "deep/er"), 0o755); err != nil {
		t.Fatal(err)
	}
	for path, content := range map[string]string{"a.txt": "alpha", "deep/er/b.bin": strings.Repeat("\x00\xff", 1<<19), "deep/run.sh": "#!/bin/sh\n"} {
		if err := os.WriteFile(filepath.Join(from, path), []byte(content), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	if err := os.Chmod(filepath.Join(from, "deep/run.sh"), 0o755); err != nil {
		t.Fatal(err)
	}
	if err := os.Symlink("a.txt", filepath.Join(from, "link")); err != nil {
		t.Fatal(err)
	}
	d.Run("cp", from, "box:/workspace/")
	equal(t, "a file inside", d.Run("exec", "box", "--", "cat", "/workspace/data/link"), "alpha")
	d.Run("cp", "box:/workspace/data", to)
	if out, err := exec.Command("diff", "-r", "--no-dereference", from, to).CombinedOutput(); err != nil {
		t.Errorf("the copied directory differs from the original: %v\n%s", err, out)
	}
	if stat, err := os.Stat(filepath.Join(to, "deep/run.sh")); err != nil || stat.Mode().Perm() != 0o755 {
		t.Errorf("the program's mode: %v %v", stat, err)
	}
	r := d.RunWithInput("", "cp", "box:/workspace/none", to)
	wantText(t, r.Stderr, "/workspace/none")
	if r.Code == 0 {
		t.Error("the copy of a missing file succeeded")
	}
}

// checkMetrics checks that an allocated GPU reports metrics.
func checkMetrics(t *testing.T, d *daemon) {
	var uuid string
	for _, dev := range testdaemon.RunJSON[[]gpu.Device](d.Daemon, "admin", "device", "ls") {
		if dev.State == gpu.Held {
			uuid = dev.UUID
		}
	}
	d.Eventually("the GPU reports metrics", func(context.Context) error {
		said := d.Run("admin", "device", "get", uuid)
		for _, want := range []string{"Metrics", "temperature", "power", "utilization", "box"} {
			if !strings.Contains(said, want) {
				return fmt.Errorf("no %q in:\n%s", want, said)
			}
		}
		return nil
	})
}

func checkJob(t *testing.T, d *daemon) {
	create := func(name, command string) {
		d.Run("run", "-d", name, "--template", "job", "--var", "image="+testdaemon.ImageName, "--var", "command="+command,
			"--cpus", "0.5", "--memory", "128MiB", "--storage", "64MiB")
	}
	create("counts", "for i in 1 2 3; do echo step $i; sleep 0.2; done; echo done >/workspace/result")
	followed := d.Run("logs", "-f", "counts")
	equal(t, "what it wrote, followed", followed, "step 1\nstep 2\nstep 3\n")
	inst := d.waitForJob("counts")
	equal(t, "how it ended", inst.Status, model.StatusStopped)
	equal(t, "its phase", testdaemon.RunJSON[model.Run](d.Daemon, "get", inst.Run).Phase, model.PhaseSucceeded)
	equal(t, "its last line, after its end", d.Run("logs", "--tail", "1", "counts"), "step 3\n")
	create("breaks", "echo oh no >&2; exit 9")
	inst = d.waitForJob("breaks")
	equal(t, "a broken job", inst.Status, model.StatusFailed)
	wantText(t, inst.Message, "9")
	equal(t, "its output", d.Run("logs", "breaks"), "oh no\n")
	d.Run("rm", "counts", "breaks", "--yes", "--wait")
}

// waitForJob waits until the run of an instance has ended.
func (d *daemon) waitForJob(name string) (inst model.Instance) {
	d.T.Helper()
	d.Eventually(name+" ends", func(context.Context) error {
		inst = testdaemon.RunJSON[model.Instance](d.Daemon, "get", name)
		if inst.Status == model.StatusPending || inst.Status == model.StatusRunning {
			return fmt.Errorf("it is %s: %s", inst.Status, inst.Message)
		}
		return nil
	})
	return inst
}

// checkSSH checks that the standard OpenSSH clients can use a dev box through its published
// port.
func checkSSH(t *testing.T, d *daemon) {
	key := filepath.Join(t.TempDir(), "key")
	if out, err := exec.Command("ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", key).CombinedOutput(); err != nil {
		t.Fatalf("ssh-keygen: %v\n%s", err, out)
	}
	public, err := os.ReadFile(key + ".pub")
	if err != nil {
		t.Fatal(err)
	}
	d.createByCommand("dev", "ssh-dev", "--var", "public_key="+strings.TrimSpace(string(public)))
	way := testdaemon.RunJSON[model.InstanceEndpoints](d.Daemon, "get", "dev", "--show-secrets").Endpoints[0]
	wantText(t, way.Command, "ssh", strconv.Itoa(way.Port), way.Host)
	run := func(program string, args ...string) (string, int) {
		ctx, cancel := context.WithTimeout(t.Context(), testdaemon.Patience)
		defer cancel()
		port := "-p"
		if program != "ssh" {
			port = "-P"
		}
		cmd := exec.CommandContext(ctx, program, append([]string{"-F", "none", "-i", key, port, strconv.Itoa(way.Port), "-o", "BatchMode=yes",
			"-o", "StrictHostKeyChecking=accept-new", "-o", "UserKnownHostsFile=" + key + ".known", "-o", "LogLevel=ERROR"}, args...)...)
		out, err := cmd.CombinedOutput()
		if err != nil && cmd.ProcessState == nil {
			t.Fatal(err)
		}
		return string(out), cmd.ProcessState.ExitCode()
	}
	at := "root@" + way.Host
	out, code := run("ssh", at, "echo $HOME; id -u; exit 7")
	if code != 7 || out != "/root\n0\n" {
		t.Errorf("ssh: exit code %d, %q", code, out)
	}
	file := filepath.Join(t.TempDir(), "sent")
	if err := os.WriteFile(file, bytes.Repeat([]byte("data"), 1<<18), 0o640); err != nil {
		t.Fatal(err)
	}
	if out, code := run("scp", file, at+":/workspace/sent"); code != 0 {
		t.Errorf("scp: exit code %d, %q", code, out)
	}
	if out, code := run("sftp", "-q", at+":/workspace/sent", file+".back"); code != 0 {
		t.Errorf("sftp: exit code %d, %q", code, out)
	}
	if out, err := exec.Command("cmp", file, file+".back").CombinedOutput(); err != nil {
		t.Errorf("the copied file differs from the original: %v %s", err, out)
	}
	// The SSH host key and the files are on the volume, so both survive a restart.
	d.Run("stop", "dev", "--wait")
	d.Run("start", "dev", "--wait")
	if out, code := run("ssh", at, "wc -c </workspace/sent"); code != 0 || strings.TrimSpace(out) != strconv.Itoa(4<<18) {
		t.Errorf("after stop and start: exit code %d, %q", code, out)
	}
	key += ".other" // a key without access
	if out, err := exec.Command("ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", key).CombinedOutput(); err != nil {
		t.Fatalf("ssh-keygen: %v\n%s", err, out)
	}
	if _, code := run("ssh", "-o", "StrictHostKeyChecking=no", at, "true"); code != 255 {
		t.Errorf("ssh with an unknown key: exit code %d", code)
	}
	d.Run("rm", "dev", "--yes", "--wait")
}

// TestPullFromRegistry checks that berth pulls an image from a registry with a login and shows
// the progress.
func TestPullFromRegistry(t *testing.T) {
	t.Parallel()
	l := newLab(t)
	l.slow.Store(true)
	// The random layer can't be in this containerd yet, so the pull has to transfer data.
	more, err := random.Layer(2<<20, types.OCILayer)
	if err != nil {
		t.Fatal(err)
	}
	reference, digest := l.push("lab/demo", "v1", demo(t, "amd64", more))
	d := newDaemon(t)
	d.Args = []string{"--config", l.config(d)}
	d.Up()
	r := d.RunWithInput("", "image", "pull", reference)
	wantText(t, r.Stderr, l.host, "berth admin registry login "+l.host)
	equal(t, "the exit code of a pull without a login", r.Code, 4)
	r = d.RunWithInput(labPassword, "admin", "registry", "login", l.host, "--username", "ada", "--password-stdin")
	equal(t, "the exit code of the login", r.Code, 0)
	r = d.RunWithInput("", "image", "pull", reference)
	wantText(t, r.Stderr, reference+" ", "%, ", "of 2 layers")
	wantText(t, r.Stdout, "pulled", digest)
	wantText(t, d.Run("image", "ls"), reference)
	// The start of an instance pulls a missing image.
	second, _ := l.push("lab/demo", "v2", demo(t, "amd64", nil))
	d.Run("up", "box", "--template", "shell", "--var", "image="+second, "--cpus", "0.5", "--memory", "128MiB", "--storage", "64MiB")
	equal(t, "a process in it", d.Run("exec", "box", "--", "echo", "hello"), "hello\n")
	r = d.RunWithInput("", "image", "pull", l.host+"/lab/none:v1")
	wantText(t, r.Stderr, "lab/none:v1")
	equal(t, "the exit code of a pull of nothing", r.Code, 3)
}
