package runtimetest

import (
	"context"
	"sync"
)

// orders makes methods of a fake fail or wait. The zero value changes no method.
type orders struct {
	mu       sync.Mutex
	failures map[string][]error
	gates    map[string]chan struct{}
}

// FailNext makes the next call of a method, such as "Create", return err without an effect.
// After two calls of FailNext, the next two calls of the method fail.
func (o *orders) FailNext(method string, err error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.failures == nil {
		o.failures = map[string][]error{}
	}
	o.failures[method] = append(o.failures[method], err)
}

// Block makes calls of a method wait before any effect, until release is called or the context
// of the call ends.
func (o *orders) Block(method string) (release func()) {
	gate := make(chan struct{})
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.gates == nil {
		o.gates = map[string]chan struct{}{}
	}
	o.gates[method] = gate
	return sync.OnceFunc(func() {
		o.mu.Lock()
		defer o.mu.Unlock()
		delete(o.gates, method)
		close(gate)
	})
}

// enter must be called first in every method of a fake. enter waits while the method is
// blocked, and returns the error that FailNext has set.
func (o *orders) enter(ctx context.Context, method string) error {
	o.mu.Lock()
	gate := o.gates[method]
	o.mu.Unlock()
	if gate != nil {
		select {
		case <-gate:
		case <-ctx.Done():
		}
	}
	if err := ctx.Err(); err != nil {
		return err
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	if ordered := o.failures[method]; len(ordered) > 0 {
		o.failures[method] = ordered[1:]
		return ordered[0]
	}
	return nil
}
