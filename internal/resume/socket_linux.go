package resume

import (
	"net"

	"golang.org/x/sys/unix"
)

// limitRetransmission enforces deadTime while data is in flight, which is when TCP sends no keep-alive probes.
// It ignores errors, because the connection also works without the option.
func limitRetransmission(conn net.Conn) {
	tcp, ok := conn.(*net.TCPConn)
	if !ok {
		return
	}
	raw, err := tcp.SyscallConn()
	if err != nil {
		return
	}

	_ = raw.Control(func(fd uintptr) {
		_ = unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_USER_TIMEOUT, int(deadTime.Milliseconds()))
	})
}
