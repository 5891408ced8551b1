package runio

import (
	"net"
	"sync/atomic"

	"berth/internal/polling"
	"berth/model"
)

// countedStream is a connection to a container's port that records user activity, which keeps the run from being
// stopped as idle. Automatic polling, such as by a forgotten browser tab, doesn't count as activity.
type countedStream struct {
	net.Conn
	use     model.PortUse // what the connection is for, which determines what counts as activity
	traffic *traffic      // where activity is recorded
	end     func()        // called on Close, to stop counting the connection toward the run's limits
	inPoll  atomic.Bool   // the last write was a polling request, so its response doesn't count either
}

func (s *countedStream) Read(p []byte) (int, error) {
	n, err := s.Conn.Read(p)
	switch {
	case s.use == model.PortEvents && polling.HasEvent(p[:n]): // any event counts, however small
		s.traffic.noteUse()
	case s.countsBytes():
		s.traffic.add(0, n)
	}
	return n, err
}

func (s *countedStream) Write(p []byte) (int, error) {
	s.inPoll.Store(s.use == model.PortStream && polling.IsRawPoll(p))
	switch {
	case s.use == model.PortWebSocket && polling.IsWebSocketMessage(p): // any message counts, however small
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
