package inflight

import (
	"bytes"
	"context"
	"sync"

	"berth/model"
)

// A Dialer connects to a port in a run's container. A node's agent is one.
type Dialer interface {
	Dial(ctx context.Context, run string, port int, use model.PortUse) (model.Stream, error)
}

// Dial connects through node. If the connection is for a request to a service, it counts as an open response until
// it's closed, and Dial returns ErrRestarting once Finish has been called. Other connections are left alone.
func (s *Responses) Dial(
	ctx context.Context, node Dialer, run string, port int, use model.PortUse,
) (model.Stream, error) {
	if !use.IsRequest() {
		return node.Dial(ctx, run, port, use)
	}

	// A subscription is known to be a stream, even if the service holds back its headers until the first event.
	isSubscription := use != model.PortRequest
	response, err := s.Add(isSubscription)
	if err != nil {
		return nil, err
	}
	response.update(func() { response.hasBegun = isSubscription })

	stream, err := node.Dial(ctx, run, port, use)
	if err != nil {
		response.End()
		return nil, err
	}
	return &watchedStream{Stream: stream, response: response}, nil
}

// watchedStream is a connection that carries one HTTP request and its response. A node's agent sees only these bytes,
// so the kind of request is taken from the first ones in each direction.
type watchedStream struct {
	model.Stream
	response   *Response
	firstWrite sync.Once
	firstRead  sync.Once
}

func (s *watchedStream) Write(p []byte) (int, error) {
	s.firstWrite.Do(func() {
		if bytes.HasPrefix(p, []byte("GET ")) {
			s.response.update(func() { s.response.isGet = true })
		}
	})
	return s.Stream.Write(p)
}

func (s *watchedStream) Read(p []byte) (int, error) {
	n, err := s.response.read(s.Stream, p)
	s.firstRead.Do(func() {
		// A WebSocket has no end to wait for, however busy it is.
		if bytes.HasPrefix(p[:n], []byte("HTTP/1.1 101")) {
			s.response.End()
		}
	})
	return n, err
}

func (s *watchedStream) Close() error {
	defer s.response.End()
	return s.Stream.Close()
}
