package attacks

import (
	"bytes"
	"context"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/base64"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"berth/model"
	"berth/test/support/daemon"
	"berth/test/support/ports"
	"berth/test/support/tier"
)

// inbox is a web server that accepts and records all requests, except those for paths with "down".
type inbox struct {
	mu      sync.Mutex
	headers []http.Header
	bodies  []string
}

func (in *inbox) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if strings.Contains(r.URL.Path, "down") {
		http.Error(w, r.URL.Path, http.StatusServiceUnavailable)
		return
	}
	body, _ := io.ReadAll(r.Body)
	in.mu.Lock()
	defer in.mu.Unlock()
	in.headers, in.bodies = append(in.headers, r.Header), append(in.bodies, string(body))
}

func (in *inbox) text() string {
	in.mu.Lock()
	defer in.mu.Unlock()
	return strings.Join(in.bodies, "\n")
}

// checkSignatures verifies the requests as the specification Standard Webhooks says.
func (in *inbox) checkSignatures(t *testing.T, secret string) {
	key, err := base64.StdEncoding.DecodeString(strings.TrimPrefix(secret, "whsec_"))
	in.mu.Lock()
	defer in.mu.Unlock()
	for i, h := range in.headers {
		mac := hmac.New(sha256.New, key)
		fmt.Fprintf(mac, "%s.%s.%s", h.Get("Webhook-Id"), h.Get("Webhook-Timestamp"), in.bodies[i])
		if err != nil || h.Get("Webhook-Signature") != "v1,"+base64.StdEncoding.EncodeToString(mac.Sum(nil)) {
			t.Errorf("wrong signature: %v, %v", h, err)
		}
	}
}

// startMailServer starts Debian's aiosmtpd, and returns its address and a function that reads all received mails.
func startMailServer(t *testing.T) (address string, mails func() string) {
	address, dir := ports.Reserve(t), filepath.Join(t.TempDir(), "mail")
	server := exec.CommandContext(t.Context(), "/usr/bin/python3", "-m", "aiosmtpd",
		"--nosetuid", "--listen", address, "--class", "aiosmtpd.handlers.Mailbox", dir)
	server.Stderr = os.Stderr
	if err := server.Start(); err != nil {
		t.Fatalf("%v: apt-get install python3-aiosmtpd", err)
	}
	t.Cleanup(func() { _ = server.Wait() }) // the end of the test has killed the server
	return address, func() (all string) {
		files, _ := filepath.Glob(filepath.Join(dir, "new", "*"))
		for _, file := range files {
			text, _ := os.ReadFile(file)
			all += strings.ReplaceAll(string(text), "=\n", "")
		}
		return all
	}
}

