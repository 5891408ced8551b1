package memnet

import (
	"context"
	"errors"
	"io"
	"net"
	"net/netip"
	"os"
	goruntime "runtime"
	"strings"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"berth/cluster/link"
)

func wantError(t *testing.T, err, want error) {
	t.Helper()
	if !errors.Is(err, want) {
		t.Fatalf("got %v, want %v", err, want)
	}
}

// connect returns both ends of a connection from the node "near" to 127.0.0.1.
func connect(t *testing.T) (l net.Listener, near, far net.Conn) {
	l, err := link.DefaultNetwork.Listen("127.0.0.1:0")
	wantError(t, err, nil)
	near, err = link.DefaultNetwork.Dial(t.Context(), "near", l.Addr().String())
	wantError(t, err, nil)
	far, err = l.Accept()
	wantError(t, err, nil)
	return l, near, far
}

func write(t *testing.T, c net.Conn, text string) {
	_, err := io.WriteString(c, text)
	wantError(t, err, nil)
}

// wantRead reads until the end of a connection or until a timeout.
func wantRead(t *testing.T, c net.Conn, timeout time.Duration, text string, end error) {
	t.Helper()
	_ = c.SetReadDeadline(time.Now().Add(timeout)) // fails like the read
	got, err := io.ReadAll(c)
	if wantError(t, err, end); string(got) != text {
		t.Fatalf("got %q, want %q", got, text)
	}
}

func TestLikeTCP(t *testing.T) {
	suite := func(t *testing.T, _ *Network) {
		l, near, far := connect(t)
		defer far.Close()
		_, err := link.DefaultNetwork.Listen(l.Addr().String())
		wantError(t, err, syscall.EADDRINUSE)
		wantError(t, l.Close(), nil)
		_, err = l.Accept()
		wantError(t, err, net.ErrClosed)
		_, err = link.DefaultNetwork.Dial(t.Context(), "", near.LocalAddr().String()) // in use, but without a listener
		wantError(t, err, syscall.ECONNREFUSED)

		wantRead(t, far, time.Millisecond, "", os.ErrDeadlineExceeded)
		for _, text := range []string{"a", "", "bc", "d"} {
			write(t, near, text)
		}
		wantError(t, near.Close(), nil)
		wantRead(t, far, time.Minute, "abcd", nil)
		wantRead(t, near, time.Minute, "", net.ErrClosed)
		for err = nil; err == nil; {
			_, err = far.Write([]byte("x"))
		}
		wantError(t, err, syscall.EPIPE)
	}
	suite(t, nil)
	Run(t, suite)
}

func TestFaults(t *testing.T) {
	Run(t, func(t *testing.T, n *Network) {
		path := Path{From: netip.MustParseAddr("192.0.2.1"), To: netip.MustParseAddr("127.0.0.1")}
		n.Place("near", path.From)
		l, near, far := connect(t)
		dial := func() error {
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			_, err := n.Dial(ctx, "near", l.Addr().String())
			return err
		}

		n.Drop(100, path)
		write(t, near, "there")
		write(t, far, "back")
		wantRead(t, far, time.Minute, "", os.ErrDeadlineExceeded)
		wantRead(t, near, time.Second, "back", os.ErrDeadlineExceeded)
		wantError(t, dial(), context.DeadlineExceeded)
		time.AfterFunc(time.Second, n.Heal)
		wantRead(t, far, time.Minute, "there", os.ErrDeadlineExceeded)

		n.Drop(50, path)
		for range 100 {
			write(t, near, "x")
		}
		began := time.Now()
		wantError(t, far.SetReadDeadline(time.Time{}), nil)
		if _, err := io.ReadFull(far, make([]byte, 100)); err != nil || time.Since(began) < retransmission {
			t.Errorf("lost packets arrive after %s: %v", time.Since(began), err)
		}

		n.SetState(path.To, Off)
		n.Heal()
		wantRead(t, near, time.Minute, "", os.ErrDeadlineExceeded)
		wantError(t, dial(), context.DeadlineExceeded)
		n.SetState(path.To, Down)
		wantRead(t, near, time.Second, "", nil)
		wantError(t, dial(), syscall.ECONNREFUSED)
		n.SetState(path.To, Up)
		wantError(t, dial(), nil)
	})
}

// The search depends on the format of Go's stack traces.
func TestStuckGoroutineIsFound(t *testing.T) {
	var mu sync.Mutex
	var stack string
	mu.Lock()
	go func() {
		defer mu.Unlock()
		for ; stack == ""; goruntime.Gosched() {
			stack = findStuckGoroutine()
		}
	}()
	synctest.Test(t, func(t *testing.T) {
		mu.Lock()
		defer mu.Unlock()
		if !strings.Contains(stack, t.Name()) || findStuckGoroutine() != "" {
			t.Errorf("found %q, and now %q", stack, findStuckGoroutine())
		}
	})
}
