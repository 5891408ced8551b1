// Package runio gives users access to their runs: exec, file copy, port forwarding and logs.
package runio

import (
	"context"
	"errors"
	"sync"
	"time"

	"berth/internal/keylock"
	"berth/model"
	"berth/runtime"
)

// Runs has the state of the runs of this host. Errors are API errors.
type Runs interface {
	// WaitUntilSynced waits until an agent that has just started knows its runs.
	WaitUntilSynced(ctx context.Context) error
	// CheckRunning returns an error unless the container of the run is running.
	CheckRunning(ctx context.Context, run string) error
	// AdmitRequest is called for each request to a service, once OpenRequests counts it. It fails if the run is stopping.
	AdmitRequest(run string) error
	// HasEnded reports whether the run's process has exited, or will never start.
	HasEnded(run string) bool
	// HasLogWriter reports whether the run's log may still get more output.
	HasLogWriter(run string) bool
	// IsManaged reports whether a run or a container has this id.
	IsManaged(id string) bool
	// Redact removes the secrets of the run from an error.
	Redact(run string, err error) error
}

// Config configures a Server. All fields are required.
type Config struct {
	Node     string // name of this node, for messages
	Runs     Runs
	Runtime  runtime.Runtime
	Networks runtime.Networks
	LogPath  func(run string) string
	// Unavailable returns the API error for a runtime that didn't answer.
	Unavailable func(err error) error
}

// Server serves the requests of users for the runs of one host. All methods return
// API errors and are safe for concurrent use.
type Server struct {
	cfg    Config
	limits limiter

	connecting keylock.Locks // by run
}

// New returns a Server.
func New(cfg Config) *Server { return &Server{cfg: cfg} }

// Dial connects to a port on the loopback address of a run's container.
func (s *Server) Dial(ctx context.Context, run string, port int, use model.PortUse) (model.Stream, error) {
	if err := s.cfg.Runs.CheckRunning(ctx, run); err != nil {
		return nil, err
	}

	end, err := s.openConnection(run, use)
	if err != nil {
		return nil, err
	}

	conn, err := s.connect(ctx, run, port, use)
	if err != nil {
		end()
		if errors.Is(err, errBacklogFull) {
			return nil, err
		}
		return nil, model.Errorf(model.CodeUnavailable, "can't connect to port %d in the container: %v", port, s.cfg.Runs.Redact(run, err)).
			Advise("Check that your app is listening on that port")
	}
	return &countedStream{Conn: conn, use: use, traffic: s.limits.trafficOf(run), end: end}, nil
}

func (s *Server) openConnection(run string, use model.PortUse) (end func(), err error) {
	if use == model.PortRequest {
		return s.openRequest(run)
	}

	endStream, err := s.limits.open(run, dialRequests)
	if err != nil || use != model.PortEvents {
		return endStream, err
	}

	endRequest, err := s.openRequest(run)
	if err != nil {
		endStream()
		return nil, err
	}

	timer := time.AfterFunc(time.Minute, endRequest)
	return func() { timer.Stop(); endRequest(); endStream() }, nil
}

func (s *Server) openRequest(run string) (end func(), err error) {
	uncount, err := s.limits.open(run, serviceRequests)
	if err != nil {
		return nil, err
	}
	if err := s.cfg.Runs.AdmitRequest(run); err != nil {
		uncount()
		return nil, err
	}
	traffic := s.limits.trafficOf(run)
	return sync.OnceFunc(func() { traffic.noteUse(); uncount() }), nil
}

// OpenRequests returns the number of requests that a service is working on.
func (s *Server) OpenRequests(run string) int { return s.limits.count(run, serviceRequests) }

// LastUse returns the time of the latest activity that HasTraffic reports. It may be zero if HasTraffic is false.
func (s *Server) LastUse(run string) time.Time { return s.limits.trafficOf(run).lastUse() }

// HasTraffic reports whether a user has started a command in the container of a run within the last minute, has typed in
// a terminal, or has sent or fetched data.
func (s *Server) HasTraffic(run string) bool { return s.limits.hasTraffic(run) }
