package main

import (
	"bufio"
	"bytes"
	"crypto/ed25519"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"berth/guest/sshd"
	"berth/test/support/need"
	"berth/test/support/tier"

	"berth/test/support/testenv"
	"github.com/pkg/sftp"
	"golang.org/x/crypto/ssh"
	"golang.org/x/crypto/ssh/agent"
	"golang.org/x/sys/unix"
)

func newKey(t *testing.T) ssh.Signer {
	t.Helper()
	_, private, err := ed25519.GenerateKey(nil)
	noErrors(t, err)
	signer, err := ssh.NewSignerFromKey(private)
	noErrors(t, err)
	return signer
}

func authorized(keys ...ssh.Signer) string {
	var lines []string
	for _, key := range keys {
		lines = append(lines, string(ssh.MarshalAuthorizedKey(key.PublicKey())))
	}
	return strings.Join(lines, "\n# a comment\n")
}

// testServer is a running server.
type testServer struct {
	cmd            *exec.Cmd
	address        string
	hostKey        string // fingerprint
	home           string
	user           string             // login name
	waitForClients func(t *testing.T) // returns when the server has done everything after the end of all connections
}

// storedKeys returns the path of the file with the stored keys.
func (s *testServer) storedKeys() string { return filepath.Join(s.home, "authorized_keys") }

var listens = regexp.MustCompile(`listening on .*:(\d+) \(host key (\S+)\)`)

func startSSHD(t *testing.T, dir, keys string) *testServer {
	t.Helper()
	s := &testServer{home: t.TempDir(), user: "anybody"}
	s.cmd = exec.Command(os.Args[0], "sshd", "--port", "0", "--dir", dir)
	s.cmd.Env = helper(t).Env
	s.cmd.Env = append(s.cmd.Env, sshd.ExplicitKeysVariable+"="+keys, sshd.StoredKeysVariable+"="+s.storedKeys(), "HOME="+s.home, "OF_CONTAINER=yes")
	stderr, err := s.cmd.StderrPipe()
	noErrors(t, err, s.cmd.Start())
	line, err := bufio.NewReader(stderr).ReadString('\n')
	found := listens.FindStringSubmatch(line)
	if err != nil || found == nil {
		t.Fatalf("the server says %q, %v", line, err)
	}
	s.address, s.hostKey = "127.0.0.1:"+found[1], found[2]
	stop := sync.OnceFunc(func() {
		_ = s.cmd.Process.Signal(unix.SIGTERM)
		if err := s.cmd.Wait(); err != nil {
			t.Errorf("the server ended with %v", err)
		}
	})
	t.Cleanup(stop)
	s.waitForClients = func(*testing.T) { stop() }
	return s
}

func (s *testServer) dial(key ssh.Signer) (*ssh.Client, error) {
	return ssh.Dial("tcp", s.address, &ssh.ClientConfig{
		User: s.user, Auth: []ssh.AuthMethod{ssh.PublicKeys(key)}, Timeout: time.Minute,
		HostKeyCallback: func(_ string, _ net.Addr, host ssh.PublicKey) error {
			if got := ssh.FingerprintSHA256(host); got != s.hostKey {
				return fmt.Errorf("host key is %s, not %s", got, s.hostKey)
			}
			return nil
		},
	})
}

func (s *testServer) login(t *testing.T, key ssh.Signer) *ssh.Client {
	t.Helper()
	client, err := s.dial(key)
	noErrors(t, err)
	t.Cleanup(func() { client.Close() })
	return client
}

func newSession(t *testing.T, client *ssh.Client) *ssh.Session {
	t.Helper()
	session, err := client.NewSession()
	noErrors(t, err)
	return session
}

// eventually polls a condition of another process.
func eventually(t *testing.T, what string, holds func() bool) {
	t.Helper()
	for deadline := time.Now().Add(time.Minute); !holds(); time.Sleep(5 * time.Millisecond) {
		if time.Now().After(deadline) {
			t.Fatalf("not within a minute: %s", what)
		}
	}
}

