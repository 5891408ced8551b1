package e2e

import (
	"bufio"
	"bytes"
	"crypto/rand"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"berth/test/support/nginx"
)

// TestClientBehindNginx uses the command line through nginx, at the addresses that berth prints. test/remoteapi has the
// tests of browsers behind nginx.
func TestClientBehindNginx(t *testing.T) {
	t.Parallel()
	proxy := nginx.New(t)
	d := newDaemon(t, "--proxy-url", proxy.URL.String(), "--proxy-secret-file", proxy.SecretFile)
	d.Up()
	proxy.Start(filepath.Join(d.Dir, "api.sock"))
	d.Prepare()
	d.createServer("web", "count")
	d.Create("box", "web")
	d.WaitFor("box", "running")

	home, key := t.TempDir(), strings.TrimSpace(d.Run("key", "create", "--admin"))
	command := func(args ...string) *exec.Cmd { // on another host, which trusts the certificate of the proxy
		cmd := d.BerthCommand(t.Context(), args...)
		cmd.Env = []string{"HOME=" + home, "SSL_CERT_FILE=" + proxy.Certificate}
		cmd.Stdin = strings.NewReader(key)
		return cmd
	}
	remote := func(args ...string) string {
		t.Helper()
		out, err := command(args...).CombinedOutput()
		if err != nil {
			t.Fatalf("berth %q: %v\n%s", args, err, out)
		}
		return string(out)
	}
	login := regexp.MustCompile(`berth (login .*)`).FindStringSubmatch(d.Run("status"))
	if login == nil {
		t.Fatal("berth status doesn't say how to log in")
	}
	wantText(t, remote(strings.Fields(login[1])...), proxy.URL.String())
	wantText(t, remote("get", "box"), "https://box."+proxy.URL.Host)
	wantText(t, d.Run("ui", "--no-open"), proxy.URL.String()+"/ui/#code=")
	wantText(t, remote("exec", "box", "--", "cat", "/tmp/index.html"), "hello")

	sent, file := make([]byte, 4<<20), filepath.Join(home, "weights")
	_, _ = rand.Read(sent)
	if err := os.WriteFile(file, sent, 0o600); err != nil {
		t.Fatal(err)
	}
	remote("cp", file, "box:/data/weights")
	remote("cp", "box:/data/weights", file+".copy")
	if got, err := os.ReadFile(file + ".copy"); err != nil || !bytes.Equal(got, sent) {
		t.Errorf("the copy differs: %d bytes, %v", len(got), err)
	}

	address := awaitOutput(t, command("port-forward", "box", "0:8080"), `127\.0\.0\.1:\d+`)
	_, page := get(t, "http://"+address+"/")
	wantText(t, page, "hello")
	awaitOutput(t, command("logs", "-f", "box"), `\S`)
}

// awaitOutput starts a command that runs until the end of the test, and returns the first text in its output that
// matches a pattern.
func awaitOutput(t *testing.T, cmd *exec.Cmd, pattern string) string {
	t.Helper()
	out, err := cmd.StdoutPipe()
	if err == nil {
		err = cmd.Start()
	}
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = cmd.Wait() }) // the context of the test ends the command
	for lines := bufio.NewScanner(out); lines.Scan(); {
		if found := regexp.MustCompile(pattern).FindString(lines.Text()); found != "" {
			return found
		}
	}
	t.Fatalf("%q has ended without the output %s", cmd.Args, pattern)
	return ""
}
