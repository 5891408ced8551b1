package resume

import (
	"net"

	"golang.org/x/sys/unix"
)

// limitRetransmission makes a TCP connection fail once sent data has gone unacknowledged for deadTime. Keep-alive
// probes don't cover that case, because TCP sends none while data is in flight. Errors are ignored, because the
// connection also works without the option.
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
