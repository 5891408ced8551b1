// Package keylock serializes calls that share a key.
package keylock

import (
	"context"
	"sync"
)

// Locks has one lock for each key. The zero value is ready to use.
type Locks struct {
	held sync.Map // key → channel that is closed when the lock is released
}

// Lock waits until no other call holds the lock of a key. If ctx ends first, the error is the cause of its end.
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
