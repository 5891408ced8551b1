package link

import (
	"context"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"
	"time"

	"berth/cluster/trust"
	"berth/internal/connlimit"
	"berth/model"
	"berth/test/support/tier"
)

func TestWhoMayConnect(t *testing.T) {
	tier.Gate(t)
	c := newCluster(t)
	c.remove("gone")
	knowsAll := func(config Config) Config { // like a worker, which has no list of members
		config.Admit = func(trust.Peer, string) error { return nil }
		return config
	}
	server, _ := c.listen(knowsAll(c.node(trust.Server, "s1", 0)), nil, nil)
	strict, _ := c.listen(c.node(trust.Server, "s2", 0), nil, nil)
	over, _ := c.listen(c.node(trust.Server, "s3", 25*time.Hour), nil, nil)
	gone, _ := c.listen(knowsAll(c.node(trust.Server, "gone", 0)), nil, nil)
	early, _ := c.listen(knowsAll(c.node(trust.Server, "s4", -3*time.Hour)), nil, nil)
	worker, _ := c.listen(knowsAll(c.node(trust.Worker, "w1", 0)), nil, nil) // a worker that pretends to be a server
	foreign := newCluster(t)
	other, _ := foreign.listen(foreign.node(trust.Server, "s1", 0), nil, nil)

	session := func(p *Port, node string, config Config) error {
		s, err := Dial(t.Context(), p.Addr().String(), node, config)
		if err == nil {
			s.Close()
		}
		return err
	}
	renamed := c.node(trust.Server, "s5", 0)
	renamed.RaftID = "s5.new" // after the loss of its log
	newLog, _ := c.listen(renamed, nil, nil)
	raft := func(p *Port, id string, config Config) error {
		conn, err := DialRaft(t.Context(), id+p.Addr().String(), config)
		if err == nil {
			conn.Close()
		}
		return err
	}
	cases := []struct {
		name string
		dial func(*Port, string, Config) error
		to   *Port
		node string
		from Config
		want error
		code model.Code // of the refusal
		text string
	}{
		{"a worker", session, server, "s1", c.node(trust.Worker, "w2", 0), nil, "", ""},
		{"a worker to any server", session, server, "", c.node(trust.Worker, "w2", 0), nil, "", ""},
		{"a server", session, server, "s1", c.node(trust.Server, "s9", 0), nil, "", ""},
		{"a server's Raft", raft, server, "", c.node(trust.Server, "s9", 0), nil, "", ""},
		{"a server's Raft to a known id", raft, newLog, "s5.new@", c.node(trust.Server, "s9", 0), nil, "", ""},
		{"a server's Raft to an old id", raft, newLog, "s5@", c.node(trust.Server, "s9", 0), ErrRefused, model.CodeConflict, "is for s5, but this is s5.new"},
		{"a worker's Raft", raft, server, "", c.node(trust.Worker, "w2", 0), ErrRefused, model.CodeDenied, "only servers are allowed"},
		{"a server that was off, Raft", raft, server, "", c.node(trust.Server, "s9", 25*time.Hour), ErrRefused, model.CodeUnauthorized, "certificate expired"},
		{"another server than expected", session, server, "s2", c.node(trust.Worker, "w2", 0), ErrWrongNode, "", "(server s1)"},
		{"a worker that says it is a server", session, worker, "", c.node(trust.Worker, "w2", 0), ErrWrongNode, "", "(worker w1)"},
		{"a removed node", session, strict, "", knowsAll(c.node(trust.Worker, "gone", 0)), ErrRefused, model.CodeDenied, "it was removed"},
		{"a removed server's Raft", raft, strict, "", knowsAll(c.node(trust.Server, "gone", 0)), ErrRefused, model.CodeDenied, "it was removed"},
		{"to a removed server", session, gone, "", c.node(trust.Server, "s9", 0), ErrNotInCluster, "", "server gone: it was removed"},
		{"to a server whose certificate is over", session, over, "", c.node(trust.Worker, "w2", 0), trust.ErrExpired, "", "server s3"},
		{"to a server whose clock is ahead", session, early, "", c.node(trust.Worker, "w2", 0), trust.ErrNotYetValid, "", "Check the clocks"},
		{"a server whose clock is ahead, Raft", raft, server, "", c.node(trust.Server, "s9", -3*time.Hour), ErrRefused, model.CodeUnauthorized, "Check the clocks"},
		{"to another cluster", session, other, "", c.node(trust.Worker, "w2", 0), trust.ErrUnknownAuthority, "", ""},
	}
	for _, test := range cases {
		t.Run(test.name, func(t *testing.T) {
			err := test.dial(test.to, test.node, test.from)
			if !errors.Is(err, test.want) {
				t.Fatalf("the error is %v, want %v", err, test.want)
			}
			var refusal *model.Error
			if errors.As(err, &refusal); test.code != "" && (refusal == nil || refusal.Code != test.code) {
				t.Errorf("the error is %v, want the code %s", err, test.code)
			}
			if err != nil && !strings.Contains(err.Error(), test.text) {
				t.Errorf("the error is %q, want %q in it", err, test.text)
			}
		})
	}
}

