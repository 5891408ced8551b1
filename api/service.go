package api

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"berth/api/access"
	"berth/api/inflight"
	"berth/cluster/gpuhistory"
	"berth/cluster/notify/send"
	"berth/model"
	"berth/state"
)

// Service is shared by the handlers of berth's native API and of each Dialect. It gives each request a View of the
// cluster's state, and proposes changes on the caller's behalf.
type Service struct {
	Config
	Gate *access.Gate // authenticates callers and limits their requests
	// Shutdown is canceled when the server shuts down, which ends all long polls and streams.
	Shutdown      context.Context
	StartShutdown context.CancelFunc // cancels Shutdown
	Streams       sync.WaitGroup     // tracks WebSockets, which http.Server.Shutdown doesn't wait for
	Responses     inflight.Responses // responses from services, which get time to finish before Shutdown is canceled
	Tags          TagCache           // the last known digest of each image tag

	pageCache         pageCache
	latestForecast    atomic.Pointer[forecastInput]
	slots             sync.Map // Acquire's semaphores (chan struct{}), keyed by name
	readerStreams     readerStreams
	streamedBodies    map[string]bool   // route patterns whose handlers read the body themselves
	streamedResponses map[string]bool   // route patterns whose handlers write the response themselves
	auditActions      map[string]string // the result of auditActionOf for each route pattern
}

// NewService returns a new Service. The caller must set its Gate.
func NewService(c Config) (*Service, error) {
	// A worker node has no Cluster. It forwards requests to a server instead.
	worker := c.WorkerStatus != nil && c.ServerTransport != nil
	missingCluster := c.Cluster == nil && !worker
	if missingCluster || c.Log == nil || c.Explain == nil || c.DryRun == nil || c.NodeID == "" || c.Version == "" {
		return nil, errors.New("api: Config needs Cluster, Version, NodeID, Log, Explain and DryRun")
	}

	s := &Service{
		Config:            c,
		streamedBodies:    map[string]bool{},
		streamedResponses: map[string]bool{},
		auditActions:      map[string]string{},
	}
	if s.CanMove == nil {
		s.CanMove = func(state.View, *model.Run) bool { return true }
	}
	if s.GPUHistory == nil {
		s.GPUHistory = gpuhistory.New()
	}
	if s.Sender == nil {
		s.Sender = func() *send.Sender { return &send.Sender{} }
	}
	if s.Now == nil {
		s.Now = time.Now
	}
	if s.Observe == nil {
		s.Observe = func(string, string, bool) func(int) { return func(int) {} }
	}

	s.Shutdown, s.StartShutdown = context.WithCancel(context.Background())
	return s, nil
}

// IsStreamed reports whether the handler for an http.ServeMux pattern reads the request body itself.
func (s *Service) IsStreamed(pattern string) bool { return s.streamedBodies[pattern] }

// HasStreamedResponse reports whether the handler for an http.ServeMux pattern writes the response itself.
func (s *Service) HasStreamedResponse(pattern string) bool { return s.streamedResponses[pattern] }

// Acquire takes a slot in the named semaphore, waiting if all limit slots are in use. The caller must call release when
// it's done.
func (s *Service) Acquire(ctx context.Context, name string, limit int) (release func(), err error) {
	stored, _ := s.slots.LoadOrStore(name, make(chan struct{}, limit))
	slots := stored.(chan struct{})
	select {
	case slots <- struct{}{}:
		return func() { <-slots }, nil
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}
