// Package disktransfer lets servers read and write this node's volumes for moves, backups and restores.
//
// The cluster schedules each transfer by giving the node an instruction to send or receive a volume. A server then
// makes the calls that copy the data. A call is allowed only while its instruction exists, and is canceled if the
// instruction is withdrawn.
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
	// Crash is a test hook that's called with one of the Crash constants, so that tests can crash the agent there.
	Crash func(point string)
	// WaitUntilSynced waits until the instructions have arrived and all containers hold their locks.
	WaitUntilSynced func(context.Context) error
	// PauseFor returns a function that pauses the container using a volume, or nil if none can be paused right now.
	PauseFor func(volume string) runtime.Pause
	// SaveLabel records who owns an incoming volume.
	SaveLabel func(model.ReceiveInstruction) error
}

// Service implements model.DiskService. All methods are safe for concurrent use.
type Service struct {
	cfg    Config
	wake   chan struct{}  // tells Run to look for incomplete volumes now
	pauses sync.WaitGroup // goroutines that resume paused containers

	mu        sync.Mutex
	transfers map[transferKey]*transfer // nil until the first call to SetInstructions
	stopped   bool
}

// transferKey identifies a transfer. id is SendInstruction.ID for a send. For a receive, it's ReceiveInstruction.File,
// which is the incoming volume's ID on this node.
type transferKey struct {
	id     string
	isSend bool
}

// A transfer holds one instruction from the cluster, along with the state of its calls. Only one of send and receive
// is set.
type transfer struct {
	send    model.SendInstruction
	receive model.ReceiveInstruction
	// cancelCall cancels the latest call for this transfer. It's guarded by Service.mu.
	cancelCall context.CancelCauseFunc

	receivedMiB atomic.Int64
	receivers   atomic.Int32 // number of ReceiveDisk calls in progress
}

// New returns a Service that has no instructions yet.
func New(cfg Config) *Service { return &Service{cfg: cfg, wake: make(chan struct{}, 1)} }

// SetInstructions replaces all instructions, and cancels the calls for those that have changed or been withdrawn.
func (s *Service) SetInstructions(sends []model.SendInstruction, receives []model.ReceiveInstruction) {
	next := map[transferKey]*transfer{}
	for _, send := range sends {
		next[transferKey{id: send.ID, isSend: true}] = &transfer{send: send, cancelCall: func(error) {}}
	}
	for _, receive := range receives {
		next[transferKey{id: receive.File}] = &transfer{receive: receive, cancelCall: func(error) {}}
	}

	s.mu.Lock()
	defer s.mu.Unlock()

	// Run can't tell which incomplete volumes are still needed until the first instructions arrive, so wake it now.
	if s.transfers == nil {
		retry.Notify(s.wake)
	}

	for key, current := range s.transfers {
		updated := next[key]
		unchanged := updated != nil && updated.send == current.send && updated.receive == current.receive
		if unchanged {
			next[key] = current // keep the state of its calls
			continue
		}

		current.cancelCall(s.unavailable("transfer is no longer scheduled"))
		if !key.isSend { // a canceled receive may leave an incomplete volume to delete
			retry.Notify(s.wake)
		}
	}
	s.transfers = next
}

// Run deletes incomplete volumes whose transfer is no longer scheduled, until ctx is done. Nothing will ever resume
// those partial copies. Before it returns, Run cancels all calls and waits for paused containers to resume.
func (s *Service) Run(ctx context.Context) {
	s.setStopped(false)
	for retry.Sleep(ctx, cleanUpInterval, s.wake) {
		if err := s.cfg.Volumes.RemoveIncomplete(ctx, s.mightBeScheduled); err != nil {
			retry.Warn(s.cfg.Log, "failed to delete incomplete volume; will retry", err)
		}
	}
	s.setStopped(true)
	s.pauses.Wait()
}

// setStopped sets whether new calls are refused. Stopping also cancels the calls in progress.
func (s *Service) setStopped(stopped bool) {
	s.mu.Lock()
	defer s.mu.Unlock()

	s.stopped = stopped
	if stopped {
		for _, t := range s.transfers {
			t.cancelCall(s.unavailable("berthd is shutting down"))
		}
	}
}

// mightBeScheduled reports whether an incomplete volume's transfer might still be scheduled, in which case the volume
// must be kept so that the transfer can resume. It returns true for every volume until the first instructions arrive.
func (s *Service) mightBeScheduled(volumeID string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.transfers == nil || s.transfers[transferKey{id: volumeID}] != nil
}

// findTransfer returns a scheduled transfer, or an API error if there is none or the service has stopped. The caller
// must hold s.mu.
func (s *Service) findTransfer(key transferKey) (*transfer, error) {
	if t := s.transfers[key]; t != nil && !s.stopped {
		return t, nil
	}
	return nil, s.unavailable("transfer isn't scheduled")
}

// call runs work for a scheduled transfer, after canceling any earlier call for the same transfer. It returns an API
// error.
func (s *Service) call(ctx context.Context, key transferKey, work func(context.Context, *transfer) error) error {
	if err := s.cfg.WaitUntilSynced(ctx); err != nil {
		return s.toAPIError(ctx, err)
	}

	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)

	s.mu.Lock()
	t, err := s.findTransfer(key)
	if err != nil {
		s.mu.Unlock()
		return err
	}
	t.cancelCall(s.unavailable("superseded by a newer request"))
	t.cancelCall = cancel
	s.mu.Unlock()

	err = work(ctx, t)
	return s.toAPIError(ctx, err)
}