// The port refuses clients that break the rules of its protocols.
func TestInvalidClientsAreRefused(t *testing.T) {
	c, foreign := newCluster(t), newCluster(t)
	p, _ := c.listen(c.node(trust.Server, "s1", 0), nil, nil)
	open := c.node(trust.Server, "s2", 0)
	open.WebCertificate = func(*tls.ClientHelloInfo) (*tls.Certificate, error) { return nil, nil }
	web, _ := c.listen(open, nil, nil)
	forged, peer := foreign.node(trust.Server, "s1", 0).Identity(), c.node(trust.Server, "s3", 0).Identity()
	for name, test := range map[string]struct {
		protocols []string
		config    *tls.Config
		want      string
	}{
		"a forged certificate": {[]string{protocolNode}, &tls.Config{Certificates: []tls.Certificate{certificateOf(forged)}},
			"isn't signed by this cluster's CA"},
		"a forged certificate to Raft": {[]string{protocolRaft}, &tls.Config{Certificates: []tls.Certificate{certificateOf(forged)}},
			"isn't signed by this cluster's CA"},
		"no certificate":               {[]string{protocolNode}, &tls.Config{}, "certificate required"},
		"a join without a certificate": {[]string{protocolJoin}, &tls.Config{}, "certificate required"},
		"a join with the certificate of another node": {[]string{protocolJoin}, &tls.Config{Certificates: []tls.Certificate{
			{Certificate: certificateOf(peer).Certificate, PrivateKey: forged.Key()}}}, "error decrypting message"},
		"no protocol":   {nil, &tls.Config{}, "internal error"},
		"two protocols": {[]string{protocolJoin, protocolRaft}, &tls.Config{}, "internal error"},
		"HTTP/2":        {[]string{"h2"}, &tls.Config{}, "internal error"},
		"old TLS":       {[]string{protocolJoin}, &tls.Config{MaxVersion: tls.VersionTLS12}, "protocol version"},
	} {
		test.config.InsecureSkipVerify, test.config.NextProtos = true, test.protocols
		conn, err := tls.Dial("tcp", p.Addr().String(), test.config)
		if err == nil {
			err = readGreeting(conn)
			conn.Close()
		}
		if err == nil || !strings.Contains(err.Error(), test.want) {
			t.Errorf("%s: %v, want %q", name, err, test.want)
		}
	}
	// A client can't offer the protocols of programs and of nodes together.
	if conn, err := tls.Dial("tcp", web.Addr().String(), &tls.Config{InsecureSkipVerify: true, NextProtos: []string{"h2", protocolNode}}); err == nil {
		conn.Close()
		t.Error("a node that speaks HTTP/2 too was let in")
	}
}

func TestExpiredCertificateOpensASession(t *testing.T) {
	c := newCluster(t)
	p, sessions := c.listen(c.node(trust.Server, "s1", 0), nil, echoFrom("s1"))
	for _, age := range []time.Duration{30 * 24 * time.Hour, -30 * 24 * time.Hour} { // the issuer's clock may have been ahead
		ours := c.dial(p.Addr(), "", c.node(trust.Worker, "w1", age))
		if theirs := <-sessions; !theirs.Expired() || theirs.Peer().Node != "w1" {
			t.Errorf("the session with %s doesn't say that its certificate is over", theirs.Peer())
		}
		if err := Call(t.Context(), ours.Client(), "/", echo{"hello"}, nil); err != nil {
			t.Error(err)
		}
	}
}

func TestRaftConnections(t *testing.T) {
	c := newCluster(t)
	p, _ := c.listen(c.node(trust.Server, "s1", 0), nil, nil)
	from := c.node(trust.Server, "s2", 0)
	accepted := make(chan net.Conn)
	go func() {
		conn, err := p.config.Raft.Accept()
		if err != nil {
			t.Error(err)
		}
		accepted <- conn
	}()
	ours, err := DialRaft(t.Context(), "s1@"+p.Addr().String(), from)
	if err != nil {
		t.Fatal(err)
	}
	defer ours.Close()
	theirs := <-accepted
	for _, way := range [][2]net.Conn{{ours, theirs}, {theirs, ours}} {
		if _, err := way[0].Write([]byte("hello")); err != nil {
			t.Fatal(err)
		}
		got := make([]byte, 5)
		if _, err := io.ReadFull(way[1], got); err != nil || string(got) != "hello" {
			t.Fatalf("%q, %v", got, err)
		}
	}
	p.DisconnectRemoved()
	if _, err := theirs.Write([]byte("x")); err != nil {
		t.Errorf("a member was cut off: %v", err)
	}
	c.remove("s2")
	p.DisconnectRemoved()
	if _, err := io.Copy(io.Discard, ours); err != nil {
		t.Errorf("a removed server's connection ended with %v", err)
	}
}

