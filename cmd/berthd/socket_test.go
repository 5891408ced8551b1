package main

import (
	"bytes"
	"errors"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"berth/daemon/config"
	"berth/test/support/ports"
	"berth/test/support/tier"
)

// TestSockets checks who can reach the sockets: everybody the API socket, but only root and the
// group berth the control socket.
func TestSockets(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "run")
	path := filepath.Join(dir, "berth.sock")
	control, err := listenControl(path)
	if err != nil {
		t.Fatal(err)
	}
	defer control.Close()
	public, err := listenAPISocket(path)
	if err != nil {
		t.Fatal(err)
	}
	defer public.Close()
	if info, err := os.Stat(path); err != nil || info.Mode()&0o007 != 0 {
		t.Errorf("the control socket: %v, %v", info, err)
	}
	if info, err := os.Stat(dir); err != nil || info.Mode().Perm() != 0o711 {
		t.Errorf("the directory: %v, %v", info, err)
	}
	if info, err := os.Stat(public.Addr().String()); err != nil || info.Mode().Perm() != 0o666 {
		t.Errorf("the API socket: %v, %v", info, err)
	}
	if _, err := listenAPISocket(path); err == nil || !strings.Contains(err.Error(), "in use by another process") {
		t.Errorf("a second daemon: %v", err)
	}
}

// TestClosedSocketDir checks that the log names a directory that users can't enter, once.
func TestClosedSocketDir(t *testing.T) {
	for mode, want := range map[os.FileMode]int{0o750: 1, 0o711: 0} {
		dir := filepath.Join(t.TempDir(), "run")
		if err := errors.Join(os.Mkdir(dir, mode), os.Chmod(dir, mode)); err != nil {
			t.Fatal(err)
		}
		var log bytes.Buffer
		l, err := listen(&config.Config{Socket: filepath.Join(dir, "berth.sock")}, slog.New(slog.NewTextHandler(&log, nil)))
		if err != nil {
			t.Fatal(err)
		}
		l.close()
		if got := strings.Count(log.String(), "chmod 0711 "+dir); got != want {
			t.Errorf("mode %o: %d warnings, want %d:\n%s", mode, got, want, log.String())
		}
	}
}

// TestPortOfBothLoopbackAddresses attacks as a user of the host who takes the port of berthd at the other loopback
// address, to which browsers send requests for nb.localhost first.
func TestPortOfBothLoopbackAddresses(t *testing.T) {
	tier.Invariant(t)
	_, port, _ := net.SplitHostPort(ports.Reserve(t))
	l, err := listen(&config.Config{Socket: filepath.Join(t.TempDir(), "berth.sock"), HTTPListen: "127.0.0.1:" + port}, slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	defer l.close()
	for _, host := range []string{"127.0.0.1", "::1"} {
		if other, err := net.Listen("tcp", net.JoinHostPort(host, port)); err == nil {
			other.Close()
			t.Errorf("another program can listen on port %s of %s", port, host)
		}
	}
}
