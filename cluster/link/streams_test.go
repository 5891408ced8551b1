package link

import (
	"bytes"
	"context"
	"io"
	"log/slog"
	"net"
	"testing"
	"testing/synctest"
	"time"
)

// openStream returns both ends of a stream of a new session. Bytes arrive after the delay. streamSlots is the
// limit of the listener, which may be nil.
func openStream(t *testing.T, delay time.Duration, streamSlots chan struct{}) (near, far net.Conn, l *streamListener) {
	t.Helper()
	here, there := net.Pipe()
	config := Config{PeerTimeout: defaultPeerTimeout, Log: slog.New(slog.DiscardHandler)}
	client, err := newSession(&delayedConn{Conn: here, delay: delay}, peerInfo{}, config, true)
	if err != nil {
		t.Fatal(err)
	}
	server, err := newSession(&delayedConn{Conn: there, delay: delay}, peerInfo{}, config, false)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		client.Close()
		server.Close()
		time.Sleep(time.Second) // the goroutines of delayedConn end; the time is simulated
	})
	if near, err = client.open(t.Context()); err != nil {
		t.Fatal(err)
	}
	l = &streamListener{s: server, ctx: context.Background(), streamSlots: streamSlots}
	if far, err = l.Accept(); err != nil {
		t.Fatal(err)
	}
	return near, far, l
}

// delayedConn delivers each write after a delay, and takes further writes in the meantime.
type delayedConn struct {
	net.Conn
	delay time.Duration
	last  chan struct{} // closed when the latest write was delivered; nil: there was none
}

func (c *delayedConn) Write(p []byte) (int, error) {
	before, delivered, content := c.last, make(chan struct{}), bytes.Clone(p)
	c.last = delivered
	arrives := time.Now().Add(c.delay)
	go func() {
		defer close(delivered)
		time.Sleep(time.Until(arrives))
		if before != nil {
			<-before
		}
		_, _ = c.Conn.Write(content) // the reader notices an error
	}()
	return len(p), nil
}

// TestSpeedWithDelay checks in simulated time that a stream isn't slowed down much by a round trip of 50 ms.
func TestSpeedWithDelay(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const size, wanted = 100 << 20, 50e6 // bytes, bytes per second
		near, far, _ := openStream(t, 25*time.Millisecond, nil)
		time.Sleep(time.Second) // both sides have measured the round trip
		go func() { _, _ = far.Write(make([]byte, size)) }()
		began := time.Now()
		if _, err := io.CopyN(io.Discard, near, size); err != nil {
			t.Fatal(err)
		}
		if speed := size / time.Since(began).Seconds(); speed < wanted {
			t.Errorf("the stream has carried %.0f MB/s", speed/1e6)
		}
	})
}

// TestCloseEndsWriter checks that a peer that only writes gets an error soon after a stream was closed. Otherwise a
// handler that writes to a client that is gone would run until the end of the session.
func TestCloseEndsWriter(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		near, far, _ := openStream(t, 0, nil)
		began := time.Now()
		err := near.Close()
		for err == nil {
			_, err = far.Write(make([]byte, maxStreamWindow))
			time.Sleep(time.Second) // the time in the test is simulated
		}
		if took := time.Since(began); took > 2*streamCloseTimeout {
			t.Errorf("the peer could write for %s", took)
		}
	})
}

// TestHalfClosedStreamCounts checks that a stream counts towards the limit of a worker until the worker has
// closed the stream too. Otherwise a worker could open any number of streams.
func TestHalfClosedStreamCounts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		near, far, l := openStream(t, 0, make(chan struct{}, 1))
		for _, step := range []struct {
			side net.Conn
			want int
		}{{far, 1}, {near, 0}} {
			if err := step.side.Close(); err != nil {
				t.Fatal(err)
			}
			if synctest.Wait(); len(l.streamSlots) != step.want {
				t.Errorf("%d streams count, want %d", len(l.streamSlots), step.want)
			}
		}
		go func() { _, _ = l.Accept() }()
		synctest.Wait()
		l.s.Close()
		if synctest.Wait(); len(l.streamSlots) != 0 {
			t.Error("a stream counts that the worker never opened: the next sessions of the worker have the same limit")
		}
	})
}

// TestWindowsAreBounded checks that the windows of all streams together grow up to the limit, and not further.
func TestWindowsAreBounded(t *testing.T) {
	var all []*streamMemory
	defer func() {
		for _, m := range all {
			m.Done()
		}
		if left := grownWindows.Load(); left != 0 {
			t.Errorf("%d bytes are still reserved after the end of all streams", left)
		}
	}()
	for range maxGrownWindows / maxStreamWindow {
		m := &streamMemory{}
		all = append(all, m)
		if err := m.ReserveMemory(maxStreamWindow, 128); err != nil {
			t.Fatal(err)
		}
	}
	m := &streamMemory{}
	all = append(all, m)
	if m.ReserveMemory(1, 128) == nil {
		t.Error("the windows grow beyond the limit")
	}
	if err := m.ReserveMemory(256<<10, 255); err != nil {
		t.Errorf("a new stream is refused: %v", err)
	}
}
