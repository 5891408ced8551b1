package connlimit

import (
	"io"
	"net"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// oneListener accepts one connection, and then waits for Close.
type oneListener struct{ conns, closed chan net.Conn }

func (l oneListener) Accept() (net.Conn, error) {
	select {
	case c := <-l.conns:
		return c, nil
	case <-l.closed:
		return nil, net.ErrClosed
	}
}
func (l oneListener) Close() error   { close(l.closed); return nil }
func (l oneListener) Addr() net.Addr { return testAddr("pipe") }

// A client that is still sending a large body can read an early response, because the server doesn't close the
// connection at once. The time is simulated.
func TestEarlyResponseArrives(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		near, far := net.Pipe()
		l := oneListener{make(chan net.Conn, 1), make(chan net.Conn)}
		l.conns <- far
		server := &http.Server{Handler: LimitUnreadBody(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			_ = http.NewResponseController(w).EnableFullDuplex() // the response doesn't wait for the body
			http.NotFound(w, r)
		}))}
		go func() { _ = server.Serve(l) }() // always returns an error after Close
		defer server.Close()
		if _, err := io.WriteString(near, "POST / HTTP/1.1\r\nHost: a\r\nContent-Length: 1000000000\r\n\r\n{"); err != nil {
			t.Fatal(err)
		}
		began := time.Now()
		if answer, err := io.ReadAll(near); err != nil || !strings.Contains(string(answer), "404 Not Found") {
			t.Errorf("%q, %v", answer, err)
		}
		if time.Since(began) == 0 {
			t.Error("the server closed the connection without a pause")
		}
	})
}
