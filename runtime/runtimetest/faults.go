package runtimetest

import (
	"context"
	"sync"
)

// faults makes a fake's methods fail or block. The zero value injects no faults.
type faults struct {
	mu       sync.Mutex
	failures map[string][]error       // errors to return next, keyed by method name
	gates    map[string]chan struct{} // the blocked methods, by name; closing the channel unblocks the method
}

// FailNext makes the next call to a method, such as "Create", return err without doing anything.
// Failures queue up, so calling FailNext twice makes the next two calls fail.
func (f *faults) FailNext(method string, err error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.failures == nil {
		f.failures = map[string][]error{}
	}
	f.failures[method] = append(f.failures[method], err)
}

// Block makes calls to a method wait before doing anything, until release is called or their
// context is done.
func (f *faults) Block(method string) (release func()) {
	gate := make(chan struct{})
	f.mu.Lock()
	defer f.mu.Unlock()

	if f.gates == nil {
		f.gates = map[string]chan struct{}{}
	}

	f.gates[method] = gate
	return sync.OnceFunc(func() {
		f.mu.Lock()
		defer f.mu.Unlock()
		delete(f.gates, method)
		close(gate)
	})
}

// enter applies the faults injected for a method: it waits while the method is blocked, and then
// returns the next error from FailNext, if any. Every method of a fake must call it first.
func (f *faults) enter(ctx context.Context, method string) error {
	f.mu.Lock()
	gate := f.gates[method]
	f.mu.Unlock()

	if gate != nil {
		select {
		case <-gate:
		case <-ctx.Done():
		}
	}

	if err := ctx.Err(); err != nil {
		return err
	}

	f.mu.Lock()
	defer f.mu.Unlock()

	if queued := f.failures[method]; len(queued) > 0 {
		f.failures[method] = queued[1:]
		return queued[0]
	}
	return nil
}
