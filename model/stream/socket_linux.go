package stream

import (
	"net"

	"golang.org/x/sys/unix"
)

const (
	// sendBuffer is the number of bytes that a TCP connection may have sent without an acknowledgement. The
	// default of the kernel is half as large, which limits a connection with a round trip of 50 ms to 60
	// MB/s.
	sendBuffer = 4 << 20

	// maxUnsentBytes limits the unsent bytes of a connection in the kernel. With more bytes, small
	// messages would wait behind large messages.
	maxUnsentBytes = 256 << 10
)

// PrepareSocket makes a TCP connection fast on networks with a long round trip, if the process has CAP_NET_ADMIN, and
// limits the unsent bytes of the connection. Connections of other kinds don't change.
func PrepareSocket(conn net.Conn) {
	tcp, ok := conn.(*net.TCPConn)
	if !ok {
		return
	}

	if raw, err := tcp.SyscallConn(); err == nil {
		_ = raw.Control(func(fd uintptr) { // the connection also works without the options
			// SO_SNDBUF instead of SO_SNDBUFFORCE would make the buffer smaller on most hosts, where
			// net.core.wmem_max is 208 KiB. Without the right to use SO_SNDBUFFORCE, the kernel chooses the size.
			_ = unix.SetsockoptInt(int(fd), unix.SOL_SOCKET, unix.SO_SNDBUFFORCE, sendBuffer)
			_ = unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_NOTSENT_LOWAT, maxUnsentBytes)
		})
	}
}
