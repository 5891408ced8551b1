// Package disktransfer lets servers read and write this node's volumes for moves, backups and restores. A call is only
// allowed if the cluster has scheduled the transfer with an order, and is canceled if that order is withdrawn.
package disktransfer

import (
	"context"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"berth/agent/locks"
	"berth/internal/retry"
	"berth/model"
	"berth/runtime"
)

// Points at which tests crash the agent.
const (
	CrashBeforeSend    = "before-send"
	CrashInPause       = "in-pause"
	CrashAfterSend     = "after-send"
	CrashBeforeReceive = "before-receive" // after the volume's label is saved
	CrashAfterReceive  = "after-receive"  // after the volume is complete, but before a server knows
)

// cleanUpInterval is how often Run looks for incomplete volumes to delete.
const cleanUpInterval = 5 * time.Minute

// Config configures a Service. All fields are required.
type Config struct {
	Node    string // name of this node, for messages
	Volumes runtime.Volumes
	Locks   *locks.Table
	Log     *slog.Logger
	Crash   func(point string)
	// WaitUntilSynced waits until the orders are known and all containers hold their locks.
	WaitUntilSynced func(context.Context) error
	// PauseFor returns a function that pauses the container using a volume, or nil if none can be paused right now.
	PauseFor func(volume string) runtime.Pause
	// SaveLabel records who owns an incoming volume.
	SaveLabel func(model.ReceiveInstruction) error
}

// Service implements model.DiskService. All methods are safe for concurrent use.
type Service struct {
	cfg    Config
	wake   chan struct{}
	pauses sync.WaitGroup

	mu      sync.Mutex
	orders  map[orderKey]*order // nil until the first call to SetInstructions
	stopped bool
}

// orderKey identifies an order. id is SendInstruction.ID for a send, and ReceiveInstruction.File for a receive.
type orderKey struct {
	id     string
	isSend bool
}

// order holds either a SendInstruction or a ReceiveInstruction, and the state of its calls.
type order struct {
	send    model.SendInstruction
	receive model.ReceiveInstruction
	// cancelCall cancels the latest call for this order. It's guarded by Service.mu.
	cancelCall context.CancelCauseFunc

	receivedMiB atomic.Int64
	receivers   atomic.Int32 // number of ReceiveDisk calls in progress
}

// New returns a Service without orders.
func New(cfg Config) *Service { return &Service{cfg: cfg, wake: make(chan struct{}, 1)} }

// SetInstructions replaces all orders, and cancels the calls for those that have changed or are gone.
func (s *Service) SetInstructions(sends []model.SendInstruction, receives []model.ReceiveInstruction) {
	next := map[orderKey]*order{}
	for _, o := range sends {
		next[orderKey{id: o.ID, isSend: true}] = &order{send: o, cancelCall: func(error) {}}
	}
	for _, o := range receives {
		next[orderKey{id: o.File}] = &order{receive: o, cancelCall: func(error) {}}
	}

	s.mu.Lock()
	defer s.mu.Unlock()

	// The first orders show which incomplete volumes are no longer needed.
	if s.orders == nil {
		retry.Notify(s.wake)
	}

	for key, old := range s.orders {
		o := next[key]
		unchanged := o != nil && o.send == old.send && o.receive == old.receive
		if unchanged {
			next[key] = old
			continue
		}

		old.cancelCall(s.unavailable("transfer is no longer scheduled"))
		if !key.isSend { // a canceled receive may leave an incomplete volume to delete
			retry.Notify(s.wake)
		}
	}
	s.orders = next
}

// Run deletes incomplete volumes that no longer have an order, until ctx is done. They're only partial copies, which
// nothing will resume. Before it returns, Run cancels all calls and waits for paused containers to resume.
func (s *Service) Run(ctx context.Context) {
	s.setStopped(false)
	for retry.Sleep(ctx, cleanUpInterval, s.wake) {
		if err := s.cfg.Volumes.RemoveIncomplete(ctx, s.mayHaveOrder); err != nil {
			retry.Warn(s.cfg.Log, "failed to delete incomplete volume; will retry", err)
		}
	}
	s.setStopped(true)
	s.pauses.Wait()
}

func (s *Service) setStopped(stopped bool) {
	s.mu.Lock()
	defer s.mu.Unlock()

	s.stopped = stopped
	if stopped {
		for _, o := range s.orders {
			o.cancelCall(s.unavailable("berthd is shutting down"))
		}
	}
}

// mayHaveOrder reports whether an incomplete volume may still have an order, and so must be kept for its transfer to
// resume. Until the orders are known, that's true of all of them.
func (s *Service) mayHaveOrder(file string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.orders == nil || s.orders[orderKey{id: file}] != nil
}

// findOrder returns an order, or an API error if there is none or the service has stopped. The caller must hold s.mu.
func (s *Service) findOrder(key orderKey) (*order, error) {
	if o := s.orders[key]; o != nil && !s.stopped {
		return o, nil
	}
	return nil, s.unavailable("transfer isn't scheduled")
}

// call runs work for an order, after canceling any earlier call for the same one. It returns an API error.
func (s *Service) call(ctx context.Context, key orderKey, work func(context.Context, *order) error) error {
	if err := s.cfg.WaitUntilSynced(ctx); err != nil {
		return s.toAPIError(ctx, err)
	}

	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)

	s.mu.Lock()
	o, err := s.findOrder(key)
	if err != nil {
		s.mu.Unlock()
		return err
	}
	o.cancelCall(s.unavailable("superseded by a newer request"))
	o.cancelCall = cancel
	s.mu.Unlock()

	err = work(ctx, o)
	return s.toAPIError(ctx, err)
}