func TestSSHAccess(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "new/ssh")
	one, two, outsider := newKey(t), newKey(t), newKey(t)
	first := startSSHD(t, dir, authorized(one, two))
	for _, key := range []ssh.Signer{one, two} {
		first.login(t, key)
	}
	if _, err := first.dial(outsider); err == nil {
		t.Error("a client with an unknown key could log in")
	}
	for name, method := range map[string]ssh.AuthMethod{
		"password": ssh.Password("x"),
		"keyboard": ssh.KeyboardInteractive(func(string, string, []string, []bool) ([]string, error) { return nil, nil }),
	} {
		config := &ssh.ClientConfig{User: "root", Auth: []ssh.AuthMethod{method}, HostKeyCallback: ssh.InsecureIgnoreHostKey()}
		if _, err := ssh.Dial("tcp", first.address, config); err == nil || !strings.Contains(err.Error(), "unable to authenticate") {
			t.Errorf("%s: %v", name, err)
		}
	}
	if info, err := os.Stat(filepath.Join(dir, sshd.HostKeyName)); err != nil || info.Mode() != 0o600 {
		t.Errorf("the host key is %v, %v", info, err)
	}
	if second := startSSHD(t, dir, authorized(one)); second.hostKey != first.hostKey {
		t.Errorf("the second start has host key %s, the first had %s", second.hostKey, first.hostKey)
	}
}

// The server reads the stored keys at each login.
func TestStoredSSHKeys(t *testing.T) {
	tier.Invariant(t)
	explicit, stored, later := newKey(t), newKey(t), newKey(t)
	server := startSSHD(t, t.TempDir(), authorized(explicit))
	for _, test := range []struct{ file, may []ssh.Signer }{
		{nil, nil}, {[]ssh.Signer{stored}, []ssh.Signer{stored}},
		{[]ssh.Signer{stored, later}, []ssh.Signer{stored, later}}, {[]ssh.Signer{later}, []ssh.Signer{later}}, {nil, nil},
	} {
		noErrors(t, os.WriteFile(server.storedKeys(), []byte(authorized(test.file...)+"\n"), 0o600))
		for _, key := range []ssh.Signer{explicit, stored, later} {
			client, err := server.dial(key)
			if want := key == explicit || slices.Contains(test.may, key); (err == nil) != want {
				t.Errorf("login with %d stored keys: %v, want success: %t", len(test.file), err, want)
			}
			if err == nil {
				client.Close()
			}
		}
	}
}

// The server enforces the options with which berth limits a key.
func TestLimitedSSHKeys(t *testing.T) {
	tier.Invariant(t)
	key := newKey(t)
	server := startSSHD(t, t.TempDir(), authorized(newKey(t)))
	for options, want := range map[string]bool{
		`expiry-time="22000101000000Z",from="192.0.2.7,127.0.0.0/8"`: true,
		`from="127.0.0.1"`:                  true,
		`from="192.0.2.7,10.0.0.0/8"`:       false,
		`from="192.0.2.7",from="127.0.0.1"`: false,
		`from="*"`:                          false,
		`expiry-time="20200101000000Z"`:     false,
		`expiry-time="20200101000000Z",expiry-time="22000101000000Z"`: false,
		`expiry-time="20200101000000Z" expiry-time="22000101000000Z"`: false,
		`expiry-time="soon"`: false,
	} {
		noErrors(t, os.WriteFile(server.storedKeys(), []byte(options+" "+authorized(key)), 0o600))
		client, err := server.dial(key)
		if (err == nil) != want {
			t.Errorf("login with %s: %v, want success: %t", options, err, want)
		}
		if err == nil {
			client.Close()
		}
	}
}

// A connection ends when its key is deleted. Connections with other keys go on.
func TestSSHEndsWithADeletedKey(t *testing.T) {
	tier.Invariant(t)
	t.Parallel()
	deleted, other := newKey(t), newKey(t)
	server := startSSHD(t, t.TempDir(), authorized(other))
	noErrors(t, os.WriteFile(server.storedKeys(), []byte(authorized(deleted)), 0o600))
	staying, err := server.dial(other)
	noErrors(t, err)
	defer staying.Close()
	ending, err := server.dial(deleted)
	noErrors(t, err, os.WriteFile(server.storedKeys(), nil, 0o600))
	_ = ending.Wait()
	_, err = staying.NewSession()
	noErrors(t, err)
}

