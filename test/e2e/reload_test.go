package e2e

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"berth/model"
	"berth/test/support/pebble"
	"berth/test/support/ports"
)

func (d *daemon) configFile() string { return filepath.Join(d.Dir, "berthd.toml") }

// writeFile replaces a file in the daemon's directory, and returns its path.
func (d *daemon) writeFile(name, text string) string {
	d.T.Helper()
	path := filepath.Join(d.Dir, name)
	if err := errors.Join(os.WriteFile(path+".new", []byte(text), 0o600), os.Rename(path+".new", path)); err != nil {
		d.T.Fatal(err)
	}
	return path
}

func (d *daemon) hangUp() {
	d.T.Helper()
	if err := d.Cmd.Process.Signal(syscall.SIGHUP); err != nil {
		d.T.Fatal(err)
	}
}

// waitForText waits until read returns a text with all parts.
func (d *daemon) waitForText(read func() string, parts ...string) {
	d.T.Helper()
	d.Eventually(fmt.Sprintf("a text with %q", parts), func(context.Context) error {
		if text := read(); slices.ContainsFunc(parts, func(part string) bool { return !strings.Contains(text, part) }) {
			return errors.New(text)
		}
		return nil
	})
}

// printed returns a function that runs berth and returns all its output.
func (d *daemon) printed(args ...string) func() string {
	return func() string {
		r := d.RunWithInput("", args...)
		return r.Stdout + r.Stderr
	}
}

// startWithHangUp sends SIGHUP at the earliest moment of the start: while berthd reads its configuration from a pipe.
func (d *daemon) startWithHangUp(config string) {
	d.T.Helper()
	if err := syscall.Mkfifo(d.configFile(), 0o600); err != nil {
		d.T.Fatal(err)
	}
	d.Start()
	var pipe *os.File
	d.Eventually("berthd reads its configuration", func(context.Context) (err error) {
		pipe, err = os.OpenFile(d.configFile(), os.O_WRONLY|syscall.O_NONBLOCK, 0)
		return err
	})
	d.writeFile("berthd.toml", config)
	d.hangUp()
	if err := pipe.Close(); err != nil {
		d.T.Fatal(err)
	}
	d.WaitReady()
}

// TestReload changes a setting of each component of a daemon with a running instance.
func TestReload(t *testing.T) {
	t.Parallel()
	d := newDaemon(t)
	d.Args = []string{"--config", d.configFile()}
	d.Wrap = func(cmd *exec.Cmd) { // a flag would override the file
		at := slices.Index(cmd.Args, "--log-level")
		cmd.Args = slices.Delete(cmd.Args, at, at+2)
	}
	d.startWithHangUp("logs.max_mib = 77")
	d.waitForText(d.Log, `msg="config reloaded" changed=logs.max_mib`)
	d.Prepare()
	d.Create("before", "demo")
	run := d.WaitFor("before", "running").Run
	key := d.Key("anna", model.RoleMember)
	addTarget := d.printed("notify", "add", "http://127.0.0.1:9/hook")
	wantText(t, addTarget(), "notify.allow")

	dataset, backups := t.TempDir(), t.TempDir()
	good := fmt.Sprintf(`log_level = "debug"
name = "renamed"
limits.requests_per_second = 1
network.deny = ["198.51.100.0/24"]
images.allowed_registries = ["registry.lab"]
snapshots.dir = %q
history.keep_days = 2
notify.allow = ["127.0.0.1"]
[[share]]
name = "imagenet"
path = %q
`, backups, dataset)
	d.writeFile("berthd.toml", good+"[[registry]]\nhost = 'registry.lab'\nca_file = '/nowhere'")
	d.hangUp()
	d.waitForText(d.printed("status"), "config reload failed", "/nowhere")
	wantText(t, addTarget(), "notify.allow")
	if strings.Contains(d.Log(), "level=DEBUG") {
		t.Error("the level of the log is changed by a refused file")
	}

	d.writeFile("berthd.toml", good)
	d.hangUp()
	d.waitForText(d.printed("status"), "changes to name require a restart")
	d.waitForText(d.printed("share", "ls"), "imagenet")
	d.waitForText(d.Log, "level=DEBUG", `msg="snapshot written" component=snapshots path=`+backups)
	d.Run("notify", "add", "http://127.0.0.1:9/hook")
	wantText(t, d.printed("image", "pull", "other.lab/train:1")(), "images.allowed_registries")
	rules, _ := exec.Command("nft", "list", "table", "inet", "berth-"+d.Bridge).CombinedOutput()
	wantText(t, string(rules), "198.51.100.0/24")
	d.Eventually("a key sends too many requests", func(context.Context) error {
		if status := d.getWithKey("/v1/instances", key).Status; status != http.StatusTooManyRequests {
			return fmt.Errorf("status %d", status)
		}
		return nil
	})
	if status := d.printed("status")(); strings.Contains(status, "config reload failed") {
		t.Errorf("the warning about the earlier file stays:\n%s", status)
	}
	equal(t, "the run after the reloads", d.WaitFor("before", "running").Run, run)
}

// TestACME starts a server while its private certificate authority is down, and restarts the server during another
// outage.
func TestACME(t *testing.T) {
	t.Parallel()
	const name = "gpu.example.org"
	port80, port443 := ports.Reserve(t), ports.Reserve(t)
	authority := pebble.Start(t, 90*24*time.Hour, port80)
	d := newDaemon(t)
	root := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: authority.ServerCertificate.Raw})
	d.Args = []string{"--tls-api=true", "--tls-listen", port443, "--acme-names", name, "--acme-http-listen", port80, "--acme-directory", authority.Directory,
		"--acme-ca-file", d.writeFile("root.pem", string(root)), "--acme-eab-file", d.writeFile("eab", pebble.KeyID+" "+pebble.MACKey+"\n")}
	browser := &tls.Dialer{Config: &tls.Config{ServerName: name, RootCAs: x509.NewCertPool()}}
	browser.Config.RootCAs.AddCert(authority.Root)
	connect := func(ctx context.Context) error {
		conn, err := browser.DialContext(ctx, "tcp", port443)
		if err != nil {
			return err
		}
		return conn.Close()
	}

	authority.Down.Store(true)
	d.Up()
	d.waitForText(d.printed("status"), name+" until it has a certificate", "request to "+authority.Directory+" failed",
		"berth login "+port443+" --ca-hash")
	authority.Down.Store(false)
	d.Eventually("a browser accepts the certificate", func(ctx context.Context) error {
		d.hangUp() // ends the pause after a failed order
		return connect(ctx)
	})
	_, port, _ := net.SplitHostPort(port443)
	d.waitForText(d.printed("status"), "berth login "+name+":"+port)

	d.Signal(syscall.SIGTERM)
	authority.Down.Store(true)
	d.Up()
	if err := connect(t.Context()); err != nil {
		t.Errorf("after a restart without the authority: %v", err)
	}
}
