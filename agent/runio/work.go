package runio

import (
	"sync"
	"time"
)

// streamQuietTime is how long a stream still counts as an open request after its last message.
const streamQuietTime = time.Minute

// work tracks whether a run is working on a connection. While it is, the connection counts as an open request, which
// keeps a service awake and delays its sleep. It's safe for concurrent use.
type work struct {
	// begin counts the connection as an open request until end is called. It fails if the run is stopping.
	begin func() (end func(), err error)

	mu     sync.Mutex
	end    func()      // nil while the connection doesn't count
	quiet  *time.Timer // ends the work on a stream; nil for other connections
	until  time.Time   // when the work on a stream ends, unless another message arrives
	closed bool
}

// start counts the connection as an open request until it's closed, or until extend sets a time limit. If it's called,
// it must come before any other method.
func (w *work) start() (err error) {
	w.mu.Lock()
	defer w.mu.Unlock()

	w.end, err = w.begin()
	return err
}

// extend counts the connection as an open request for the next streamQuietTime, and no longer. It does nothing if the
// connection doesn't count at the moment and its run is stopping.
func (w *work) extend() {
	w.mu.Lock()
	defer w.mu.Unlock()

	if w.closed {
		return
	}
	if w.end == nil {
		end, err := w.begin()
		if err != nil {
			return
		}
		w.end = end
	}

	w.until = time.Now().Add(streamQuietTime)
	if w.quiet == nil {
		w.quiet = time.AfterFunc(streamQuietTime, w.pauseIfQuiet)
	} else {
		w.quiet.Reset(streamQuietTime)
	}
}

// pauseIfQuiet stops counting the connection until the next call to extend. The timer calls it.
func (w *work) pauseIfQuiet() {
	w.mu.Lock()
	defer w.mu.Unlock()

	// A message may have arrived while this call was waiting for the lock. In that case, the timer fires again later.
	if time.Now().Before(w.until) {
		return
	}
	w.endLocked()
}

// close stops counting the connection for good.
func (w *work) close() {
	w.mu.Lock()
	defer w.mu.Unlock()

	w.closed = true
	if w.quiet != nil {
		w.quiet.Stop()
	}
	w.endLocked()
}

// endLocked stops counting the connection. The caller must hold w.mu.
func (w *work) endLocked() {
	if w.end != nil {
		w.end()
		w.end = nil
	}
}
