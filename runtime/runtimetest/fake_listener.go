package runtimetest

import (
	"context"
	"fmt"
	"net"
	"sync"

	"berth/runtime"
)

// Listen implements runtime.Networks. Use Dial to connect to the listener.
func (f *FakeNetworks) Listen(_ context.Context, id string, port int) (net.Listener, error) {
	if _, ok := f.Attached(id); !ok {
		return nil, fmt.Errorf("network %s: %w", id, runtime.ErrNotFound)
	}

	l := &fakeListener{port: port, conns: make(chan net.Conn), closed: make(chan struct{})}
	stop := f.Serve(id, port, func(conn net.Conn) {
		select {
		case l.conns <- conn:
		case <-l.closed:
			conn.Close()
		}
	})

	l.close = sync.OnceFunc(func() {
		stop()
		close(l.closed)
	})
	return l, nil
}

// fakeListener is a net.Listener that accepts the in-memory connections made by FakeNetworks.Dial.
type fakeListener struct {
	port   int
	conns  chan net.Conn
	closed chan struct{}
	close  func()
}

func (l *fakeListener) Accept() (net.Conn, error) {
	select {
	case conn := <-l.conns:
		return conn, nil
	case <-l.closed:
		return nil, net.ErrClosed
	}
}

func (l *fakeListener) Close() error {
	l.close()
	return nil
}

func (l *fakeListener) Addr() net.Addr {
	return &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1), Port: l.port}
}
