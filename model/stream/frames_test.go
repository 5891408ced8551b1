package stream

import (
	"bytes"
	"io"
	"net/http"
	"sync/atomic"
	"testing"

	"github.com/coder/websocket"
)

// joiningTransport calls coalesceWrites as the clients of this package do, and counts the writes.
type joiningTransport struct{ writes *atomic.Int64 }

func (j joiningTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	response, err := http.DefaultTransport.RoundTrip(r)
	if err != nil {
		return nil, err
	}
	if conn, ok := response.Body.(io.ReadWriteCloser); ok && j.writes != nil {
		response.Body = countingConn{conn, j.writes}
	}
	coalesceWrites(response)
	return response, nil
}

type countingConn struct {
	io.ReadWriteCloser
	writes *atomic.Int64
}

func (c countingConn) Write(p []byte) (int, error) {
	c.writes.Add(1)
	return c.ReadWriteCloser.Write(p)
}

// TestFramesAreWrittenAtOnce sends frames around the sizes at which the header or the number of pieces changes.
func TestFramesAreWrittenAtOnce(t *testing.T) {
	var writes atomic.Int64
	client, server := socketsThat(t, &websocket.DialOptions{HTTPClient: &http.Client{Transport: joiningTransport{&writes}}})
	server.SetReadLimit(maxMessage)
	for _, size := range []int{0, 1, 125, 126, 4087, 4088, 4089, 4096, 8180, 8184, 8192, 1<<16 - 1, 1 << 16, maxFrame + 1, maxMessage} {
		sent := bytes.Repeat([]byte{byte(size), 7, 1}, size/3+1)[:size]
		before := writes.Load()
		if err := client.Write(t.Context(), websocket.MessageBinary, sent); err != nil {
			t.Fatal(err)
		}
		if n := writes.Load() - before; n != 1 {
			t.Errorf("a frame of %d bytes was written in %d pieces", size, n)
		}
		if _, received, err := server.Read(t.Context()); err != nil || !bytes.Equal(received, sent) {
			t.Fatalf("received %d of %d bytes, or wrong bytes: %v", len(received), size, err)
		}
	}
}
