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

	// The connection works without these options, so errors are ignored.
	raw, err := tcp.SyscallConn()
	if err != nil {
		return
	}
	_ = raw.Control(func(fd uintptr) {
		// Plain SO_SNDBUF would shrink the buffer on most hosts, where net.core.wmem_max is 208 KiB. If
		// SO_SNDBUFFORCE isn't permitted, the kernel goes on choosing the size.
		_ = unix.SetsockoptInt(int(fd), unix.SOL_SOCKET, unix.SO_SNDBUFFORCE, sendBuffer)
		_ = unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_NOTSENT_LOWAT, maxUnsentBytes)
	})
}
