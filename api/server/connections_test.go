package server

import (
	"bufio"
	"fmt"
	"io"
	"net"
	"net/http"
	"testing"
	"testing/synctest"
	"time"

	"berth/internal/connlimit"
)

// pipeListener returns one connection and then waits for Close.
type pipeListener struct {
	conns  chan net.Conn
	closed chan struct{}
}

func (l *pipeListener) Accept() (net.Conn, error) {
	select {
	case c := <-l.conns:
		return c, nil
	case <-l.closed:
		return nil, net.ErrClosed
	}
}

func (l *pipeListener) Close() error   { close(l.closed); return nil }
func (l *pipeListener) Addr() net.Addr { return &net.UnixAddr{} }

// A handler that doesn't read the body can't be used to hold a connection: http.Server waits for the
// rest of the body only for a short time.
func TestHalfSentBodyEnds(t *testing.T) {
	a := newRig(t).api
	synctest.Test(t, func(t *testing.T) {
		near, far := net.Pipe()
		l := &pipeListener{conns: make(chan net.Conn, 1), closed: make(chan struct{})}
		l.conns <- far
		server := a.Server(http.NotFoundHandler())
		go func() { _ = server.Serve(l) }() // always returns an error after Close
		defer server.Close()
		if _, err := io.WriteString(near, "POST / HTTP/1.1\r\nHost: a\r\nContent-Length: 100\r\n\r\n{"); err != nil {
			t.Fatal(err)
		}
		began := time.Now()
		_, _ = io.ReadAll(near) // ends with the connection
		if took := time.Since(began); took < connlimit.UnreadBodyTimeout || took > connlimit.UnreadBodyTimeout+time.Second {
			t.Errorf("the connection has ended after %s, want %s", took, connlimit.UnreadBodyTimeout)
		}
	})
}

// TestSlowReaderKeepsConnection checks that the requests of a connection work after the client has received
// an earlier answer slowly.
func TestSlowReaderKeepsConnection(t *testing.T) {
	a := newRig(t).api
	for name, body := range map[string]string{"no body": "", "a complete body": "{}"} {
		synctest.Test(t, func(t *testing.T) {
			near, far := net.Pipe()
			l := &pipeListener{conns: make(chan net.Conn, 1), closed: make(chan struct{})}
			l.conns <- far
			server := a.Server(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				_, _ = io.Copy(io.Discard, r.Body)
				_, _ = fmt.Fprint(w, r.Context().Err())
			}))
			go func() { _ = server.Serve(l) }() // always returns an error after Close
			defer server.Close()
			answers := bufio.NewReader(near)
			for range 2 {
				if _, err := fmt.Fprintf(near, "POST / HTTP/1.1\r\nHost: a\r\nContent-Length: %d\r\n\r\n%s", len(body), body); err != nil {
					t.Fatal(err)
				}
				time.Sleep(10 * connlimit.UnreadBodyTimeout) // the server can't send before the client reads
				answer, err := http.ReadResponse(answers, nil)
				if err != nil {
					t.Fatal(err)
				}
				if text, err := io.ReadAll(answer.Body); err != nil || string(text) != "<nil>" {
					t.Errorf("%s: the context of the request: %s (%v)", name, text, err)
				}
			}
		})
	}
}
