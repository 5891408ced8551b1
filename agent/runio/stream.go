package runio

import (
	"net"
	"sync/atomic"

	"berth/internal/polling"
	"berth/model"
)

// countedStream is a connection to a container's port that records its activity in traffic. What counts as activity
// depends on use. Closing it calls end.
type countedStream struct {
	net.Conn
	use     model.PortUse
	traffic *traffic
	end     func()
	inPoll  atomic.Bool // the last write was a poll, so its response doesn't count either
}

func (s *countedStream) Read(p []byte) (int, error) {
	n, err := s.Conn.Read(p)
	switch {
	case s.use == model.PortEvents && polling.HasEvent(p[:n]):
		s.traffic.noteUse()
	case s.countsBytes():
		s.traffic.add(0, n)
	}
	return n, err
}

func (s *countedStream) Write(p []byte) (int, error) {
	s.inPoll.Store(s.use == model.PortStream && polling.IsRawPoll(p))
	switch {
	case s.use == model.PortWebSocket && polling.IsWebSocketMessage(p):
		s.traffic.noteUse()
	case s.countsBytes():
		s.traffic.add(len(p), 0)
	}
	return s.Conn.Write(p)
}

// countsBytes reports whether the bytes being transferred count as traffic. Automatic polling doesn't.
func (s *countedStream) countsBytes() bool {
	return s.use != model.PortPoll && !s.inPoll.Load()
}

func (s *countedStream) Close() error {
	s.end()
	return s.Conn.Close()
}

// CloseWrite closes the sending side of the connection. If the connection doesn't support that, it does nothing,
// because a full Close would cut off the response.
func (s *countedStream) CloseWrite() error {
	if stream, ok := s.Conn.(model.Stream); ok {
		return stream.CloseWrite()
	}
	return nil
}
