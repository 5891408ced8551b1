package link

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"berth/cluster/trust"
	"berth/internal/connlimit"
	"berth/model"
)

// The error of a failed call says whether the call may be repeated.
func TestErrorsOfCalls(t *testing.T) {
	c := newCluster(t)
	arrived := make(chan struct{})
	p, sessions := c.listen(c.node(trust.Server, "s1", 0), nil, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		_, _ = io.Copy(io.Discard, r.Body)
		arrived <- struct{}{}
		<-r.Context().Done()
	}))
	check := func(what string, err, is, isNot error) {
		t.Helper()
		if !errors.Is(err, is) || errors.Is(err, isNot) || model.CodeOf(err) != model.CodeUnavailable {
			t.Errorf("%s: %v (%s), want %q", what, err, model.CodeOf(err), is)
		}
	}
	ours := c.dial(p.Addr(), "", c.node(trust.Worker, "w1", 0))
	call := func(ctx context.Context) <-chan error {
		result := make(chan error)
		go func() { result <- Call(ctx, ours.Client(), "/", echo{"hello"}, nil) }()
		return result
	}

	ctx, cancel := context.WithCancel(t.Context())
	result := call(ctx)
	<-arrived
	cancel()
	err := <-result
	check("given up while it was answered", err, ErrBroken, ErrNotSent)
	check("given up while it was answered", err, context.Canceled, ErrNotSent)
	check("given up before", <-call(ctx), ErrNotSent, ErrBroken)

	result = call(t.Context())
	<-arrived
	(<-sessions).Close()
	check("the session ended while it was answered", <-result, ErrBroken, ErrNotSent)
	<-ours.Done()
	check("the session had ended", <-call(t.Context()), ErrNotSent, ErrBroken)
}

func TestInvalidAnswers(t *testing.T) {
	c := newCluster(t)
	mux := http.NewServeMux()
	mux.HandleFunc("/html", func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusBadGateway) })
	mux.Handle("/plain", Handle(func(context.Context, echo) (echo, error) { return echo{}, errors.New("no model.Error") }))
	p, _ := c.listen(c.node(trust.Server, "s1", 0), nil, mux)
	ours := c.dial(p.Addr(), "", c.node(trust.Worker, "w1", 0))
	for path, want := range map[string]string{
		"/new":   "internal_error: remote node doesn't support /new. Upgrade berthd on that node",
		"/html":  "internal_error: unexpected response from /html (502 Bad Gateway): the remote end isn't berthd",
		"/plain": "internal_error: no model.Error",
	} {
		if err := Call(t.Context(), ours.Client(), path, echo{}, nil); err == nil || err.Error() != want {
			t.Errorf("%s: %v, want %s", path, err, want)
		}
	}
	if err := Call(t.Context(), ours.Client(), "/plain", "no object", nil); model.CodeOf(err) != model.CodeMalformed {
		t.Errorf("a request of another form: %v", err)
	}
}

// A session ends if the peer sends nothing.
func TestDeadPeer(t *testing.T) {
	near, far := net.Pipe()
	go func() { _, _ = io.Copy(io.Discard, far) }()
	defer far.Close()
	c := Config{PeerTimeout: 50 * time.Millisecond, Log: slog.New(slog.DiscardHandler)}
	s, err := newSession(near, peerInfo{}, c, true)
	if err != nil {
		t.Fatal(err)
	}
	<-s.Done()
	if err := s.Serve(t.Context(), echoFrom("s1")); !errors.Is(err, errSessionEnded) {
		t.Errorf("Serve ended with %v", err)
	}
	s.Close()
}

// A peer that only sends pings is never disconnected. A peer that sends nothing is disconnected
// within 5 s.
func TestPeerTimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		near, far := net.Pipe()
		defer far.Close()
		done := make(chan struct{})
		go runPings(done, defaultPeerTimeout/4, func() { _, _ = far.Write([]byte("x")) })
		conn := &timeoutConn{Conn: near, timeout: defaultPeerTimeout}
		begin, one := time.Now(), make([]byte, 1)
		for time.Since(begin) < time.Hour {
			if _, err := conn.Read(one); err != nil {
				t.Fatalf("after %s: %v", time.Since(begin), err)
			}
		}
		close(done)
		begin = time.Now()
		if _, err := conn.Read(one); err == nil || time.Since(begin) > 5*time.Second {
			t.Errorf("the other end was silent for %s, and then came %v", time.Since(begin), err)
		}
	})
}

// A node with an expired certificate may do little in its session. The session ends, so that the
// node connects again with its next certificate.
func TestExpiredSessionEnds(t *testing.T) {
	c := newCluster(t)
	config := c.node(trust.Server, "s1", 0)
	config.PeerTimeout = 50 * time.Millisecond
	p, _ := c.listen(config, nil, nil)
	<-c.dial(p.Addr(), "", c.node(trust.Worker, "w1", 30*24*time.Hour)).Done()
}

// deadlineWriter records the deadline for the rest of a body.
type deadlineWriter struct {
	http.ResponseWriter
	deadline time.Time
}

func (w *deadlineWriter) SetReadDeadline(t time.Time) error { w.deadline = t; return nil }

// A request whose body never comes gives its stream back soon after the handler has ended.
func TestRestOfBodyHasDeadline(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := &deadlineWriter{ResponseWriter: httptest.NewRecorder()}
		(&handlerGroup{next: http.NotFoundHandler()}).ServeHTTP(w, httptest.NewRequest(http.MethodPost, "/", strings.NewReader("x")))
		if want := time.Now().Add(connlimit.UnreadBodyTimeout); !w.deadline.Equal(want) {
			t.Errorf("the deadline is %s, want %s", w.deadline, want)
		}
	})
}
