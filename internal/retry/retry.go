// Package retry provides backoff, interruptible sleep and polling for loops and retries.
package retry

import (
	"context"
	"errors"
	"log/slog"
	"time"
)

// Limits of Backoff.
const (
	MinBackoff = 200 * time.Millisecond
	MaxBackoff = 5 * time.Second
)

// Backoff returns the delay after the n-th failure in a row, counted from 1.
func Backoff(n int) time.Duration {
	d := MinBackoff
	for ; n > 1 && d < MaxBackoff; n-- {
		d *= 2
	}
	return min(d, MaxBackoff)
}

// Sleep returns after d, when wake receives, or when ctx ends. wake may be nil. The result is false if ctx has ended.
func Sleep(ctx context.Context, d time.Duration, wake <-chan struct{}) bool {
	select {
	case <-ctx.Done():
	case <-wake:
	case <-time.After(d):
	}
	return ctx.Err() == nil
}

// Poll calls isDone at once and then at each interval, until isDone returns true. The result is false if the
// timeout is over or ctx has ended before.
func Poll(ctx context.Context, interval, timeout time.Duration, isDone func() bool) bool {
	for end := time.Now().Add(timeout); !isDone(); {
		if !Sleep(ctx, interval, nil) || time.Now().After(end) {
			return false
		}
	}
	return true
}

// Notify sends to a channel of capacity one without blocking.
func Notify(wake chan<- struct{}) {
	select {
	case wake <- struct{}{}:
	default:
	}
}

// Warn logs a failure that will be retried, unless the cause of the failure is the end of the daemon.
func Warn(log *slog.Logger, message string, err error, args ...any) {
	if !errors.Is(err, context.Canceled) {
		log.Warn(message, append(args, "error", err)...)
	}
}
