package link

import (
	"net"
	"sync/atomic"
	"testing"

	"berth/cluster/trust"
	"berth/test/support/tier"
)

func TestWorkerConnsLimit(t *testing.T) {
	tier.Invariant(t)
	var conns nodeConns
	add := func(role string) *nodeConn {
		ours, theirs := net.Pipe()
		t.Cleanup(func() { ours.Close(); theirs.Close() })
		return conns.add(ours, peerInfo{peer: trust.Peer{Node: "n1", Role: role}})
	}
	var last *nodeConn
	for range maxWorkerConns {
		if server := add(trust.Server); server.streamSlots != nil {
			t.Error("the streams of a server are limited")
		}
		previous := last
		if last = add(trust.Worker); last == nil {
			t.Fatal("a worker is refused too early")
		}
		if cap(last.streamSlots) != maxWorkerStreams || previous != nil && last.streamSlots != previous.streamSlots {
			t.Error("the connections of a worker don't share one limit for streams")
		}
	}
	if add(trust.Server) == nil || add(trust.Worker) != nil {
		t.Error("only the worker has too many connections")
	}
	if err := last.Close(); err != nil || add(trust.Worker) == nil {
		t.Errorf("a closed connection counts (%v)", err)
	}
}

// With too many open requests, a worker's next request is accepted when both sides have closed another.
func TestWorkerStreamsLimit(t *testing.T) {
	c := newCluster(t)
	p, sessions := c.listen(c.node(trust.Server, "s1", 0), nil, nil)
	ours := c.dial(p.Addr(), "", c.node(trust.Worker, "w1", 0))
	theirs := <-sessions
	var streams []net.Conn
	for range 2 {
		stream, err := theirs.open(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		defer stream.Close()
		streams = append(streams, stream)
	}
	l := &streamListener{s: ours, ctx: t.Context(), streamSlots: make(chan struct{}, 1)}
	first, err := l.Accept()
	if err != nil {
		t.Fatal(err)
	}
	var hasPlace atomic.Bool
	second := make(chan net.Conn)
	go func() {
		stream, err := l.Accept()
		if err != nil || !hasPlace.Load() {
			t.Errorf("a second request was accepted beside the first (%v)", err)
		}
		second <- stream
	}()
	if err := first.Close(); err != nil {
		t.Error(err)
	}
	hasPlace.Store(true)
	if err := streams[0].Close(); err != nil {
		t.Error(err)
	}
	(<-second).Close()
}
