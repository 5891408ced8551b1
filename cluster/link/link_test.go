package link

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"net/http"
	"sync"
	"testing"
	"time"

	"go.uber.org/goleak"

	"berth/cluster/trust"
	"berth/internal/message"
	"berth/model"
)

func TestMain(m *testing.M) {
	// http.Server sleeps for half a second after it has refused an upload.
	goleak.VerifyTestMain(m, goleak.IgnoreAnyFunction("net/http.(*conn).closeWriteAndWait"))
}

// cluster is an authority with a list of members.
type cluster struct {
	t         *testing.T
	authority *trust.Authority

	mu      sync.Mutex
	removed map[string]bool
}

func newCluster(t *testing.T) *cluster {
	a, err := trust.NewAuthority(time.Now().Add(-100 * 24 * time.Hour))
	if err != nil {
		t.Fatal(err)
	}
	return &cluster{t: t, authority: a, removed: map[string]bool{}}
}

func (c *cluster) remove(node string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.removed[node] = true
}

func (c *cluster) admit(p trust.Peer, keyHash string) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.removed[p.Node] || keyHash == "" {
		return errors.New("it was removed")
	}
	return nil
}

// node adds a member and returns its Config, with a certificate of a certain age.
func (c *cluster) node(role, id string, age time.Duration) Config {
	c.t.Helper()
	key, err := trust.NewKey()
	if err != nil {
		c.t.Fatal(err)
	}
	chain, err := c.authority.Issue(key.Public(), trust.Peer{Node: id, Role: role}, time.Now().Add(-age))
	if err != nil {
		c.t.Fatal(err)
	}
	i, err := trust.NewIdentity(key, chain)
	if err != nil {
		c.t.Fatal(err)
	}
	return Config{
		Raft:     NewConnQueue(nil),
		Identity: func() *trust.Identity { return i }, Admit: c.admit, RaftID: id,
		PeerTimeout: time.Minute, // so that a busy host doesn't fail the test
		Log:         slog.New(slog.NewTextHandler(c.t.Output(), &slog.HandlerOptions{Level: slog.LevelDebug})),
	}
}

// listen opens a port until the test ends and returns its sessions. join and serve may be nil.
func (c *cluster) listen(config Config, join, serve http.Handler) (*Port, <-chan *Session) {
	c.t.Helper()
	if join == nil {
		join = http.NotFoundHandler()
	}
	if serve == nil {
		serve = http.NotFoundHandler()
	}
	p, err := Listen("127.0.0.1:0", config)
	if err != nil {
		c.t.Fatal(err)
	}
	sessions := make(chan *Session, 1000)
	ctx, cancel := context.WithCancel(context.Background())
	ended := make(chan error)
	go func() {
		ended <- p.Run(ctx, join, func(s *Session) {
			sessions <- s
			_ = s.Serve(ctx, serve)
		})
	}()
	c.t.Cleanup(func() {
		cancel()
		if err := <-ended; err != nil {
			c.t.Errorf("the port ended with %v", err)
		}
	})
	return p, sessions
}

func (c *cluster) dial(address net.Addr, node string, config Config) *Session {
	c.t.Helper()
	s, err := Dial(c.t.Context(), address.String(), node, config)
	if err != nil {
		c.t.Fatal(err)
	}
	c.t.Cleanup(func() { s.Close() })
	return s
}

type echo struct{ Text string }

// echoFrom answers with the name of a node and the peer's message.
func echoFrom(node string) http.Handler {
	return Handle(func(_ context.Context, in echo) (echo, error) {
		if in.Text == "" {
			return echo{}, &model.Error{Code: model.CodeInvalid, Text: message.New("say something"), Fields: map[string]string{"text": "is empty"}}
		}
		return echo{node + " heard " + in.Text}, nil
	})
}

func TestBothSidesSendRequests(t *testing.T) {
	c := newCluster(t)
	p, sessions := c.listen(c.node(trust.Server, "s1", 0), nil, echoFrom("s1"))
	worker := c.node(trust.Worker, "w1", 0)
	ours := c.dial(p.Addr(), "s1", worker)
	served := make(chan error)
	ctx, cancel := context.WithCancel(t.Context())
	go func() { served <- ours.Serve(ctx, echoFrom("w1")) }()
	theirs := <-sessions
	for _, side := range []struct {
		s    *Session
		want string
	}{{ours, "s1 heard hello"}, {theirs, "w1 heard hello"}} {
		var out echo
		if err := Call(t.Context(), side.s.Client(), "/", echo{"hello"}, &out); err != nil || out.Text != side.want {
			t.Errorf("the answer is %q, %v", out.Text, err)
		}
		err := Call(t.Context(), side.s.Client(), "/", echo{}, nil)
		var e *model.Error
		if !errors.As(err, &e) || e.Code != model.CodeInvalid || e.Message != "say something" || e.Fields["text"] != "is empty" {
			t.Errorf("the error came as %#v", err)
		}
	}
	if ours.Peer() != (trust.Peer{Node: "s1", Role: trust.Server}) || theirs.Peer() != (trust.Peer{Node: "w1", Role: trust.Worker}) {
		t.Errorf("the peers are %v and %v", ours.Peer(), theirs.Peer())
	}
	if ours.Expired() || theirs.Expired() || !worker.Identity().Key().PublicKey.Equal(theirs.PublicKey()) {
		t.Error("a session says something else of its peer than the certificate")
	}
	cancel()
	if err := <-served; err != nil {
		t.Errorf("Serve ended with %v", err)
	}
	theirs.Close()
	<-ours.Done()
}
