package gangssh

import (
	"context"
	"errors"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"

	"berth/test/support/need"
	"berth/test/support/tier"

	"golang.org/x/sys/unix"
)

func TestMain(m *testing.M) {
	if !slices.Equal(os.Args[1:], []string{"sshd", "--gang"}) {
		m.Run()
	} else if err := RunServer(); err != nil {
		panic(err)
	}
}

func noErrors(t *testing.T, errs ...error) {
	t.Helper()
	if err := errors.Join(errs...); err != nil {
		t.Fatal(err)
	}
}

// serveGang starts the SSH server of a rank on 127.0.0.1, and returns its port.
func serveGang(t *testing.T, secret string) string {
	t.Helper()
	listener, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
	noErrors(t, err)
	socket, err := listener.File()
	noErrors(t, err)
	cmd := exec.CommandContext(t.Context(), os.Args[0], "sshd", "--gang")
	cmd.Env, cmd.ExtraFiles = append(os.Environ(), gangSecretVariable+"="+secret, "HOME="+t.TempDir(), "OF_CONTAINER=yes"), []*os.File{socket}
	cmd.Cancel = func() error { return cmd.Process.Signal(unix.SIGTERM) }
	noErrors(t, cmd.Start(), socket.Close(), listener.Close())
	t.Cleanup(func() { _ = cmd.Wait() })
	return strconv.Itoa(listener.Addr().(*net.TCPAddr).Port)
}

// newRoot returns a directory with the given files.
func newRoot(t *testing.T, files map[string]string) string {
	t.Helper()
	root := t.TempDir()
	for name, text := range files {
		noErrors(t, writeImageFile(filepath.Join(root, name), text, 0o644))
	}
	return root
}

func fileText(t *testing.T, root, name string) string {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(root, name))
	noErrors(t, err)
	return string(text)
}

// OpenSSH's client logs in with the files of its own gang, whatever the image has configured, and only with these files.
func TestSSHInGang(t *testing.T) {
	tier.Invariant(t)
	need.SSH(t)
	port := serveGang(t, "ours")
	configure := func(secret string) string {
		root := newRoot(t, map[string]string{"etc/ssh/ssh_config": "Port 2222\n", "etc/hosts": "10.0.0.1 train-10\n127.0.0.1\tother train-1\n"})
		noErrors(t, configureSSHClient(root, findRanks(root, []string{"train-0", "train-1"}), port, secret))
		return filepath.Join(root, "etc/ssh/ssh_config")
	}
	client := func(config string, args ...string) string {
		out, _ := exec.Command("ssh", append([]string{"-F", config, "-o", "BatchMode=yes", "-o", "IdentityAgent=none"}, args...)...).CombinedOutput()
		return string(out)
	}
	ours, theirs := configure("ours"), configure("theirs")
	const line = "echo $OF_CONTAINER-$" + gangSecretVariable + "-"
	for _, host := range [][]string{{"127.0.0.1"}, {"-o", "HostName=127.0.0.1", "train-1"}} {
		if got := client(ours, append(host, line)...); got != "yes--\n" {
			t.Errorf("ssh %s prints %q", host, got)
		}
	}
	for want, got := range map[string]string{
		"Host key verification failed": client(theirs, "127.0.0.1", line),
		"Permission denied":            client(theirs, "-o", "GlobalKnownHostsFile="+filepath.Dir(ours)+"/berth/known_hosts", "127.0.0.1", line),
		"\nport 2222\n":                client(ours, "-G", "example.org"),
	} {
		if !strings.Contains(got, want) {
			t.Errorf("ssh prints %q, without %q", got, want)
		}
	}
}

// A package manager must be able to install the SSH client later, with its own ssh_config.
func TestGangWithoutSSHClient(t *testing.T) {
	root := t.TempDir()
	noErrors(t, configureSSHClient(root, findRanks(root, []string{"train-0"}), "22", "secret"))
	if _, err := os.Stat(root + "/etc/ssh/ssh_config"); err == nil {
		t.Error("ssh_config was created")
	}
	if got := fileText(t, root, "etc/ssh/ssh_config.d/00-berth.conf"); !strings.Contains(got, "Host train-0") {
		t.Errorf("the configuration is %q", got)
	}
}

func TestNameUser(t *testing.T) {
	const passwd = "root:x:0:0:root:/root:/bin/sh"
	root := newRoot(t, map[string]string{"etc/passwd": passwd})
	noErrors(t, ensurePasswdEntry(root, 0, 0), ensurePasswdEntry(root, 4321, 44), ensurePasswdEntry(root, 4321, 44))
	if added, rest, _ := strings.Cut(fileText(t, root, "etc/passwd"), "\n"); !strings.Contains(added, ":x:4321:44:") || rest != passwd {
		t.Errorf("passwd has %q and %q", added, rest)
	}
}

func TestLinkHostFile(t *testing.T) {
	hostFile := newRoot(t, map[string]string{"hostfile": "of berth"}) + "/hostfile"
	for want, root := range map[string]string{"of berth": t.TempDir(), "of the user": newRoot(t, map[string]string{"job/hostfile": "of the user"})} {
		noErrors(t, linkHostFile(root, hostFile))
		if got := fileText(t, root, "job/hostfile"); got != want {
			t.Errorf("the host file is the file %s, not %s", got, want)
		}
	}
}

// The launcher goes on after it has reached all ranks, or when it is stopped.
func TestAwaitRanks(t *testing.T) {
	first, err := net.Listen("tcp", "127.0.0.1:0")
	noErrors(t, err)
	defer first.Close()
	port := strconv.Itoa(first.Addr().(*net.TCPAddr).Port)
	ranks := []gangRank{{"train-0", "127.0.0.1"}, {"train-1", "127.32.0.2"}}
	await := func(ctx context.Context) <-chan struct{} {
		done := make(chan struct{})
		go func() { awaitRanks(ctx, ranks, port); close(done) }()
		conn, err := first.Accept()
		noErrors(t, err)
		noErrors(t, conn.Close())
		return done
	}
	ctx, stop := context.WithCancel(t.Context())
	done := await(ctx)
	stop()
	<-done

	done = await(t.Context())
	late, err := net.Listen("tcp", "127.32.0.2:"+port)
	noErrors(t, err)
	defer late.Close()
	conn, err := late.Accept() // blocks if the launcher has given up
	noErrors(t, err)
	noErrors(t, conn.Close())
	<-done
}
