// Package retry provides backoff, interruptible sleep and polling for loops and retries.
package retry

import (
	"context"
	"time"
)

// These are the shortest and longest delays that Backoff returns.
const (
	MinBackoff = 200 * time.Millisecond
	MaxBackoff = 5 * time.Second
)

// Backoff returns the delay after the nth consecutive failure, counting from 1.
func Backoff(n int) time.Duration {
	d := MinBackoff
	for ; n > 1 && d < MaxBackoff; n-- {
		d *= 2
	}
	return min(d, MaxBackoff)
}

// Sleep waits until d has passed, wake receives a value, or ctx is done. wake may be nil. It returns false if ctx is
// done.
func Sleep(ctx context.Context, d time.Duration, wake <-chan struct{}) bool {
	select {
	case <-ctx.Done():
	case <-wake:
	case <-time.After(d):
	}
	return ctx.Err() == nil
}

// Poll calls isDone right away and then after each interval, until it returns true. Poll returns false if the timeout
// expires or ctx is done first.
func Poll(ctx context.Context, interval, timeout time.Duration, isDone func() bool) bool {
	deadline := time.Now().Add(timeout)
	for !isDone() {
		if !Sleep(ctx, interval, nil) || time.Now().After(deadline) {
			return false
		}
	}
	return true
}

// Notify signals wake, which should have a capacity of one. It doesn't block if a signal is already pending.
func Notify(wake chan<- struct{}) {
	select {
	case wake <- struct{}{}:
	default:
	}
}
