package stream

import (
	"net"

	"golang.org/x/sys/unix"
)

const (
	// sendBuffer is how many unacknowledged bytes a TCP connection can have in flight. The kernel's default is half
	// of this, which limits a connection with a 50 ms round trip to 60 MB/s.
	sendBuffer = 4 << 20

	// maxUnsentBytes limits how much unsent data the kernel queues for a connection. With a longer queue, small
	// messages would get stuck behind large ones.
	maxUnsentBytes = 256 << 10
)

// PrepareSocket limits the unsent data queued on a TCP connection. If the process has CAP_NET_ADMIN, it also enlarges
// the send buffer for high-latency networks. It does nothing to other kinds of connections.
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
