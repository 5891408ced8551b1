package main

import (
	"log/slog"
	"net"
	"path/filepath"
	"testing"

	"berth/daemon/config"
)

func TestPortZeroBecomesTheBoundPort(t *testing.T) {
	c := config.Config{Socket: filepath.Join(t.TempDir(), "berth.sock"), HTTPListen: "127.0.0.1:0"}
	l, err := listen(&c, slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	defer l.close()
	if got, want := c.LocalURL().Host, l.public[1].Addr().String(); got != want {
		t.Errorf("URLs use %s, want %s", got, want)
	}
	if other, err := net.Listen("tcp", "[::1]:"+c.LocalURL().Port()); err == nil {
		other.Close()
		t.Error("another program can take the port on the IPv6 loopback address")
	}
}

func TestOtherLoopback(t *testing.T) {
	for address, want := range map[string]string{"127.0.0.1:80": "[::1]:80", "127.0.0.2:80": ""} {
		if got := otherLoopback(address); got != want {
			t.Errorf("%s: %q, want %q", address, got, want)
		}
	}
}
