package cluster

import (
	"context"
	"sync"
	"time"
)

// notifier wakes all goroutines that are waiting for a value to change. The zero value is ready to use.
type notifier struct {
	mu      sync.Mutex
	changed chan struct{} // nil while nobody is waiting
}

// Changed returns a channel that the next Notify closes. To avoid missing a change, call it before reading the value.
func (n *notifier) Changed() <-chan struct{} {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.changed == nil {
		n.changed = make(chan struct{})
	}
	return n.changed
}

// Notify closes the channels that Changed has returned so far.
func (n *notifier) Notify() {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.changed != nil {
		close(n.changed)
		n.changed = nil
	}
}

// waitFor blocks until event or timeout fires, or ctx is canceled. Either channel may be nil. It returns false if ctx
// is canceled.
func waitFor(ctx context.Context, event <-chan struct{}, timeout <-chan time.Time) bool {
	select {
	case <-event:
	case <-timeout:
	case <-ctx.Done():
	}
	return ctx.Err() == nil
}