// A connection ends when its key expires, and the next login gets the reason.
func TestSSHKeyExpires(t *testing.T) {
	tier.Invariant(t)
	t.Parallel()
	key := newKey(t)
	server := startSSHD(t, t.TempDir(), authorized(newKey(t)))
	var client *ssh.Client
	for lifetime := 2 * time.Second; client == nil; lifetime *= 2 { // on a slow host, the key can expire before the login
		expiry := time.Now().Add(lifetime).UTC().Format("20060102150405Z")
		noErrors(t, os.WriteFile(server.storedKeys(), []byte(`expiry-time="`+expiry+`" `+authorized(key)), 0o600))
		var err error
		if client, err = server.dial(key); err != nil && lifetime > time.Minute {
			t.Fatal(err)
		}
	}
	_ = client.Wait()
	var banner string
	_, err := ssh.Dial("tcp", server.address, &ssh.ClientConfig{
		Auth: []ssh.AuthMethod{ssh.PublicKeys(key)}, HostKeyCallback: func(string, net.Addr, ssh.PublicKey) error { return nil },
		BannerCallback: func(text string) error { banner += text; return nil },
	})
	if err == nil || !strings.Contains(banner, "expired at") || !strings.Contains(banner, "berth ssh-key add") {
		t.Errorf("login with an expired key: %v, banner %q", err, banner)
	}
}

func TestSSHDRefuses(t *testing.T) {
	broken := t.TempDir()
	noErrors(t, os.WriteFile(filepath.Join(broken, sshd.HostKeyName), []byte("broken"), 0o600))
	good := authorized(newKey(t))
	for name, test := range map[string]struct {
		keys, port, dir, message string
		code                     int
	}{
		"no key":          {"", "0", t.TempDir(), "no public key", 1},
		"a comment":       {"# none", "0", t.TempDir(), "BERTH_SSH_KEY", 1},
		"no public key":   {"ssh-rsa nonsense", "0", t.TempDir(), "BERTH_SSH_KEY", 1},
		"options":         {`command="ls" ` + good, "0", t.TempDir(), `command="ls"`, 1},
		"a bad port":      {good, "x", t.TempDir(), `invalid port "x"`, 2},
		"broken host key": {good, "0", broken, "Delete the file", 1},
		"no directory":    {good, "0", "/proc/none", "host key", 1},
	} {
		t.Run(name, func(t *testing.T) {
			cmd := helper(t, "sshd", "--port", test.port, "--dir", test.dir)
			cmd.Env = append(cmd.Env, sshd.ExplicitKeysVariable+"="+test.keys)
			var stderr bytes.Buffer
			cmd.Stderr = &stderr
			if err := cmd.Run(); cmd.ProcessState.ExitCode() != test.code || !strings.Contains(stderr.String(), test.message) {
				t.Errorf("%v, %q; want code %d and %q", err, stderr.String(), test.code, test.message)
			}
		})
	}
	if content, _ := os.ReadFile(filepath.Join(broken, sshd.HostKeyName)); string(content) != "broken" {
		t.Error("the broken key was replaced")
	}
}

func TestSSHCommand(t *testing.T) {
	key := newKey(t)
	server := startSSHD(t, t.TempDir(), authorized(key))
	client := server.login(t, key)

	session := newSession(t, client)
	var stdout, stderr bytes.Buffer
	session.Stdin, session.Stdout, session.Stderr = strings.NewReader("input"), &stdout, &stderr
	noErrors(t, session.Setenv("MINE", "a b"))
	err := session.Run(`echo "$HOME $PWD $OF_CONTAINER $MINE"; cat; echo bad >&2; exit 7`)
	var exit *ssh.ExitError
	if !errors.As(err, &exit) || exit.ExitStatus() != 7 {
		t.Errorf("it ended with %v, want code 7", err)
	}
	if want := server.home + " " + server.home + " yes a b\ninput"; stdout.String() != want || stderr.String() != "bad\n" {
		t.Errorf("stdout %q, stderr %q", stdout.String(), stderr.String())
	}
	err = newSession(t, client).Run("kill -TERM $$")
	if !errors.As(err, &exit) || exit.Signal() != "TERM" {
		t.Errorf("it ended with %v, want TERM", err)
	}
	if err := newSession(t, client).Setenv("BAD-NAME", "x"); err == nil {
		t.Error("the server accepts an environment variable with an invalid name")
	}
	large := newSession(t, client)
	output, err := large.Output("head -c 20000000 /dev/zero")
	if err != nil || len(output) != 20_000_000 {
		t.Errorf("%d bytes, %v", len(output), err)
	}
	signalled := newSession(t, client)
	reader, err := signalled.StdoutPipe()
	noErrors(t, err, signalled.Start("echo ready; exec sleep 600"))
	_, err = bufio.NewReader(reader).ReadString('\n')
	noErrors(t, err, signalled.Signal(ssh.SIGINT))
	if err := signalled.Wait(); !errors.As(err, &exit) || exit.Signal() != "INT" {
		t.Errorf("it ended with %v, want INT", err)
	}
}

