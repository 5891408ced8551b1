package hosts

import (
	"errors"
	"io"
	"net"
	"path/filepath"
)

// ForwardWeb makes the host's API and web UI reachable from this machine's own network, and returns the address as
// host:port. After stop is called, no new connections are accepted.
func (h *Host) ForwardWeb() (address string, end func() error, err error) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return "", nil, err
	}

	go func() {
		for {
			conn, err := l.Accept()
			if err != nil { // the listener is closed
				return
			}
			go forward(conn, filepath.Join(filepath.Dir(h.Socket()), "api.sock"))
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

	ended := make(chan struct{}, 2)
	pass := func(to, from net.Conn) {
		_, _ = io.Copy(to, from) // an error also ends the connection
		ended <- struct{}{}
	}

	go pass(server, client)
	go pass(client, server)
	<-ended
	_ = errors.Join(server.Close(), client.Close())
}
