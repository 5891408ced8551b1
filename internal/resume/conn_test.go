package resume

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"berth/internal/bandwidth"
)

// testLink connects a Dialer to a Server at 1 Mbit/s, in simulated time.
type testLink struct {
	*testing.T
	dialer   Dialer
	server   Server
	accepted chan *Conn
	speed    bandwidth.Limit
	silent   bool         // an outage loses bytes without an error
	changes  atomic.Int64 // odd during an outage
	bytes    atomic.Int64
	owner    atomic.Value
}

type testWire struct {
	net.Conn
	link  *testLink
	epoch int64
}

func (w testWire) Write(p []byte) (int, error) {
	w.link.bytes.Add(int64(len(p)))
	switch {
	case w.link.changes.Load() == w.epoch:
		return w.Conn.Write(p)
	case !w.link.silent:
		w.Close()
	}
	return len(p), nil
}

func (l *testLink) dial(context.Context, string, string) (net.Conn, error) {
	epoch := l.changes.Load()
	if epoch%2 == 1 {
		return nil, errors.New("link is down")
	}
	near, far := net.Pipe()
	_ = http.Serve(&listener{conn: l.speed.Wrap(testWire{far, l, epoch})}, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if c := l.server.Accept(l.Context(), w, r, l.owner.Load().(string)); c != nil {
			l.accepted <- c
		}
	}))
	return l.speed.Wrap(testWire{near, l, epoch}), nil
}

func runLink(t *testing.T, test func(*testLink)) {
	synctest.Test(t, func(t *testing.T) {
		l := &testLink{T: t, accepted: make(chan *Conn), server: Server{Config: Config{Timeout: APITimeout}, MaxConns: 3, MaxConnsPerOwner: 2}}
		l.dialer = Dialer{Config: l.server.Config, URL: "http://peer", Transport: &http.Transport{DialContext: l.dial, DisableKeepAlives: true}}
		l.speed.Set(1)
		l.owner.Store("anna")
		t.Cleanup(func() { time.Sleep(time.Minute) })
		test(l)
	})
}

func (l *testLink) connect() (client, server *Conn) {
	client, err := l.dialer.Dial(l.Context(), l.Context())
	if err != nil {
		l.Fatal(err)
	}
	return client, <-l.accepted
}

func (l *testLink) outage(d time.Duration) {
	l.changes.Add(1)
	time.Sleep(d)
	l.changes.Add(1)
}

func (l *testLink) send(from, to *Conn, size int) {
	want, got := make([]byte, size), make([]byte, size)
	_, _ = rand.NewChaCha8([32]byte{}).Read(want)
	go func() { _, _ = from.Write(want) }()
	if n, err := io.ReadFull(to, got); err != nil || !bytes.Equal(got, want) {
		l.Errorf("wrong data after %d bytes: %v", n, err)
	}
}

func TestFlappingLink(t *testing.T) {
	for _, silent := range []bool{false, true} {
		runLink(t, func(l *testLink) {
			l.silent = silent
			client, server := l.connect()
			go func() {
				for l.Context().Err() == nil {
					time.Sleep(15 * time.Second)
					l.outage(15 * time.Second)
				}
			}()
			const size = window + 1<<20
			l.send(client, server, size)
			l.send(server, client, size)
			// A silent testWire keeps accepting bytes, unlike TCP.
			if ratio := float64(l.bytes.Load()) / (2 * size); ratio > 1.05 && !silent || l.changes.Load() < 8 {
				l.Errorf("sent %.2f times the size, in %d outages", ratio, l.changes.Load()/2)
			}
		})
	}
}

func TestLongOutage(t *testing.T) {
	runLink(t, func(l *testLink) {
		client, server := l.connect()
		for range 30 {
			l.outage(MaxOutage - time.Second)
			l.send(client, server, 10)
		}
		l.outage(MaxOutage + APITimeout)
		for _, c := range []*Conn{client, server} {
			if _, err := io.ReadAll(c); !errors.Is(err, ErrGone) {
				l.Errorf("got %v", err)
			}
		}
	})
}

func TestCloseDuringOutage(t *testing.T) {
	for _, want := range []string{"", "data"} { // from the client, and from the server
		runLink(t, func(l *testLink) {
			from, to := l.connect()
			if want != "" {
				from, to = to, from
			}
			go l.outage(time.Minute)
			time.Sleep(10 * time.Second)
			_, _ = io.WriteString(from, "data")
			from.Close()
			if got, err := io.ReadAll(to); string(got) != want || err != nil {
				l.Errorf("got %q, %v; want %q", got, err, want)
			}
		})
	}
}

func TestOwners(t *testing.T) {
	runLink(t, func(l *testLink) {
		first, _ := l.connect()
		for _, owner := range []string{"anna", "bob"} { // her own limit, and the server's
			l.owner.Store(owner)
			l.connect()
			if _, err := l.dialer.Dial(l.Context(), l.Context()); !errors.Is(err, ErrRefused) {
				l.Errorf("%s past the limit: %v", owner, err)
			}
		}
		l.outage(time.Second)
		if time.Sleep(APITimeout); first.ctx.Err() == nil {
			l.Error("bob has resumed anna's connection")
		}
	})
}

// One end's limit holds on the wire, in both directions and for all connections together.
func TestBandwidthLimit(t *testing.T) {
	runLink(t, func(l *testLink) {
		l.speed.Set(0)
		l.dialer.Limit, l.server.PeerLimit = &bandwidth.Limit{}, &bandwidth.Limit{}
		l.dialer.Limit.Set(8)
		var transfers sync.WaitGroup
		defer transfers.Wait()
		for range 2 {
			client, server := l.connect()
			transfers.Go(func() { l.send(client, server, 1e6) })
			transfers.Go(func() { l.send(server, client, 1e6) })
		}
		if time.Sleep(time.Second); l.bytes.Load() < 1.9e6 || l.bytes.Load() > 2.1e6 {
			l.Errorf("%d bytes in a second, want 1 MB each way", l.bytes.Load())
		}
	})
}

func TestInvalidFrames(t *testing.T) {
	for _, h := range []header{{Received: 1}, {Received: -1}, {Read: 1}, {Read: -1}, {Length: uint32(maxFrame) + 1}, {Length: 4}} {
		frame, _ := binary.Append(nil, binary.BigEndian, h)
		wire := struct {
			io.Reader
			io.WriteCloser
		}{Reader: bytes.NewReader(append(frame, 0xff, 0xff, 0xff, 0x7f))} // claims to expand to 256 MiB
		if err := (&carrier{conn: newConn(t.Context(), Config{}, false), wire: wire}).receive(); !errors.Is(err, errProtocol) {
			t.Errorf("%+v: %v", h, err)
		}
	}
	k := &carrier{conn: newConn(t.Context(), Config{}, false)}
	if k.apply(header{}, make([]byte, window)) != nil || k.apply(header{}, []byte{0}) == nil {
		t.Error("the window isn't the limit")
	}
}