func TestSSHTerminal(t *testing.T) {
	key := newKey(t)
	client := startSSHD(t, t.TempDir(), authorized(key)).login(t, key)
	session := newSession(t, client)
	noErrors(t, session.RequestPty("xterm-256color", 40, 100, ssh.TerminalModes{}))
	stdin, err := session.StdinPipe()
	noErrors(t, err)
	stdout, err := session.StdoutPipe()
	noErrors(t, err, session.Shell())
	screen := bufio.NewReader(stdout)
	expect := func(want string) {
		t.Helper()
		for {
			line, err := screen.ReadString('\n')
			if err != nil {
				t.Fatalf("before %q: %v", want, err)
			}
			if strings.Contains(line, want) {
				return
			}
		}
	}
	fmt.Fprintln(stdin, `stty -echo; PS1=; stty size; echo "$TERM $(tty | cut -c1-9)"`)
	expect("40 100")
	expect("xterm-256color /dev/pts/")
	// Resize while a command runs: before a prompt, readline restores the size that
	// it has read, which would undo the change.
	fmt.Fprintln(stdin, `echo "wait"ing; until [ "$(stty size)" = "50 120" ]; do sleep 0.02; done; echo "re"sized`)
	expect("waiting")
	noErrors(t, session.WindowChange(50, 120))
	expect("resized")
	fmt.Fprintln(stdin, "exit 3")
	var exit *ssh.ExitError
	if err := session.Wait(); !errors.As(err, &exit) || exit.ExitStatus() != 3 {
		t.Errorf("it ended with %v, want code 3", err)
	}
}

func TestSSHForward(t *testing.T) {
	key := newKey(t)
	client := startSSHD(t, t.TempDir(), authorized(key)).login(t, key)
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	noErrors(t, err)
	defer listener.Close()
	go func() { // an echo server
		for {
			conn, err := listener.Accept()
			if err != nil {
				return
			}
			content, _ := io.ReadAll(conn)
			_, _ = conn.Write(content)
			conn.Close()
		}
	}()
	port := strconv.Itoa(listener.Addr().(*net.TCPAddr).Port)
	for _, host := range []string{"127.0.0.1", "localhost"} {
		conn, err := client.Dial("tcp", host+":"+port)
		noErrors(t, err)
		fmt.Fprint(conn, "there and back")
		noErrors(t, conn.(interface{ CloseWrite() error }).CloseWrite())
		if content, err := io.ReadAll(conn); err != nil || string(content) != "there and back" {
			t.Errorf("%s: %q, %v", host, content, err)
		}
		conn.Close()
	}
	listener.Close()
	if _, err := client.Dial("tcp", "127.0.0.1:"+port); err == nil {
		t.Error("the server accepts a connection to a port without a listener")
	}
}

// TestSSHRemoteForward checks that programs in the container reach ports and sockets of the client.
func TestSSHRemoteForward(t *testing.T) {
	key := newKey(t)
	client := startSSHD(t, t.TempDir(), authorized(key)).login(t, key)
	port, err := client.Listen("tcp", "127.0.0.1:0")
	noErrors(t, err)
	path := filepath.Join(t.TempDir(), "socket")
	socket, err := client.ListenUnix(path)
	noErrors(t, err)
	for network, listener := range map[string]net.Listener{"tcp": port, "unix": socket} {
		go func() {
			conn, err := listener.Accept()
			if err != nil {
				return
			}
			_, _ = io.Copy(conn, conn)
			conn.Close()
		}()
		conn, err := net.Dial(network, listener.Addr().String())
		noErrors(t, err)
		fmt.Fprint(conn, "there and back")
		noErrors(t, conn.(interface{ CloseWrite() error }).CloseWrite())
		if content, err := io.ReadAll(conn); err != nil || string(content) != "there and back" {
			t.Errorf("%s: %q, %v", network, content, err)
		}
		conn.Close()
		noErrors(t, listener.Close())
		if _, err := net.Dial(network, listener.Addr().String()); err == nil {
			t.Errorf("%s: the container still listens", network)
		}
	}
}

