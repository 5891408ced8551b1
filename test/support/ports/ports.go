// Package ports reserves TCP ports for processes that tests start.
package ports

import (
	"fmt"
	"testing"

	"golang.org/x/sys/unix"
)

// Reserve returns a loopback address, as host:port, that nothing is listening on. Until the test ends, Linux won't give
// the port to a socket that asks for any free port. A program can listen on it, and do so again after a restart, as
// long as it sets SO_REUSEADDR. Go, Python's asyncio and OpenSSH all set that option.
func Reserve(t testing.TB) string {
	t.Helper()
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatalf("reserve a port: %v", err)
		}
	}

	socket, err := unix.Socket(unix.AF_INET, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0)
	check(err)
	t.Cleanup(func() { _ = unix.Close(socket) })

	// A socket that is bound but never listens holds the port without blocking other SO_REUSEADDR sockets.
	check(unix.SetsockoptInt(socket, unix.SOL_SOCKET, unix.SO_REUSEADDR, 1))
	check(unix.Bind(socket, &unix.SockaddrInet4{Addr: [4]byte{127, 0, 0, 1}}))
	bound, err := unix.Getsockname(socket)
	check(err)
	return fmt.Sprint("127.0.0.1:", bound.(*unix.SockaddrInet4).Port)
}