func TestRemovedNodeLosesItsSession(t *testing.T) {
	c := newCluster(t)
	p, sessions := c.listen(c.node(trust.Server, "s1", 0), nil, nil)
	stays, goes := c.dial(p.Addr(), "", c.node(trust.Worker, "w1", 0)), c.dial(p.Addr(), "", c.node(trust.Worker, "w2", 0))
	<-sessions
	<-sessions
	c.remove("w2")
	p.DisconnectRemoved()
	<-goes.Done()
	select {
	case <-stays.Done():
		t.Error("a member lost its session, too")
	default:
	}
}

// Connections that send nothing don't keep nodes out.
func TestSilentConnections(t *testing.T) {
	c := newCluster(t)
	p, _ := c.listen(c.node(trust.Server, "s1", 0), nil, nil)
	var silent []net.Conn
	for range connlimit.MaxPerAddress + 1 {
		conn, err := net.Dial("tcp", p.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		silent = append(silent, conn)
	}
	c.dial(p.Addr(), "", c.node(trust.Worker, "w1", 0))
	if n, err := silent[0].Read(make([]byte, 1)); n > 0 || err == nil {
		t.Error("the oldest of too many is still there")
	}
}

func TestJoin(t *testing.T) {
	c, foreign := newCluster(t), newCluster(t)
	joining := foreign.node(trust.Server, "s9", 0).Identity()
	join := Handle(func(ctx context.Context, in echo) (echo, error) {
		if certificate, from := JoiningMachine(ctx); !joining.Key().PublicKey.Equal(certificate.PublicKey) || from != "127.0.0.1" {
			t.Errorf("the handler gets another key than that of the host, or the address %q", from)
		}
		if in.Text != "secret" {
			return echo{}, model.Errorf(model.CodeDenied, "the token isn't known")
		}
		return echo{"welcome"}, nil
	})
	never := http.HandlerFunc(func(http.ResponseWriter, *http.Request) { t.Error("the secret was sent to another cluster") })
	p, _ := c.listen(c.node(trust.Server, "s1", 0), join, nil)
	other, _ := foreign.listen(foreign.node(trust.Server, "s1", 0), never, nil)
	pretender, _ := c.listen(c.node(trust.Worker, "w1", 0), never, nil)
	over, _ := c.listen(c.node(trust.Server, "s2", 25*time.Hour), never, nil)
	ask := func(p *Port, hash, text string) (string, error) {
		var out echo
		err := Call(t.Context(), JoinClient(p.Addr().String(), hash, joining), "/join", echo{text}, &out)
		return out.Text, err
	}

	if text, err := ask(p, c.authority.Hash(), "secret"); err != nil || text != "welcome" {
		t.Errorf("joining gives %q, %v", text, err)
	}
	if _, err := ask(p, c.authority.Hash(), "guess"); model.CodeOf(err) != model.CodeDenied {
		t.Errorf("a wrong token gives %v", err)
	}
	if _, err := ask(p, c.authority.Hash(), strings.Repeat("x", maxJoinBytes)); model.CodeOf(err) != model.CodeMalformed {
		t.Errorf("a request that is too large gives %v", err)
	}
	leaf := trust.AuthorityHash(c.node(trust.Server, "s1", 0).Identity().Certificate())
	for name, test := range map[string]struct {
		to   *Port
		hash string
		want error
	}{
		"another cluster":            {other, c.authority.Hash(), trust.ErrUnknownAuthority},
		"no hash":                    {p, "", trust.ErrUnknownAuthority},
		"a node's hash":              {p, leaf, trust.ErrUnknownAuthority},
		"a worker":                   {pretender, c.authority.Hash(), ErrWrongNode},
		"a certificate that is over": {over, c.authority.Hash(), trust.ErrExpired},
	} {
		if _, err := ask(test.to, test.hash, "secret"); !errors.Is(err, test.want) || !errors.Is(err, ErrNotSent) {
			t.Errorf("%s: %v, want %v and that nothing was sent", name, err, test.want)
		}
	}
}
