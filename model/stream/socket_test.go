package stream

import (
	"net"
	"testing"

	"berth/test/support/need"
	"berth/test/support/tier"

	"golang.org/x/sys/unix"
)

// TestPrepareSocket checks that a connection may have a large buffer, but only few unsent bytes.
func TestPrepareSocket(t *testing.T) {
	tier.Gate(t)
	need.Root(t)
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()
	conn, err := net.Dial("tcp", listener.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	read := func(level, option int) (value int) {
		raw, err := conn.(*net.TCPConn).SyscallConn()
		if err != nil {
			t.Fatal(err)
		}
		if err := raw.Control(func(fd uintptr) { value, err = unix.GetsockoptInt(int(fd), level, option) }); err != nil {
			t.Fatal(err)
		}
		return value
	}
	before := read(unix.SOL_SOCKET, unix.SO_SNDBUF)
	PrepareSocket(conn)
	if after := read(unix.SOL_SOCKET, unix.SO_SNDBUF); after < before || after < 2*sendBuffer {
		t.Errorf("the buffer has %d bytes, before %d", after, before)
	}
	if unsent := read(unix.IPPROTO_TCP, unix.TCP_NOTSENT_LOWAT); unsent != maxUnsentBytes {
		t.Errorf("%d bytes may be unsent", unsent)
	}
}
