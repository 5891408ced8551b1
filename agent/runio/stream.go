package runio

import (
	"bufio"
	"bytes"
	"io"
	"math"
	"net"
	"net/http"
	"sync/atomic"
	"time"

	"berth/internal/polling"
	"berth/model"
)

const (
	// greetingTime is how long a new stream's messages are ignored, since servers often send a greeting. Otherwise, a
	// forgotten tab that keeps reopening a stream would look busy.
	greetingTime = time.Second
	// maxResponseHeader limits how much of a response is read in search of the end of its headers.
	maxResponseHeader = 256 << 10
)

// countedStream is a connection to a container's port that records user activity, which keeps the run from being
// stopped as idle. Automatic polling, such as by a forgotten browser tab, doesn't count as activity.
//
// Some responses are streams that may never end, such as server-sent events. A request doesn't show whether its
// response will be one, or whether that stream will carry real messages or only heartbeats. So the response to each
// GET is copied to a goroutine that finds out (see watchResponse).
type countedStream struct {
	net.Conn
	use     model.PortUse // what the connection is for, which determines what counts as activity
	traffic *traffic      // where transferred bytes are counted
	work    *work         // whether the connection counts as an open request
	release func()        // called on Close, to stop counting the connection toward the run's limits

	hasWritten  atomic.Bool
	inPoll      atomic.Bool                   // the last write was a poll, so its response doesn't count either
	isWebSocket atomic.Bool                   // the connection has become a WebSocket to a service
	watcher     atomic.Pointer[io.PipeWriter] // leads to watchResponse; nil before the first GET
}

func (s *countedStream) Write(p []byte) (int, error) {
	// A PortRequest carries a single request, so whatever follows its first write belongs to that request.
	first := !s.hasWritten.Swap(true)
	canStartRequest := first || !s.use.IsRequest()
	if canStartRequest && bytes.HasPrefix(p, []byte("GET ")) {
		s.startWatching(requestPath(p))

		// Some servers hold back the headers until the first event, so there may never be a response to judge.
		if s.use.IsRequest() && bytes.Contains(p, []byte("\r\nAccept: text/event-stream\r\n")) {
			s.work.extend()
		}
	}

	if s.isWebSocket.Load() && polling.IsWebSocketMessage(p) { // any message counts, however small
		s.work.extend()
	}

	s.inPoll.Store(s.use == model.PortStream && polling.IsRawPoll(p))
	if s.countsBytes() {
		s.traffic.add(len(p), 0)
	}
	return s.Conn.Write(p)
}

func (s *countedStream) Read(p []byte) (int, error) {
	n, err := s.Conn.Read(p)
	if watcher := s.watcher.Load(); watcher != nil && n > 0 {
		_, _ = watcher.Write(p[:n]) // fails at once if watchResponse has seen enough
	}
	if s.countsBytes() {
		s.traffic.add(0, n)
	}

	if err != nil {
		s.replaceWatcher(nil)
	}
	return n, err
}

// countsBytes reports whether the bytes being transferred count as traffic. Automatic polling doesn't.
func (s *countedStream) countsBytes() bool {
	poll := s.use == model.PortPoll || s.inPoll.Load()
	return !poll || s.isWebSocket.Load()
}

// requestPath returns the path in the first line of a GET request.
func requestPath(request []byte) string {
	target := bytes.TrimPrefix(request, []byte("GET "))
	if end := bytes.IndexAny(target, "? "); end >= 0 {
		target = target[:end]
	}
	return string(target)
}

// startWatching sends whatever is read from now on to a new watchResponse.
func (s *countedStream) startWatching(path string) {
	response, watcher := io.Pipe()
	s.replaceWatcher(watcher)

	go func() {
		defer response.Close()
		s.watchResponse(path, response)
	}()
}

func (s *countedStream) replaceWatcher(next *io.PipeWriter) {
	if previous := s.watcher.Swap(next); previous != nil {
		_ = previous.Close() // closing a pipe never fails
	}
}

// watchResponse reads the response to a GET for path. If it's a stream or a WebSocket, the connection counts as an open
// request only while messages keep coming. For any other response, watchResponse returns after the headers.
func (s *countedStream) watchResponse(path string, response io.Reader) {
	limited := &io.LimitedReader{R: response, N: maxResponseHeader}
	buffered := bufio.NewReader(limited)
	res, err := http.ReadResponse(buffered, nil)
	if err != nil {
		return
	}
	limited.N = math.MaxInt64

	// A WebSocket on a PortStream belongs to a notebook or a forwarded port, where only the amount of traffic counts.
	upgraded := res.StatusCode == http.StatusSwitchingProtocols && s.use != model.PortStream
	if !upgraded && !polling.IsStream(res.Header) {
		return
	}
	s.isWebSocket.Store(upgraded)

	// A request normally counts as open until its connection closes, but a stream may never end. Calling extend puts a
	// time limit on it, which each message then renews.
	if s.use.IsRequest() {
		s.work.extend()
	}

	openedAt := time.Now()
	onMessage := func() {
		if time.Since(openedAt) >= greetingTime {
			s.work.extend()
		}
	}

	switch {
	case upgraded && s.use == model.PortPoll:
		// Many apps push their status to every open tab, so only what the browser sends counts.
	case upgraded:
		polling.WatchWebSocket(buffered, onMessage)
	case polling.IsCallResult(path):
		// The client is waiting for the result of a call, so any bytes count, even heartbeats.
		s.work.extend()
		polling.WatchBytes(res.Body, s.work.extend)
	default:
		polling.WatchStream(res, onMessage)
	}
}

func (s *countedStream) Close() error {
	s.replaceWatcher(nil)
	s.work.close()
	s.release()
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