// TestNotifications lets a member get the end of a job by webhook and by mail. Then the test looks for the member's
// secrets in the messages, and for the URLs in all that the daemon shows and stores.
func TestNotifications(t *testing.T) {
	tier.Invariant(t)
	t.Parallel()
	const hidden = "zebra" // in all secrets
	smtp, mails := startMailServer(t)
	hook := &inbox{}
	web := httptest.NewServer(hook)
	defer web.Close()
	d := daemon.New(t, "--notify-allow", "127.0.0.1", "--notify-smtp", "smtp://"+smtp, "--notify-mail-from", "berth@lab.org")
	d.Up()
	d.Prepare()
	d.Eventually("the mail server listens", func(ctx context.Context) error {
		conn, err := new(net.Dialer).DialContext(ctx, "tcp", smtp)
		if err == nil {
			err = conn.Close()
		}
		return err
	})
	keys := map[string]string{"anna": d.Key("anna", model.RoleMember), "eve": d.Key("eve", model.RoleMember)}
	var shown string
	berth := func(user, stdin, want string, args ...string) string {
		t.Helper()
		cmd := d.BerthCommand(t.Context(), append([]string{"--addr", "http://" + d.HTTP}, args...)...)
		cmd.Env, cmd.Stdin = append(cmd.Env, "BERTH_TOKEN="+keys[user]), strings.NewReader(stdin)
		out, err := cmd.CombinedOutput()
		if got := fmt.Sprintf("%s%v", out, err); !strings.Contains(got, want) {
			t.Errorf("berth %s: %s, want %q", args, got, want)
		}
		shown += string(out)
		return string(out)
	}

	added := berth("anna", "", "visible to other users", "notify", "add", web.URL+"/"+hidden, "--on", "ended,failed,ends-soon,budget,idle")
	_, signingSecret, _ := strings.Cut(added, "whsec_")
	signingSecret, _, _ = strings.Cut(signingSecret, "\n")
	berth("anna", "", "mailto (anna@lab.org)", "notify", "add", "mailto:anna@lab.org")
	berth("anna", "smtp://"+smtp+"?from=me@lab.org&to=own@lab.org&x="+hidden+"\n", "smtp (own@lab.org)", "notify", "add")
	berth("anna", "", "delivered to smtp (own@lab.org)\n<nil>", "notify", "test")
	berth("anna", web.URL+"/down-"+hidden, "subscribed to: ended", "notify", "add", "--name", "down")
	berth("anna", "", "returned 503 Service Unavailable\nexit status 1", "notify", "test", "down")
	berth("anna", "", "returned 503", "notify", "ls")
	berth("anna", "", "notification target down has been failing", "status")

	berth("eve", "", "private, local", "notify", "add", "http://169.254.169.254/"+hidden)
	berth("eve", "", "require cluster admin", "notify", "add", "mailto:eve@lab.org", "--on", "nodes")
	berth("eve", "", "expected a target name", "notify", "rm", web.URL+"/"+hidden)
	berth("eve", "", "not found", "notify", "rm", daemon.RunJSON[[]model.NotificationTarget](d, "notify", "ls")[0].ID)
	berth("eve", "", "subscribed to: ended", "notify", "add", "mailto:eve@lab.org")

	job := []string{"run", "-d", "--image", daemon.ImageName, "--cpus", "0.2", "--memory", "64MiB", "--storage", "64MiB", "-e", "A=ostrich"}
	berth("anna", "", "<nil>", append(job, "train", "--", "/bin/sh", "-c", "echo ostrich; exit 3")...)
	berth("anna", "", "<nil>", append(job, "typo", "--", "/ostrich")...)
	d.Eventually("the notifications arrive", func(context.Context) error {
		for _, want := range []string{"job train failed", "exit code 3", "berth logs train", "job typo failed"} {
			if !strings.Contains(hook.text(), want) || strings.Count(mails(), want) < 2 {
				return fmt.Errorf("%q is missing in:\n%s\n%s", want, hook.text(), mails())
			}
		}
		return nil
	})
	hook.checkSignatures(t, signingSecret)
	if sent := hook.text() + mails(); strings.Contains(sent, "ostrich") || strings.Contains(sent, "eve@") || !strings.Contains(sent, "X-RcptTo: anna@lab.org") {
		t.Errorf("the messages have a secret, or the wrong receivers:\n%s", sent)
	}

	shown += d.Run("notify", "ls", "-o", "json") + d.Run("events", "-o", "json") + d.Run("admin", "audit", "-o", "json") + d.Log()
	if strings.Contains(shown, hidden) || strings.Count(shown, signingSecret) != 1 {
		t.Errorf("a secret is shown:\n%s", shown)
	}
	logs, _ := filepath.Glob(filepath.Join(d.Data(), "raft", "*.db"))
	for _, file := range logs {
		if content, err := os.ReadFile(file); err != nil || bytes.Contains(content, []byte(hidden)) || bytes.Contains(content, []byte(signingSecret)) {
			t.Errorf("%s has a secret: %v", file, err)
		}
	}
	if len(logs) == 0 {
		t.Error("the Raft log wasn't found")
	}
}
