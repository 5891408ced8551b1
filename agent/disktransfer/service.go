// Package disktransfer lets servers read and write this node's volumes for moves, backups and restores. A call requires
// an order from the cluster, and is canceled when that order ends.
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
	CrashBeforeReceive = "before-receive" // the label is saved
	CrashAfterReceive  = "after-receive"  // the file is a volume, but no server knows yet
)

const cleanUpInterval = 5 * time.Minute

// Config configures a Service. All fields are required.
type Config struct {
	Node    string // name of this node, for messages
	Volumes runtime.Volumes
	Locks   *locks.Table
	Log     *slog.Logger
	Crash   func(point string)
	// WaitUntilSynced returns nil when the orders are known, and all containers have their locks.
	WaitUntilSynced func(context.Context) error
	// PauseFor returns nil if no container on the volume can be paused now.
	PauseFor  func(volume string) runtime.Pause
	SaveLabel func(model.ReceiveOrder) error
}

// Service implements model.DiskService. All methods are safe for concurrent use.
type Service struct {
	cfg    Config
	wake   chan struct{}
	pauses sync.WaitGroup

	mu      sync.Mutex
	orders  map[orderKey]*order // nil: not known yet
	stopped bool
}

type orderKey struct {
	id     string
	isSend bool
}

// order is a SendOrder or a ReceiveOrder.
type order struct {
	send    model.SendOrder
	receive model.ReceiveOrder
	endCall context.CancelCauseFunc // of the latest call; guarded by Service.mu

	receivedMiB atomic.Int64
	receivers   atomic.Int32 // calls of ReceiveDisk in progress
}

// New returns a Service without orders.
func New(cfg Config) *Service { return &Service{cfg: cfg, wake: make(chan struct{}, 1)} }

// SetOrders replaces all orders.
func (s *Service) SetOrders(sends []model.SendOrder, receives []model.ReceiveOrder) {
	next := map[orderKey]*order{}
	for _, o := range sends {
		next[orderKey{o.ID, true}] = &order{send: o, endCall: func(error) {}}
	}

	for _, o := range receives {
		next[orderKey{o.File, false}] = &order{receive: o, endCall: func(error) {}}
	}

	s.mu.Lock()
	defer s.mu.Unlock()

	if s.orders == nil {
		retry.Notify(s.wake)
	}

	for key, old := range s.orders {
		if o := next[key]; o != nil && o.send == old.send && o.receive == old.receive {
			next[key] = old
		} else {
			old.endCall(s.unavailable("transfer is no longer scheduled"))
			if !key.isSend { // a send leaves nothing to delete
				retry.Notify(s.wake)
			}
		}
	}
	s.orders = next
}

// Run deletes incomplete volumes without an order, until ctx ends. Then it ends all calls and pauses.
func (s *Service) Run(ctx context.Context) {
	s.setStopped(false)
	for retry.Sleep(ctx, cleanUpInterval, s.wake) {
		if err := s.cfg.Volumes.RemoveIncomplete(ctx, s.mayBeOrdered); err != nil {
			retry.Warn(s.cfg.Log, "failed to delete incomplete volume; will retry", err)
		}
	}
	s.setStopped(true)
	s.pauses.Wait()
}

func (s *Service) setStopped(stopped bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.stopped = stopped; stopped {
		for _, o := range s.orders {
			o.endCall(s.unavailable("berthd is shutting down"))
		}
	}
}

func (s *Service) mayBeOrdered(file string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.orders == nil || s.orders[orderKey{id: file}] != nil
}

// findOrder needs mu.
func (s *Service) findOrder(key orderKey) (*order, error) {
	if o := s.orders[key]; o != nil && !s.stopped {
		return o, nil
	}
	return nil, s.unavailable("transfer isn't scheduled")
}

// call runs work in place of an earlier call with the same order, and returns an API error.
func (s *Service) call(ctx context.Context, key orderKey, work func(context.Context, *order) error) error {
	if err := s.cfg.WaitUntilSynced(ctx); err != nil {
		return s.explain(ctx, err)
	}

	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	s.mu.Lock()
	o, err := s.findOrder(key)
	if err == nil {
		o.endCall(s.unavailable("superseded by a newer request"))
		o.endCall = cancel
	}
	s.mu.Unlock()

	if err != nil {
		return err
	}
	return s.explain(ctx, work(ctx, o))
}
