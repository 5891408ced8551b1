package e2e

import (
	"bufio"
	"context"
	"errors"
	"io"
	"net/http"
	"strings"
	"syscall"
	"testing"

	"berth/model"
	testdaemon "berth/test/support/daemon"
)

// slowServer starts a response to /cgi-bin/chat, and finishes it once /tmp/finish exists.
const slowServer = `mkdir -p /tmp/www/cgi-bin && cd /tmp/www && cat >cgi-bin/chat <<'END'
#!/bin/sh
printf 'Content-Type: text/event-stream\r\n\r\ndata: first\n'
until [ -e /tmp/finish ]; do sleep 0.1; done
echo 'data: last'
END
chmod +x cgi-bin/chat && exec httpd -f -p 8000`

func TestSIGTERMLetsAServicesResponseFinish(t *testing.T) {
	t.Parallel()
	d := newDaemon(t)
	manager := newSystemd(t, d.Dir)
	d.Start(manager.env(), "WATCHDOG_USEC=3000000")
	manager.hears("READY=1")
	d.WaitReady()
	d.Prepare()

	key := d.Key("anna", model.RoleMember)
	d.Run("up", "chat", "--serve", "8000", "--access", "web=members", "--image", testdaemon.ImageName,
		"--gpus", "0", "--cpus", "0.5", "--memory", "128MiB", "--storage", "64MiB", "--stop-grace", "1s",
		"--", "sh", "-c", slowServer)
	send := func(ctx context.Context, method, path string) (*http.Response, error) {
		r, err := http.NewRequestWithContext(ctx, method, "http://"+d.HTTP+path, nil)
		if err != nil {
			return nil, err
		}
		r.Header.Set("Authorization", "Bearer "+key)
		return http.DefaultClient.Do(r)
	}

	res, err := send(t.Context(), http.MethodPost, "/services/chat/cgi-bin/chat")
	if err != nil {
		t.Fatal(err)
	}
	defer res.Body.Close()
	body := bufio.NewReader(res.Body)
	if first, err := body.ReadString('\n'); first != "data: first\n" {
		t.Fatalf("the response (%s) starts with %q: %v", res.Status, first, err)
	}

	if err := d.Cmd.Process.Signal(syscall.SIGTERM); err != nil {
		t.Fatal(err)
	}

	// While berthd waits, it keeps systemd's watchdog quiet, and turns load balancers away.
	manager.hears("STOPPING=1")
	manager.hears("WATCHDOG=1")
	manager.hears("WATCHDOG=1")
	d.Eventually("berthd isn't ready", func(ctx context.Context) error {
		ready, err := send(ctx, http.MethodGet, "/readyz")
		if err != nil {
			return err
		}
		defer ready.Body.Close()
		if ready.StatusCode != http.StatusServiceUnavailable {
			return errors.New(ready.Status)
		}
		return nil
	})

	// The command's own result may be cut off, because berthd exits as soon as the response has ended.
	_, _ = d.Berth("exec", "chat", "--", "touch", "/tmp/finish")
	if rest, err := io.ReadAll(body); err != nil || string(rest) != "data: last\n" {
		t.Errorf("the response ends with %q: %v", rest, err)
	}

	d.Wait()
	if !d.Cmd.ProcessState.Success() || strings.Contains(d.Log(), "cutting off responses") {
		t.Errorf("berthd ended with %v:\n%s", d.Cmd.ProcessState, d.Log())
	}
	d.Start()
	d.WaitReady()
}
