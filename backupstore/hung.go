package backupstore

import (
	"context"
	"sync/atomic"
	"time"

	"berth/model"
)

// When the server of a hard NFS mount is down, every system call on it blocks, and no context can interrupt that. So
// calls to a backup directory run in goroutines of their own, which their callers can leave behind.

const (
	// hangTimeout is how long a backup directory may take to respond.
	hangTimeout = 2 * time.Minute
	// maxOpenCalls limits the threads that a hung directory can block. Transfers alone never have this many calls.
	maxOpenCalls = 1000
)

// openCalls counts the calls of the whole process, because every attempt of a backup opens its store anew.
var openCalls atomic.Int64

// UnlessHung returns the result of call, which uses the backup directory dir. It returns early if ctx ends, or with
// CodeUnavailable after two minutes. call then keeps running, so the caller must not read anything that it writes.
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
