package access

import (
	"bufio"
	"net"
	"net/http"
	"strings"
	"sync"

	"berth/internal/polling"
	"berth/model"
)

// serviceResponse wraps the writer for a service's response, so that the right requests wake the service after it goes
// to sleep. It keeps browsers from caching pages, because reloading a page should wake the service. It also notices
// when the service closes a stream, because the client's reconnects shouldn't (see servicereconnect.go).
type serviceResponse struct {
	http.ResponseWriter
	request *http.Request
	// closedByService is called if the response is a stream, and it's the service that ends it.
	closedByService func()

	isStream bool
}

// newServiceResponse returns the writer for a service's response to r. The caller must call its finish method.
func (g *Gate) newServiceResponse(w http.ResponseWriter, r *http.Request, inst *model.Instance) *serviceResponse {
	return &serviceResponse{
		ResponseWriter:  w,
		request:         r,
		closedByService: func() { g.noteClosedStream(r, inst.ID) },
	}
}

func (s *serviceResponse) WriteHeader(status int) {
	header := s.Header()
	s.isStream = s.request.Method == http.MethodGet && polling.IsStream(header)

	// A page that came from the browser's cache wouldn't wake the service, and all of its own requests would fail.
	if wantsPage(s.request) && strings.HasPrefix(header.Get("Content-Type"), "text/html") {
		header.Set("Cache-Control", "no-store")
	}
	s.ResponseWriter.WriteHeader(status)
}

// finish must be called before the handler returns, which is when the client sees the response end.
func (s *serviceResponse) finish() {
	clientLeft := s.request.Context().Err() != nil
	if s.isStream && !clientLeft {
		s.closedByService()
	}
}

// Unwrap lets an http.ResponseController reach the methods of the original writer.
func (s *serviceResponse) Unwrap() http.ResponseWriter { return s.ResponseWriter }

// Hijack is called when the service has accepted a WebSocket.
func (s *serviceResponse) Hijack() (net.Conn, *bufio.ReadWriter, error) {
	conn, buffered, err := http.NewResponseController(s.ResponseWriter).Hijack()
	if err != nil || !isWebSocket(s.request) {
		return conn, buffered, err
	}
	return &clientSocket{Conn: conn, closedByService: s.closedByService}, buffered, nil
}

// clientSocket is the connection to a WebSocket's client. It finds out which side closes the WebSocket.
type clientSocket struct {
	net.Conn
	closedByService func()
	firstToClose    sync.Once // used up by whichever side closes first
}

func (c *clientSocket) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	if err != nil || polling.IsWebSocketClose(p[:n]) {
		c.firstToClose.Do(func() {}) // the client is done, so its next WebSocket isn't a reconnect
	}
	return n, err
}

func (c *clientSocket) Write(p []byte) (int, error) {
	if polling.IsWebSocketClose(p) {
		c.firstToClose.Do(c.closedByService)
	}
	return c.Conn.Write(p)
}

func (c *clientSocket) Close() error {
	c.firstToClose.Do(c.closedByService)
	return c.Conn.Close()
}