// TestSSHSocketForward checks the forwarding to a Unix socket of the container.
func TestSSHSocketForward(t *testing.T) {
	key := newKey(t)
	client := startSSHD(t, t.TempDir(), authorized(key)).login(t, key)
	path := filepath.Join(testenv.SocketDir(t), "socket")
	listener, err := net.Listen("unix", path)
	noErrors(t, err)
	defer listener.Close()
	go func() {
		conn, err := listener.Accept()
		if err == nil {
			fmt.Fprint(conn, "hello")
			conn.Close()
		}
	}()
	conn, err := client.Dial("unix", path)
	noErrors(t, err)
	defer conn.Close()
	if content, err := io.ReadAll(conn); err != nil || string(content) != "hello" {
		t.Errorf("%q, %v", content, err)
	}
}

// TestSSHAgent checks that a program of a session can use the keys of the client's SSH agent.
func TestSSHAgent(t *testing.T) {
	key := newKey(t)
	client := startSSHD(t, t.TempDir(), authorized(key)).login(t, key)
	_, private, err := ed25519.GenerateKey(nil)
	noErrors(t, err)
	keys := agent.NewKeyring()
	noErrors(t, keys.Add(agent.AddedKey{PrivateKey: private, Comment: "mine"}), agent.ForwardToAgent(client, keys))
	session := newSession(t, client)
	noErrors(t, agent.RequestAgentForwarding(session))
	path, err := session.Output("printf %s $SSH_AUTH_SOCK")
	noErrors(t, err)
	eventually(t, "the socket is gone with the session", func() bool {
		_, err := os.Stat(string(path))
		return len(path) > 0 && errors.Is(err, fs.ErrNotExist)
	})
	need.Programs(t, "ssh-add")
	session = newSession(t, client)
	noErrors(t, agent.RequestAgentForwarding(session))
	if listed, err := session.Output("ssh-add -l"); err != nil || !strings.Contains(string(listed), "mine (ED25519)") {
		t.Errorf("ssh-add -l: %q, %v", listed, err)
	}
}

func TestSFTP(t *testing.T) {
	key := newKey(t)
	server := startSSHD(t, t.TempDir(), authorized(key))
	files, err := sftp.NewClient(server.login(t, key))
	noErrors(t, err)
	defer files.Close()
	content := bytes.Repeat([]byte("0123456789"), 200_000)
	file, err := files.Create("up")
	noErrors(t, err)
	if _, err := file.ReadFrom(bytes.NewReader(content)); err != nil {
		t.Fatal(err)
	}
	noErrors(t, file.Close())
	noErrors(t, files.Symlink("up", "link"))
	if target, err := os.Readlink(filepath.Join(server.home, "link")); err != nil || target != "up" {
		t.Errorf("the target of the symbolic link is %q, %v", target, err)
	}
	if got, err := os.ReadFile(filepath.Join(server.home, "up")); err != nil || !bytes.Equal(got, content) {
		t.Errorf("%d bytes were uploaded to HOME, %v", len(got), err)
	}
	file, err = files.Open("up")
	noErrors(t, err)
	got, err := io.ReadAll(file)
	if err != nil || !bytes.Equal(got, content) {
		t.Errorf("%d bytes were downloaded, %v", len(got), err)
	}
}

// TestOpenSSH checks that the server works with the OpenSSH client.
func TestOpenSSH(t *testing.T) {
	need.SSH(t)
	_, private, err := ed25519.GenerateKey(nil)
	noErrors(t, err)
	signer, err := ssh.NewSignerFromKey(private)
	noErrors(t, err)
	block, err := ssh.MarshalPrivateKey(private, "")
	noErrors(t, err)
	file := filepath.Join(t.TempDir(), "key")
	noErrors(t, os.WriteFile(file, pem.EncodeToMemory(block), 0o600))
	server := startSSHD(t, t.TempDir(), authorized(signer))
	_, port, _ := net.SplitHostPort(server.address)
	client := exec.Command("ssh", "-F", "none", "-p", port, "-i", file, "-o", "IdentitiesOnly=yes", "-o", "StrictHostKeyChecking=no",
		"-o", "UserKnownHostsFile=/dev/null", "-o", "BatchMode=yes", "me@127.0.0.1", "tar c -C / etc/hostname | tar t; exit 5")
	output, err := client.Output()
	if client.ProcessState.ExitCode() != 5 || string(output) != "etc/hostname\n" {
		t.Errorf("%v, %q", err, output)
	}
}
