package network

import (
	"errors"
	"io"
	"net"
	"os"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"berth/runtime"
	"berth/test/support/tier"
)

// connection holds both ends of a TCP connection through a published port.
type connection struct{ client, server net.Conn }

// connectThrough connects from a namespace (empty for the host's) to address, which must lead to listener.
func connectThrough(t *testing.T, ns, address string, listener net.Listener) connection {
	t.Helper()
	var c connection
	err := within(ns, func() (err error) {
		c.client, err = net.DialTimeout("tcp", address, connectTimeout)
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.client.Close() })

	c.server, err = listener.Accept()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.server.Close() })
	return c
}

func sendByte(t *testing.T, conn net.Conn) {
	t.Helper()
	if _, err := io.WriteString(conn, "x"); err != nil {
		t.Fatal(err)
	}
}

func receiveByte(conn net.Conn, timeout time.Duration) error {
	if err := conn.SetReadDeadline(time.Now().Add(timeout)); err != nil {
		return err
	}
	_, err := conn.Read(make([]byte, 1))
	return err
}

// wantCut checks that data doesn't get from sender to receiver, and that the sender's connection is reset.
func wantCut(t *testing.T, what string, sender, receiver net.Conn) {
	t.Helper()
	sendByte(t, sender)
	if err := receiveByte(sender, connectTimeout); !errors.Is(err, unix.ECONNRESET) {
		t.Errorf("%s: the sender got %v, want a reset", what, err)
	}

	// The reset answered the data, so the data would have arrived by now.
	if err := receiveByte(receiver, 50*time.Millisecond); !errors.Is(err, os.ErrDeadlineExceeded) {
		t.Errorf("%s: the receiver got %v, want nothing", what, err)
	}
}

// A closed port cuts off clients on other hosts, on the host and in other containers. Another host port that leads to
// the same port in the container keeps working.
func TestClosedPorts(t *testing.T) {
	tier.Invariant(t)
	var cfg Config
	n := newNetworks(t, func(c *Config) { cfg = *c })
	const loopbackPort, uplinkPort, anywherePort, openPort = 31001, 31002, 31003, 31004
	a := attach(t, n, "a", local(loopbackPort, 81),
		runtime.PublishedPort{HostIP: uplinkAddress, HostPort: uplinkPort, Container: 81},
		runtime.PublishedPort{HostIP: "0.0.0.0", HostPort: anywherePort, Container: 81},
		runtime.PublishedPort{HostIP: uplinkAddress, HostPort: openPort, Container: 81})
	neighbor := attach(t, n, "b")

	var listener net.Listener
	err := within(a.NetNS, func() (err error) {
		listener, err = net.Listen("tcp", "0.0.0.0:81")
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = listener.Close() })

	clients := []struct {
		name, ns, address string
		upload, download  connection
	}{
		{name: "another host", ns: internetNS, address: at(uplinkAddress, uplinkPort)},
		{name: "another host, any address", ns: internetNS, address: at(uplinkAddress, anywherePort)},
		{name: "the host", address: at(uplinkAddress, uplinkPort)},
		{name: "the host, on loopback", address: at("127.0.0.1", loopbackPort)},
		{name: "another container", ns: neighbor.NetNS, address: at(uplinkAddress, uplinkPort)},
	}
	for i, c := range clients {
		clients[i].upload = connectThrough(t, c.ns, c.address, listener)
		clients[i].download = connectThrough(t, c.ns, c.address, listener)
	}
	kept := connectThrough(t, internetNS, at(uplinkAddress, openPort), listener)

	if err := n.SetClosedPorts(t.Context(), "a", []int{loopbackPort, uplinkPort, anywherePort}); err != nil {
		t.Fatal(err)
	}
	for _, c := range clients {
		wantCut(t, "upload from "+c.name, c.upload.client, c.upload.server)
		wantCut(t, "download to "+c.name, c.download.server, c.download.client)
	}
	sendByte(t, kept.client)
	if err := receiveByte(kept.server, connectTimeout); err != nil {
		t.Errorf("connection to the open port: %v", err)
	}

	// A new process that restores a flushed firewall keeps the ports closed.
	mustRun(t, "nft", "delete", "table", "inet", n.firewall.tableName())
	restarted, err := New(cfg)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := restarted.Repair(t.Context()); err != nil {
		t.Fatal(err)
	}
	connectThrough(t, internetNS, at(uplinkAddress, openPort), listener)
	for _, c := range clients {
		_, err := dialFrom(c.ns, c.address, connectTimeout)
		if !errors.Is(err, unix.ECONNREFUSED) && !errors.Is(err, unix.EHOSTUNREACH) {
			t.Errorf("new connection from %s: %v, want a refusal", c.name, err)
		}
	}

	if err := restarted.SetClosedPorts(t.Context(), "a", nil); err != nil {
		t.Fatal(err)
	}
	for _, c := range clients {
		connectThrough(t, c.ns, c.address, listener)
	}
}
