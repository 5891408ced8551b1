package runtimetest

import (
	"context"
	"sync"
)

// faults makes methods of a fake fail or wait. The zero value changes no method.
type faults struct {
	mu       sync.Mutex
	failures map[string][]error
	gates    map[string]chan struct{}
}

// FailNext makes the next call of a method, such as "Create", return err without an effect.
// After two calls of FailNext, the next two calls of the method fail.
func (f *faults) FailNext(method string, err error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.failures == nil {
		f.failures = map[string][]error{}
	}
	f.failures[method] = append(f.failures[method], err)
}

// Block makes calls of a method wait before any effect, until release is called or the context
// of the call ends.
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

// enter must be called first in every method of a fake. enter waits while the method is
// blocked, and returns the error that FailNext has set.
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
