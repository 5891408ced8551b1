package cluster

import (
	"context"
	"net/http"
	"sync"

	"berth/model"
)

// lifecycle tracks a server's progress from startup to shutdown. All parts of a Cluster share one.
type lifecycle struct {
	started  chan struct{} // closed once Raft is running
	ready    chan struct{} // closed once the state includes everything committed before startup
	stopping chan struct{} // closed once new requests are rejected
	closed   chan struct{} // closed once Raft has stopped and no more requests will be answered

	setReady func() // closes ready
	stop     func() // closes stopping

	// ctx governs background tasks and connections. It's canceled once Raft has stopped.
	ctx    context.Context
	cancel context.CancelFunc
	tasks  sync.WaitGroup

	fatal *fatalError
}

func newLifecycle() *lifecycle {
	l := &lifecycle{
		started:  make(chan struct{}),
		ready:    make(chan struct{}),
		stopping: make(chan struct{}),
		closed:   make(chan struct{}),
		fatal:    newFatalError(),
	}
	l.setReady = sync.OnceFunc(func() { close(l.ready) })
	l.stop = sync.OnceFunc(func() { close(l.stopping) })
	l.ctx, l.cancel = context.WithCancel(context.Background())
	return l
}

func (l *lifecycle) isReady() bool {
	select {
	case <-l.ready:
		return true
	default:
		return false
	}
}

// whenStarted returns a handler that delays requests until Raft is running, because the cluster port opens before Raft
// starts. It aborts a request if the server shuts down or the client gives up first.
func (l *lifecycle) whenStarted(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		select {
		case <-l.started:
			next.ServeHTTP(w, r)
		case <-l.ctx.Done():
			panic(http.ErrAbortHandler)
		case <-r.Context().Done():
			panic(http.ErrAbortHandler)
		}
	})
}

func errStopping() error {
	return model.Errorf(model.CodeUnavailable, "request not processed: server is shutting down").Advise("Try again")
}

// fatalError holds the first error that requires the daemon to exit. Its context is canceled when the error is set.
type fatalError struct {
	context.Context
	set context.CancelCauseFunc
}

func newFatalError() *fatalError {
	ctx, set := context.WithCancelCause(context.Background())
	return &fatalError{ctx, set}
}

// Set records err, unless an error is already set.
func (f *fatalError) Set(err error) { f.set(err) }

// Get returns the error, or nil if the daemon can keep running.
func (f *fatalError) Get() error { return context.Cause(f) }
