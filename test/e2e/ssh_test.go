package e2e

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	testdaemon "berth/test/support/daemon"
	"berth/test/support/ports"
)

// sshUser is a user with an own home directory, in which berth ssh-config has written the configuration.
type sshUser struct {
	*daemon
	home string
}

func (d *daemon) newSSHUser() *sshUser {
	d.T.Helper()
	u := &sshUser{d, d.T.TempDir()}
	config, rest := filepath.Join(u.home, ".ssh", "config"), "User somebody\nHost other\n  Port 7\n"
	if err := os.MkdirAll(filepath.Dir(config), 0o700); err != nil {
		d.T.Fatal(err)
	}
	if err := os.WriteFile(config, []byte(rest), 0o600); err != nil {
		d.T.Fatal(err)
	}
	for range 2 { // the second call replaces the part of the first
		u.run("", testdaemon.Binary("berth"), "--socket", d.Socket(), "ssh-config", "--start")
	}
	text, err := os.ReadFile(config)
	if err != nil || strings.Count(string(text), "ProxyCommand") != 1 || !strings.HasSuffix(string(text), rest) {
		d.T.Fatalf("the configuration of ssh is %s (%v)", text, err)
	}
	return u
}

// command returns a command with the user's home directory. The programs of OpenSSH take the home directory
// from the user database, so they get the configuration with -F.
func (u *sshUser) command(name string, args ...string) *exec.Cmd {
	config := filepath.Join(u.home, ".ssh", "config")
	switch name {
	case "ssh", "scp", "sftp":
		args = append([]string{"-F", config}, args...)
	case "rsync":
		args = append([]string{"-e", "ssh -F " + config}, args...)
	}
	cmd := exec.CommandContext(u.T.Context(), name, args...)
	cmd.Dir, cmd.Env = u.home, append(os.Environ(), "HOME="+u.home, "XDG_CONFIG_HOME=")
	return cmd
}

// run returns the output of a command that must succeed.
func (u *sshUser) run(stdin, name string, args ...string) string {
	u.T.Helper()
	cmd := u.command(name, args...)
	var stderr bytes.Buffer
	cmd.Stdin, cmd.Stderr = strings.NewReader(stdin), &stderr
	output, err := cmd.Output()
	if err != nil {
		u.T.Fatalf("%s %q: %v\n%s%s", name, args, err, output, stderr.String())
	}
	return string(output)
}

// TestSSHToAnyInstance checks that the programs of OpenSSH reach an instance by name, although its image has no
// SSH server.
func TestSSHToAnyInstance(t *testing.T) {
	t.Parallel()
	d := newDaemon(t)
	d.Up()
	d.Prepare()
	d.createServer("web", "count")
	d.Create("box", "web")
	d.WaitFor("box", "running")
	u := d.newSSHUser()

	equal(t, "the output of a command", u.run("typed", "ssh", "box.berth", "cat"), "typed")
	equal(t, "the output with the workspace's name", u.run("", "ssh", "box.default.berth", "echo here"), "here\n")
	equal(t, "the output of berth ssh", u.run("", testdaemon.Binary("berth"), "--socket", d.Socket(), "ssh", "-T", "box", "echo", "a  b"), "a b\n")
	if code := u.codeOf("ssh", "box.berth", "exit 7"); code != 7 {
		t.Errorf("exit 7 gives the code %d", code)
	}
	if said, err := u.command("ssh", "none.berth", "true").CombinedOutput(); err == nil || !strings.Contains(string(said), `"none" not found`) {
		t.Errorf("an unknown instance: %s, %v", said, err)
	}
	u.copyFiles()
	u.connectEditor()
	u.loseConnection()
	u.openManyChannels()
	u.forwardBack()
	u.syncFiles()
	d.Kill()
	d.Up()
	equal(t, "the editor's server after a restart of berthd", u.run("", "ssh", "box.berth", "wget -qO- http://127.0.0.1:4000/hello"), "hello\n")
	d.StopInstance("box")
	equal(t, "the output of a stopped instance, which starts", u.run("", "ssh", "box.berth", "readlink /data/link"), "two\n")
}

func (u *sshUser) codeOf(name string, args ...string) int {
	cmd := u.command(name, args...)
	_ = cmd.Run() // the caller checks the exit code
	return cmd.ProcessState.ExitCode()
}

// start starts a command, and returns a function that ends the command.
func (u *sshUser) start(name string, args ...string) (stop func()) {
	u.T.Helper()
	cmd := u.command(name, args...)
	if err := cmd.Start(); err != nil {
		u.T.Fatal(err)
	}
	return func() {
		_ = cmd.Process.Kill()
		_ = cmd.Wait() // ended by the signal
	}
}

func (u *sshUser) copyFiles() {
	u.T.Helper()
	content := strings.Repeat("0123456789", 500_000)
	if err := os.WriteFile(filepath.Join(u.home, "large"), []byte(content), 0o600); err != nil {
		u.T.Fatal(err)
	}
	u.run("", "scp", "large", "box.berth:~/one") // scp sends the relative path "one"
	u.run("put large /data/two\nsymlink two /data/link\n", "sftp", "-b", "-", "box.berth")
	u.run("", "scp", "box.berth:/data/two", "back")
	if back, err := os.ReadFile(filepath.Join(u.home, "back")); err != nil || string(back) != content {
		u.T.Errorf("%d bytes came back, %v", len(back), err)
	}
	equal(u.T, "the copied files", u.run("", "ssh", "box.berth", "cmp ~/one one && cd /data && cmp ~/one two && readlink link"), "two\n")
}

