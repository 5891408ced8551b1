package hosts

import (
	"io"
	"net"
	"path/filepath"
)

// ForwardWeb makes the host's API and web UI reachable from this machine's own network, and returns the address as
// host:port. After stop is called, no new connections are accepted.
func (h *Host) ForwardWeb() (address string, stop func() error, err error) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return "", nil, err
	}

	socket := filepath.Join(filepath.Dir(h.Socket()), "api.sock")
	go func() {
		for {
			conn, err := l.Accept()
			if err != nil { // the listener is closed
				return
			}
			go forward(conn, socket)
		}
	}()
	return l.Addr().String(), l.Close, nil
}

// forward connects a client to a Unix socket until one side closes the connection.
func forward(client net.Conn, socket string) {
	server, err := net.Dial("unix", socket)
	if err != nil { // berthd is down
		_ = client.Close()
		return
	}

	done := make(chan struct{}, 2)
	relay := func(to, from net.Conn) {
		_, _ = io.Copy(to, from) // an error closes the connection just as EOF does
		done <- struct{}{}
	}
	go relay(server, client)
	go relay(client, server)

	<-done
	_ = server.Close()
	_ = client.Close()
}
