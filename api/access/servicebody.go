package access

import (
	"context"
	"errors"
	"io"
	"net/http"
	"sync"
	"time"

	"berth/internal/words"
	"berth/model"
)

// A server reads a request's body into memory when it has to look inside, or when the request has to wait for its
// service. This file limits how much memory that takes.

const (
	maxHeldBody         = 32 << 20  // bytes in one request
	maxHeldBytes        = 256 << 20 // bytes in all requests
	maxHeldBytesPerUser = maxHeldBytes / 2
	heldBodyTimeout     = 2 * time.Minute // how long a client can take to send a body
)

// heldBodies counts the bytes of the request bodies in memory. The zero value is ready to use.
type heldBodies struct {
	mu     sync.Mutex
	total  int
	byUser map[string]int
}

// reserve counts size more bytes for a user. It reports false, and counts nothing, if they don't fit.
func (b *heldBodies) reserve(user string, size int) bool {
	b.mu.Lock()
	defer b.mu.Unlock()

	if b.total+size > maxHeldBytes || b.byUser[user]+size > maxHeldBytesPerUser {
		return false
	}

	if b.byUser == nil {
		b.byUser = map[string]int{}
	}
	b.total += size
	b.byUser[user] += size
	return true
}

// release stops counting bytes that were reserved for a user.
func (b *heldBodies) release(user string, size int) {
	b.mu.Lock()
	defer b.mu.Unlock()

	b.total -= size
	if b.byUser[user] == size {
		delete(b.byUser, user)
	} else {
		b.byUser[user] -= size
	}
}

// read returns a request's body, and replaces it with a copy in memory. The copy counts toward the limits until it has
// been read again or the request ends.
func (b *heldBodies) read(w http.ResponseWriter, r *http.Request) ([]byte, error) {
	// Not every connection supports deadlines, so errors from setting them are ignored.
	control := http.NewResponseController(w)
	_ = control.SetReadDeadline(time.Now().Add(heldBodyTimeout))

	body := &heldBody{bodies: b, user: callerOf(r).User}
	_, err := io.Copy(body, r.Body)

	_, overLimit := errors.AsType[*model.Error](err)
	if overLimit {
		body.discard()

		// Many clients don't read the response until they've sent everything.
		_, _ = io.CopyN(io.Discard, r.Body, maxHeldBytes)
		return nil, err
	}
	if err != nil {
		body.discard()
		return nil, model.Errorf(model.CodeMalformed, "can't read request body: %v", err)
	}

	_ = control.SetReadDeadline(time.Time{})
	context.AfterFunc(r.Context(), body.release)

	r.Body = body
	r.ContentLength = int64(body.size)
	r.TransferEncoding = nil
	return body.data, nil
}

// readIfAtMost calls read if the body isn't in memory yet, and its size is known and at most limit.
func (b *heldBodies) readIfAtMost(w http.ResponseWriter, r *http.Request, limit int64) error {
	_, inMemory := r.Body.(*heldBody)
	if inMemory || r.ContentLength <= 0 || r.ContentLength > limit {
		return nil
	}

	_, err := b.read(w, r)
	return err
}

// heldBody is a request body in memory. It's first written in full, and then read.
type heldBody struct {
	bodies   *heldBodies
	user     string
	data     []byte // the part that hasn't been read yet
	size     int    // how many bytes were written
	released sync.Once
}

// Write appends to the body. It fails with an API error if that would exceed a limit.
func (h *heldBody) Write(p []byte) (int, error) {
	if h.size+len(p) > maxHeldBody {
		err := model.Errorf(model.CodeMalformed, "request body too large (max %s)", words.Bytes(maxHeldBody)).
			Advise("Send it to %s/NAME/ instead, which has no limit", model.ServicesPath)
		return 0, &FinalError{Status: http.StatusRequestEntityTooLarge, Err: err}
	}
	if !h.bodies.reserve(h.user, len(p)) {
		return 0, model.Errorf(model.CodeTooManyRequests, "too many large requests are waiting for services").
			Advise("Try again in a moment")
	}

	h.data = append(h.data, p...)
	h.size += len(p)
	return len(p), nil
}

// Read implements io.Reader. It frees the memory as soon as the last byte is read, instead of when the request ends,
// because the response can take a long time.
func (h *heldBody) Read(p []byte) (int, error) {
	n := copy(p, h.data)
	h.data = h.data[n:]
	if len(h.data) > 0 {
		return n, nil
	}

	h.discard()
	return n, io.EOF
}

// Close does nothing. A body that nobody reads is released when its request ends.
func (*heldBody) Close() error { return nil }

// discard drops the body's data and releases it.
func (h *heldBody) discard() {
	h.data = nil
	h.release()
}

// release stops counting the body toward the limits. It can be called more than once, and concurrently with Read.
func (h *heldBody) release() {
	h.released.Do(func() { h.bodies.release(h.user, h.size) })
}
