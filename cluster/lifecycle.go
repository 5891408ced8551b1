package cluster

import (
	"context"
	"net/http"
	"sync"

	"berth/model"
)

// lifecycle is the progress of a server between its start and its end. All parts of a Cluster
// share one lifecycle.
type lifecycle struct {
	started  chan struct{} // Raft runs
	ready    chan struct{} // the state holds everything committed before the start
	stopping chan struct{} // new requests are refused
	closed   chan struct{} // Raft has stopped: nothing is answered any more

	setReady func()
	stop     func() // closes stopping

	ctx    context.Context // for tasks and connections; canceled once Raft has stopped
	cancel context.CancelFunc
	tasks  sync.WaitGroup // end with ctx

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

// whenStarted makes requests wait until Raft runs: the port is open earlier.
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

// fatalError is the first error after which the daemon must end. The context ends when the error is set.
type fatalError struct {
	context.Context
	set context.CancelCauseFunc
}

func newFatalError() *fatalError {
	ctx, set := context.WithCancelCause(context.Background())
	return &fatalError{ctx, set}
}

// Set keeps only the first error.
func (f *fatalError) Set(err error) { f.set(err) }

// Get returns nil while the daemon may go on.
func (f *fatalError) Get() error { return context.Cause(f) }
