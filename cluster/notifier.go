package cluster

import (
	"context"
	"sync"
	"time"
)

// notifier wakes all goroutines that wait for a value to change.
type notifier struct {
	mu      sync.Mutex
	changed chan struct{} // nil: nobody waits
}

// Changed returns a channel for the next Notify, which closes the channel. A goroutine must
// call Changed before it reads the value; then it misses no change.
func (n *notifier) Changed() <-chan struct{} {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.changed == nil {
		n.changed = make(chan struct{})
	}
	return n.changed
}

func (n *notifier) Notify() {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.changed != nil {
		close(n.changed)
		n.changed = nil
	}
}

// waitFor waits for an event or a timeout; either may be nil. The result is false if ctx has ended.
func waitFor(ctx context.Context, event <-chan struct{}, timeout <-chan time.Time) bool {
	select {
	case <-event:
	case <-timeout:
	case <-ctx.Done():
	}
	return ctx.Err() == nil
}
