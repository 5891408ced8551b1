package api

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"berth/api/access"
	"berth/cluster/gpuhistory"
	"berth/cluster/notify/send"
	"berth/model"
	"berth/state"
)

// Service is shared by the handlers of berth's own API and of the dialects, the APIs of other products that berth also
// serves. It reads the state as a caller may see it, and proposes changes in the caller's name.
type Service struct {
	Config
	Gate *access.Gate // authenticates callers and limits their requests
	// Shutdown ends when a server shuts down, and with it all long polls and streams.
	Shutdown      context.Context
	StartShutdown context.CancelFunc
	Streams       sync.WaitGroup // websockets, for which http.Server.Shutdown doesn't wait
	Tags          TagCache

	pageCache      pageCache
	latestForecast atomic.Pointer[forecastInput]
	slots          sync.Map // name → chan struct{}; see Acquire
	readerStreams  readerStreams
	streamedBodies map[string]bool // patterns of routes whose handlers read the body themselves
	// streamedResponses has the patterns of routes whose handlers write the response themselves.
	streamedResponses map[string]bool
}

// NewService returns a service without a Gate, which the caller adds.
func NewService(c Config) (*Service, error) {
	isWorker := c.WorkerStatus != nil && c.ServerTransport != nil
	if (c.Cluster == nil && !isWorker) || c.Log == nil || c.Explain == nil || c.DryRun == nil || c.NodeID == "" || c.Version == "" {
		return nil, errors.New("api: Config needs Cluster, Version, NodeID, Log, Explain and DryRun")
	}

	s := &Service{Config: c, streamedBodies: map[string]bool{}, streamedResponses: map[string]bool{}}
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

// IsStreamed reports whether the handler of a route reads the request's body itself. The pattern is that of http.ServeMux.
func (s *Service) IsStreamed(pattern string) bool { return s.streamedBodies[pattern] }

// HasStreamedResponse reports whether the handler of a route writes the response itself. The pattern is that of http.ServeMux.
func (s *Service) HasStreamedResponse(pattern string) bool { return s.streamedResponses[pattern] }

// Acquire waits until fewer than limit requests hold the semaphore with a name. release must be called at the end of the work.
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
