package backupstore

import (
	"context"
	"sync/atomic"
	"time"

	"berth/model"
)

// When the server of a hard NFS mount is down, every system call on it blocks, and no context can interrupt that. So
// calls to a backup directory run in their own goroutines, which the caller can abandon.

const (
	// hangTimeout is how long a backup directory may take to respond.
	hangTimeout = 2 * time.Minute
	// maxOpenCalls limits how many threads a hung directory can block. Normal transfers never get near it.
	maxOpenCalls = 1000
)

// openCalls counts the calls in progress. It's global because every backup attempt opens its own store.
var openCalls atomic.Int64

// UnlessHung runs call, which accesses the backup directory dir, and returns its result. It gives up early if ctx is
// done, or with CodeUnavailable after hangTimeout (two minutes). In both cases call keeps running in the background,
// so the caller must not read any variable that call writes.
func UnlessHung(ctx context.Context, dir string, call func() error) error {
	done, err := startCall(dir, call)
	if err != nil {
		return err
	}

	select {
	case err := <-done:
		return err
	case <-time.After(hangTimeout):
		return hungError(dir)
	case <-ctx.Done():
		return ctx.Err()
	}
}

// startCall runs call in a new goroutine and returns a channel for its result. It fails if too many calls are stuck.
func startCall(dir string, call func() error) (<-chan error, error) {
	if openCalls.Add(1) > maxOpenCalls {
		openCalls.Add(-1)
		return nil, hungError(dir)
	}

	done := make(chan error, 1)
	go func() {
		defer openCalls.Add(-1)
		done <- call()
	}()
	return done, nil
}

func hungError(dir string) error {
	return model.Errorf(model.CodeUnavailable, "backup directory %s isn't responding", dir).
		Advise("Check its disk or its file server")
}
