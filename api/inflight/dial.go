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

// Dial connects to a port through node. If the connection carries a request to a service (model.PortRequest), it
// counts as an open response until it's closed.
//
// Once Finish has been called, Dial refuses such requests with ErrRestarting, and the caller can wait and retry. Other
// kinds of connections still work, but Finish doesn't wait for them.
func (s *Responses) Dial(
	ctx context.Context, node Dialer, run string, port int, use model.PortUse,
) (model.Stream, error) {
	if !use.IsRequest() && use != model.PortPoll {
		return node.Dial(ctx, run, port, use)
	}

	response := &Response{set: s}
	if use.IsRequest() {
		if err := s.add(response); err != nil {
			return nil, err
		}
	}

	stream, err := node.Dial(ctx, run, port, use)
	if err != nil {
		response.End()
		return nil, err
	}
	return &watchedStream{Stream: stream, use: use, response: response}, nil
}

// watchedStream is a connection that carries HTTP. A node's agent has only the raw bytes and no parsed request, so
// watchedStream works out the kind of request from the first bytes in each direction.
type watchedStream struct {
	model.Stream
	use        model.PortUse
	response   *Response
	firstWrite sync.Once
	firstRead  sync.Once
}

func (s *watchedStream) Write(p []byte) (int, error) {
	s.firstWrite.Do(func() { s.noteRequest(p) })
	return s.Stream.Write(p)
}

// noteRequest looks at the start of the first request.
func (s *watchedStream) noteRequest(head []byte) {
	s.response.update(func() { s.response.isGet = bytes.HasPrefix(head, []byte("GET ")) })

	// A page's background request (model.PortPoll) can be worth waiting for too. For example, Gradio sends a call's
	// result in response to one. But only wait if the request has its own connection, as requests to a service do.
	// Requests to a notebook share connections, which never end.
	hasOwnConnection := bytes.Contains(head, []byte("\r\nConnection: close\r\n"))
	if s.use == model.PortPoll && hasOwnConnection {
		_ = s.response.set.add(s.response) // fails only if it's too late to be waited for
	}
}

func (s *watchedStream) Read(p []byte) (int, error) {
	n, err := s.response.read(s.Stream, p)
	s.firstRead.Do(func() {
		// A WebSocket has no end to wait for, however busy it is.
		isWebSocket := bytes.HasPrefix(p[:n], []byte("HTTP/1.1 101"))
		if isWebSocket {
			s.response.End()
		}
	})
	return n, err
}

func (s *watchedStream) Close() error {
	defer s.response.End()
	return s.Stream.Close()
}