// connectEditor connects as VS Code does: a script on standard input of sh starts a server in the background,
// and the editor reaches the server through a SOCKS proxy of ssh.
func (u *sshUser) connectEditor() {
	u.T.Helper()
	const script = "echo hello >/data/hello; httpd -p 127.0.0.1:4000 -h /data; echo ready"
	equal(u.T, "the output of the script", u.run(script, "ssh", "-T", "box.berth", "sh"), "ready\n")
	address := ports.Reserve(u.T)
	defer u.start("ssh", "-T", "-N", "-D", address, "box.berth")()
	editor := http.Client{Transport: &http.Transport{Proxy: http.ProxyURL(&url.URL{Scheme: "socks5", Host: address})}}
	defer editor.CloseIdleConnections()
	u.Eventually("the editor's server answers", func(ctx context.Context) error {
		request, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://localhost:4000/hello", nil)
		if err != nil {
			return err
		}
		answer, err := editor.Do(request)
		if err != nil {
			return err
		}
		defer answer.Body.Close()
		if said, err := io.ReadAll(answer.Body); err != nil || string(said) != "hello\n" {
			return fmt.Errorf("it says %q (%w)", said, err)
		}
		return nil
	})
}

// loseConnection kills the client of a command, as a lost network does. Programs in the background must continue.
func (u *sshUser) loseConnection() {
	u.T.Helper()
	lose := u.start("ssh", "-T", "box.berth", "sleep 7001 & echo $! >/data/background; sleep 7002")
	u.Eventually("the command has started", func(context.Context) error {
		if code, said := u.Inside("box", "test -s /data/background && pidof sleep"); code != 0 {
			return fmt.Errorf("exit code %d: %s", code, said)
		}
		return nil
	})
	lose()
	u.Eventually("the SSH server of the connection has ended", func(context.Context) error {
		if code, said := u.Inside("box", "ps | grep '[b]erth-helper ssh'"); code == 0 {
			return fmt.Errorf("there is still %s", said)
		}
		return nil
	})
	u.Execute("box", "kill $(cat /data/background)")
}

// openManyChannels runs 60 commands at a time through one connection.
func (u *sshUser) openManyChannels() {
	u.T.Helper()
	socket := filepath.Join(u.home, "c")
	master := []string{"-o", "ControlPath=" + socket, "box.berth"}
	defer u.start("ssh", append([]string{"-M", "-N"}, master...)...)()
	u.Eventually("the first connection is open", func(context.Context) error {
		_, err := os.Stat(socket)
		return err
	})
	var commands sync.WaitGroup
	for i := range 60 {
		commands.Go(func() {
			if said, err := u.command("ssh", append(master, fmt.Sprintf("read x; echo %d", i))...).Output(); err != nil || string(said) != fmt.Sprintf("%d\n", i) {
				u.T.Errorf("command %d: %q, %v", i, said, err)
			}
		})
	}
	commands.Wait()
}

// forwardBack checks that programs of the instance reach a port and the SSH agent of the user's host.
func (u *sshUser) forwardBack() {
	u.T.Helper()
	page := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, "page") }))
	defer page.Close()
	_, port, _ := strings.Cut(page.Listener.Addr().String(), ":")
	equal(u.T, "a page of the user's host", u.run("", "ssh", "-R", "4001:127.0.0.1:"+port, "box.berth", "wget -qO- http://127.0.0.1:4001/"), "page")
	forwarding := []string{"ssh", "-F", filepath.Join(u.home, ".ssh", "config"), "-A", "box.berth", "test -S $SSH_AUTH_SOCK && echo agent"}
	equal(u.T, "the forwarded agent", u.run("", "ssh-agent", forwarding...), "agent\n")
}

// syncFiles copies a directory with rsync, twice: the second call only compares. The image has no rsync, so the
// program of this host is copied with its libraries.
func (u *sshUser) syncFiles() {
	u.T.Helper()
	program, err := exec.LookPath("rsync")
	if err != nil {
		u.T.Fatal(err)
	}
	files := []string{program}
	for _, word := range strings.Fields(u.run("", "ldd", program)) {
		if filepath.IsAbs(word) {
			files = append(files, word)
		}
	}
	u.run("", "ssh", "box.berth", "mkdir /data/bin")
	u.run("", "scp", append(files, "box.berth:/data/bin/")...)
	loader := "/data/bin/" + filepath.Base(files[len(files)-1]) // ldd lists the loader last
	source := filepath.Join(u.home, "source")
	for i := range 50 {
		if err := errors.Join(os.MkdirAll(source, 0o700), os.WriteFile(filepath.Join(source, fmt.Sprint(i)), make([]byte, 1000*i), 0o600)); err != nil {
			u.T.Fatal(err)
		}
	}
	for _, copied := range []string{"50", "0"} {
		said := u.run("", "rsync", "--rsync-path", loader+" --library-path /data/bin /data/bin/rsync", "-a", "--stats", "source", "box.berth:/data/")
		if !strings.Contains(said, "regular files transferred: "+copied) {
			u.T.Errorf("rsync copies %s, not %s files", said, copied)
		}
	}
}
