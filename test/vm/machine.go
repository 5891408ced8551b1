package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"golang.org/x/crypto/ssh"
)

// machine is a VM that qemu emulates in software. Its disk keeps its contents between boots. In this package, "the
// host" is the VM, and "this machine" is the real one that runs the test.
type machine struct {
	dir         string   // has disk.img, vmlinuz, initrd and the console logs
	sizeArgs    []string // qemu options for memory and processors
	networkArgs []string // qemu options for additional networks
	forwards    string   // qemu options for additional ports that qemu forwards to the host
	kernelArgs  string   // additional kernel parameters
	signer      ssh.Signer
	boots       int
	hung        atomic.Bool // commandTimeout or answerTimeout has expired, or the kernel has locked up

	disk    *disk // disk of the latest boot
	sshPort int
	qemu    *exec.Cmd
	ended   chan struct{} // closed once qemu has exited and the disk is closed
	client  *ssh.Client
}

const (
	bootTimeout       = 10 * time.Minute
	commandTimeout    = 10 * time.Minute // on a busy machine, the installation of the package takes several minutes
	answerTimeout     = 2 * time.Minute  // for a keepalive during a command
	keepaliveInterval = 10 * time.Second
)

// With a thread for each processor, qemu 7.2 sometimes keeps running a stale translation of code that the kernel has
// just patched, as it does at boot and when it loads a module or a BPF program. The host then spins forever, and the
// kernel reports a soft lockup. A single thread doesn't have this race, but is slower.
const (
	fastAccelerator = "tcg,thread=multi"
	safeAccelerator = "tcg,thread=single"
)

// accelerator is the -accel option for the next boot of any host.
var accelerator = fastAccelerator

// newMachine copies the bare host's disk to dir.
func newMachine(ctx context.Context, base, dir string) (*machine, error) {
	for _, file := range []string{"disk.img", "vmlinuz", "initrd"} {
		out, err := exec.CommandContext(ctx, "cp", "--sparse=always", filepath.Join(base, file), dir).CombinedOutput()
		if err != nil {
			return nil, fmt.Errorf("copy %s: %w: %s", file, err, out)
		}
	}

	key, err := os.ReadFile(filepath.Join(base, "key"))
	if err != nil {
		return nil, err
	}
	signer, err := ssh.ParsePrivateKey(key)
	return &machine{dir: dir, signer: signer, sizeArgs: []string{"-m", "2048", "-smp", "2"}}, err
}

// boot starts the host and waits until root can log in.
func (m *machine) boot(ctx context.Context) error {
	port, err := freePort()
	if err != nil {
		return err
	}
	if m.disk, err = openDisk(m.dir); err != nil {
		return err
	}
	m.boots++
	m.sshPort = port

	m.qemu = exec.Command("qemu-system-x86_64", m.qemuArgs()...)
	var stderr bytes.Buffer
	m.qemu.Stderr = &stderr
	if err := m.qemu.Start(); err != nil {
		m.disk.waitClosed()
		return fmt.Errorf("start qemu: %w", err)
	}

	m.ended = make(chan struct{})
	go func(cmd *exec.Cmd, disk *disk, ended chan struct{}) {
		_ = cmd.Wait()
		disk.waitClosed()
		close(ended)
	}(m.qemu, m.disk, m.ended)

	// Keep trying to log in until the SSH server is up.
	ctx, cancel := context.WithTimeout(ctx, bootTimeout)
	defer cancel()
	for {
		if m.client, err = m.dial(ctx, port); err == nil {
			return nil
		}
		select {
		case <-m.ended:
			return fmt.Errorf("qemu ended: %s", stderr.String())
		case <-ctx.Done():
			return fmt.Errorf("the host didn't boot within %s: %w\n%s", bootTimeout, err, m.checkConsole())
		case <-time.After(200 * time.Millisecond):
		}
	}
}

// qemuArgs returns qemu's arguments for the current boot.
//
// The emulation doesn't use KVM, because nested KVM may hang. It's faster with a plain x86-64-v2 CPU, and without the
// kernel's mitigations for speculative execution.
func (m *machine) qemuArgs() []string {
	inDir := func(file string) string { return filepath.Join(m.dir, file) }
	nic := fmt.Sprintf("user,model=virtio-net-pci,restrict=on,hostfwd=tcp:127.0.0.1:%d-:22%s", m.sshPort, m.forwards)

	args := []string{
		"-accel", accelerator,
		"-cpu", "Nehalem",
		"-display", "none",
		"-vga", "none",
		"-monitor", "none",
		"-no-reboot",
		"-kernel", inDir("vmlinuz"),
		"-initrd", inDir("initrd"),
		"-append", "root=/dev/vda rw console=ttyS0 systemd.unified_cgroup_hierarchy=1 mitigations=off " + m.kernelArgs,
		"-drive", "file=nbd:unix:" + inDir("disk.sock") + ",if=virtio,format=raw,cache=writeback",
		"-nic", nic,
		"-serial", "file:" + m.consolePath(),
	}
	return slices.Concat(args, m.sizeArgs, m.networkArgs)
}

func (m *machine) consolePath() string {
	return filepath.Join(m.dir, fmt.Sprintf("console-%d.log", m.boots))
}

// checkConsole returns the end of the console's output, for a boot or shutdown that never finished. It marks the host
// as hung only if the kernel has reported a lockup, so that a unit that blocks the shutdown fails the test.
func (m *machine) checkConsole() string {
	const maxBytes = 4000

	console, err := os.ReadFile(m.consolePath())
	if err != nil {
		return err.Error()
	}
	if bytes.Contains(console, []byte("soft lockup")) {
		m.hung.Store(true)
	}
	return string(console[max(0, len(console)-maxBytes):])
}

