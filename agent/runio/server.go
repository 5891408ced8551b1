// Package runio gives users access to their runs: exec, file copy, port forwarding and logs. A run is one execution of
// a workload's container.
package runio

import (
	"context"
	"errors"
	"time"

	"berth/internal/keylock"
	"berth/model"
	"berth/runtime"
)

// Runs provides the state of this node's runs. Its methods return API errors.
type Runs interface {
	// WaitUntilSynced waits for a newly started agent to load its runs.
	WaitUntilSynced(ctx context.Context) error
	// CheckRunning returns an error unless the run's container is running.
	CheckRunning(ctx context.Context, run string) error
	// AdmitRequest is called for each request or stream after it's been counted in OpenRequests. It fails if the run is
	// stopping.
	AdmitRequest(run string) error
	// HasEnded reports whether the run's process has exited, or will never start.
	HasEnded(run string) bool
	// HasLogWriter reports whether more output may still be written to the run's log.
	HasLogWriter(run string) bool
	// IsManaged reports whether the agent knows of a run or container with this ID.
	IsManaged(id string) bool
	// Redact removes the run's secrets from an error message.
	Redact(run string, err error) error
}

// Config configures a Server. All fields are required.
type Config struct {
	Node     string // name of this node, for messages
	Runs     Runs
	Runtime  runtime.Runtime
	Networks runtime.Networks
	LogPath  func(run string) string
	// Unavailable converts an error from an unresponsive runtime to an API error.
	Unavailable func(err error) error
}

// Server handles users' requests for one node's runs. Its methods return API errors, and are safe for concurrent use.
type Server struct {
	cfg    Config
	limits limiter

	connecting keylock.Locks // serializes connection attempts to each run (see connect)
}

// New returns a Server.
func New(cfg Config) *Server { return &Server{cfg: cfg} }

// Dial connects to a port on the loopback address inside a run's container. use says what the connection is for, which
// determines its limit and whether it keeps the run from being considered idle.
func (s *Server) Dial(ctx context.Context, run string, port int, use model.PortUse) (model.Stream, error) {
	if err := s.cfg.Runs.CheckRunning(ctx, run); err != nil {
		return nil, err
	}

	kind := dialRequests
	if use.IsRequest() {
		kind = serviceRequests
	}
	release, err := s.limits.open(run, kind)
	if err != nil {
		return nil, err
	}

	// A request to a service counts in OpenRequests right away. Other connections count only while they carry
	// messages.
	work := &work{begin: func() (func(), error) { return s.beginWork(run) }}
	if use.IsRequest() {
		if err := work.start(); err != nil {
			release()
			return nil, err
		}
	}

	conn, err := s.connect(ctx, run, port, use)
	if err != nil {
		work.close()
		release()
		if errors.Is(err, errBacklogFull) {
			return nil, err
		}
		return nil, model.Errorf(model.CodeUnavailable,
			"can't connect to port %d in the container: %v", port, s.cfg.Runs.Redact(run, err)).
			Advise("Check that your app is listening on that port")
	}
	return &countedStream{Conn: conn, use: use, traffic: s.limits.trafficOf(run), work: work, release: release}, nil
}

// beginWork counts a connection in OpenRequests until end is called. It fails if the run is stopping.
func (s *Server) beginWork(run string) (end func(), err error) {
	release, err := s.limits.open(run, busyConnections)
	if err != nil {
		return nil, err
	}
	if err := s.cfg.Runs.AdmitRequest(run); err != nil {
		release()
		return nil, err
	}

	traffic := s.limits.trafficOf(run)
	traffic.noteUse()
	return func() {
		traffic.noteUse()
		release()
	}, nil
}

// OpenRequests returns the number of requests that a run is working on, including the streams that have recently
// carried a message.
func (s *Server) OpenRequests(run string) int { return s.limits.count(run, busyConnections) }

// LastUse returns when a user last used a run, in the sense of HasTraffic. It may be zero if HasTraffic is false.
func (s *Server) LastUse(run string) time.Time { return s.limits.trafficOf(run).lastUse() }

// HasTraffic reports whether a user has started a command, typed in a terminal, or transferred data to or from a run's
// container within the last minute.
func (s *Server) HasTraffic(run string) bool { return s.limits.hasTraffic(run) }
