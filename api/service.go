package api

import (
	"cmp"
	"context"
	"errors"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"berth/api/access"
	"berth/cluster/gpuhistory"
	"berth/cluster/notify/send"
	"berth/model"
	"berth/state"
)

// Service is shared by the handlers of all resources and dialects. It reads the state as a
// caller may see it, and proposes changes in the caller's name.
type Service struct {
	Config
	Gate *access.Gate
	// Shutdown ends when a server shuts down, and with it all long polls and streams.
	Shutdown      context.Context
	StartShutdown context.CancelFunc
	Streams       sync.WaitGroup // websockets, for which http.Server.Shutdown doesn't wait

	pageCache      pageCache
	latestForecast atomic.Pointer[forecastInput]
	slots          sync.Map        // name → chan struct{}; see Acquire
	streamedBodies map[string]bool // patterns of routes whose handlers read the body themselves
	// streamedResponses has the patterns of routes whose handlers write the response themselves.
	streamedResponses map[string]bool
}

// NewService returns a service without a Gate, which the caller adds.
func NewService(c Config) (*Service, error) {
	if c.Cluster == nil && (c.WorkerStatus == nil || c.ServerTransport == nil) ||
		c.Log == nil || c.Explain == nil || c.DryRun == nil || c.NodeID == "" || c.Version == "" {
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

func (s *Service) view(ctx context.Context, options ReadOptions) (*View, error) {
	caller, err := access.PrincipalOf(ctx)
	if err != nil {
		return nil, err
	}
	v := &View{Service: s, Caller: caller, responseHeader: RequestOf(ctx).ResponseHeader}
	switch options.Consistency {
	case "consistent":
		if v.View, err = s.Cluster.Consistent(ctx); err != nil {
			return nil, err
		}
	case "stale":
		v.View = s.Cluster.View()
		v.age = strconv.FormatInt(s.Cluster.Status().Age.Milliseconds(), 10)
	default:
		v.View = s.Cluster.Current(ctx)
		if !RequestOf(ctx).isReading() {
			v.verify = func() (state.View, error) { return s.Cluster.Consistent(ctx) }
		}
	}
	if v.Cluster() == nil {
		problem := cmp.Or(s.Cluster.Status().LeaderProblem, "the cluster is being created: try again")
		return nil, model.Errorf(model.CodeUnavailable, "%s", problem)
	}
	return v, v.chooseWorkspace(ctx)
}

// NewRequestCaller returns the caller for a command of the state, with a new request id.
func (v *View) NewRequestCaller() state.Caller {
	by := v.Caller.StateCaller()
	by.RequestID = NewID()
	return by
}

// Propose applies a command through Raft in the caller's name, and then refreshes the view, so that the view contains
// the change. If the state refuses the command, the error is a *model.Error.
func (v *View) Propose(ctx context.Context, cmd state.Command) (state.Result, error) {
	return v.propose(ctx, cmd, RequestOf(ctx).IdempotencyKey)
}

func (v *View) propose(ctx context.Context, cmd state.Command, key *state.IdempotencyKey) (state.Result, error) {
	by := v.NewRequestCaller()
	by.IdempotencyKey, by.Precondition = key, RequestOf(ctx).precondition
	res, err := v.Service.Cluster.Propose(ctx, cmd, by)
	v.Refresh()
	if header := RequestOf(ctx).ResponseHeader; res.Notice != "" && header != nil {
		header.Set(model.NoticeHeader, res.Notice)
	}
	return res, err
}

// Refresh replaces the view by the present state of this server.
func (v *View) Refresh() { v.View, v.verify = v.Service.Cluster.View(), nil }

// WithShutdown returns a context that also ends when the server shuts down, and when the caller's credential ends.
// Gate.WithRights watches for both; the request needs no further right.
func (s *Service) WithShutdown(ctx context.Context) (context.Context, context.CancelFunc) {
	return s.Gate.WithRights(ctx, func(state.View, access.Principal) bool { return true })
}

// Enter is WithShutdown for a request that reaches into the instance or volume with the id objectID; empty: into none.
// Enter writes the audit record if the object belongs to another user. The context also ends with the caller's right to
// read the object.
func (v *View) Enter(ctx context.Context, objectID string, entrance state.Entrance) (context.Context, context.CancelFunc, error) {
	if objectID != "" {
		if err := v.Gate.RecordEntering(ctx, v.Caller, objectID, entrance); err != nil {
			return nil, nil, err
		}
	}
	ctx, cancel := v.Gate.WithRights(ctx, func(now state.View, caller access.Principal) bool { return mayRead(now, caller, objectID) })
	return ctx, cancel, nil
}

// ShutdownError replaces an error during shutdown, when the error is only a consequence of the
// shutdown.
func (s *Service) ShutdownError(err error) error {
	if err != nil && s.Shutdown.Err() != nil {
		return access.ErrShutdown
	}
	return err
}

// mayRead reports whether the caller may read the instance or volume with an id. The result is true
// if no such object exists.
func mayRead(v state.View, caller access.Principal, objectID string) bool {
	if inst := v.Instance(objectID); inst != nil {
		return v.CheckOwner(caller.StateCaller(), inst) == nil
	}
	volume := v.Volume(objectID) // a volume can outlive its instance
	return volume == nil || v.CheckOwner(caller.StateCaller(), volume) == nil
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