func freePort() (int, error) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return 0, err
	}
	defer l.Close()
	return l.Addr().(*net.TCPAddr).Port, nil
}

// dial logs in to the host as root, through the forwarded SSH port.
func (m *machine) dial(ctx context.Context, port int) (*ssh.Client, error) {
	conn, err := new(net.Dialer).DialContext(ctx, "tcp", fmt.Sprintf("127.0.0.1:%d", port))
	if err != nil {
		return nil, err
	}

	_ = conn.SetDeadline(time.Now().Add(30 * time.Second)) // only for the handshake
	c, channels, requests, err := ssh.NewClientConn(conn, "vm", &ssh.ClientConfig{
		User: "root",
		Auth: []ssh.AuthMethod{ssh.PublicKeys(m.signer)},
		// The host key needs no check, because the host runs on this machine.
		HostKeyCallback: ssh.InsecureIgnoreHostKey(),
	})
	if err != nil {
		return nil, errors.Join(err, conn.Close())
	}
	_ = conn.SetDeadline(time.Time{})
	return ssh.NewClient(c, channels, requests), nil
}

// sh runs a bash script on the host and returns its output, which any error also includes. script is a format string
// for args, so a literal percent sign must be doubled.
func (m *machine) sh(ctx context.Context, script string, args ...any) (string, error) {
	return m.shWithInput(ctx, nil, script, args...)
}

// shWithInput is like sh, with input as the script's standard input.
func (m *machine) shWithInput(ctx context.Context, input io.Reader, script string, args ...any) (string, error) {
	script = fmt.Sprintf(script, args...)

	// Start watching for a hang before opening the session, because a hung host doesn't answer that request either.
	timeout := time.AfterFunc(commandTimeout, m.markHung(m.client))
	defer timeout.Stop()
	finished := make(chan struct{})
	defer close(finished)
	go m.sendKeepalives(m.client, finished)

	session, err := m.client.NewSession()
	if err != nil {
		return "", fmt.Errorf("log in: %w", err)
	}
	defer func() { _ = session.Close() }()

	stopWatchingContext := context.AfterFunc(ctx, func() { _ = session.Close() })
	defer stopWatchingContext()

	// On a slow emulator, systemd can take longer to list its unit files than the 25 seconds that systemctl waits.
	shell := fmt.Sprintf("SYSTEMD_BUS_TIMEOUT=%.0f exec bash --norc -euo pipefail -c ", commandTimeout.Seconds())

	session.Stdin = input
	out, err := session.CombinedOutput(shell + quote(script))
	text := strings.TrimSpace(string(out))
	if err != nil {
		return text, fmt.Errorf("%s: %w\n%s", script, errors.Join(err, ctx.Err()), text)
	}
	return text, nil
}

// eventually repeats a script until it succeeds and its output contains want.
func (m *machine) eventually(ctx context.Context, timeout time.Duration, want, script string, args ...any) error {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	for {
		err := m.expect(ctx, want, script, args...)
		if err == nil {
			return nil
		}
		select {
		case <-ctx.Done():
			return fmt.Errorf("not within %s: %w", timeout, err)
		case <-time.After(250 * time.Millisecond):
		}
	}
}

// expect runs a script, and checks that it succeeds and that its output contains want.
func (m *machine) expect(ctx context.Context, want, script string, args ...any) error {
	out, err := m.sh(ctx, script, args...)
	if err != nil {
		return err
	}
	if !strings.Contains(out, want) {
		return fmt.Errorf("%s: the output is %q, without %q", fmt.Sprintf(script, args...), out, want)
	}
	return nil
}

// sendKeepalives pings the host until finished is closed, and marks it as hung if it doesn't answer. That detects a
// hang sooner than commandTimeout, which has to allow for slow commands.
func (m *machine) sendKeepalives(client *ssh.Client, finished <-chan struct{}) {
	for {
		select {
		case <-finished:
			return
		case <-time.After(keepaliveInterval):
		}
		timer := time.AfterFunc(answerTimeout, m.markHung(client))
		_, _, _ = client.SendRequest("keepalive@openssh.com", true, nil) // the command reports a closed connection
		timer.Stop()
	}
}

// markHung returns a function that marks the host as hung and closes the connection.
func (m *machine) markHung(client *ssh.Client) func() {
	return func() {
		m.hung.Store(true)
		_ = client.Close()
	}
}

// quote quotes s as a single shell word.
func quote(s string) string { return "'" + strings.ReplaceAll(s, "'", `'\''`) + "'" }

// upload copies a file from this machine to the host.
func (m *machine) upload(ctx context.Context, from, to string) error {
	file, err := os.Open(from)
	if err != nil {
		return err
	}
	defer file.Close()
	_, err = m.shWithInput(ctx, file, "cat > %s", to)
	return err
}

// waitForShutdown waits until qemu has ended after a shutdown or a reboot of the host.
func (m *machine) waitForShutdown(ctx context.Context) error {
	defer m.clearConnection()
	select {
	case <-m.ended:
		return nil
	case <-time.After(bootTimeout):
		m.powerOff()
		return fmt.Errorf("the host didn't shut down within %s:\n%s", bootTimeout, m.checkConsole())
	case <-ctx.Done():
		return ctx.Err()
	}
}

// powerOff cuts the power by killing qemu.
func (m *machine) powerOff() {
	if m.qemu == nil {
		return
	}
	_ = m.qemu.Process.Kill()
	<-m.ended
	m.clearConnection()
}

func (m *machine) clearConnection() {
	if m.client != nil {
		_ = m.client.Close()
	}
	m.client = nil
	m.qemu = nil
}
