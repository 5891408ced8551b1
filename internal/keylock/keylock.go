// Package keylock serializes calls that share a key.
package keylock

import (
	"context"
	"sync"
)

// Locks provides a separate lock for each key. The zero value is ready to use.
type Locks struct {
	// held maps each locked key to a channel that is closed when the lock is released.
	held sync.Map
}

// Lock blocks until it acquires the lock for key. If ctx is done first, it returns context.Cause(ctx).
func (l *Locks) Lock(ctx context.Context, key string) (unlock func(), err error) {
	released := make(chan struct{})
	for ctx.Err() == nil {
		other, held := l.held.LoadOrStore(key, released)
		if !held {
			return func() {
				l.held.Delete(key)
				close(released)
			}, nil
		}

		select {
		case <-other.(chan struct{}):
		case <-ctx.Done():
		}
	}
	return nil, context.Cause(ctx)
}
