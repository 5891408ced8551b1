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

// Limits for the request bodies that a server holds in memory.
const (
	maxHeldBody     = 32 << 20
	maxHeldBytes    = 256 << 20 // one user can take half
	heldBodyTimeout = 2 * time.Minute
)

// heldBodies counts the bytes of request bodies in memory. The zero value is ready.
type heldBodies struct {
	mu     sync.Mutex
	total  int
	byUser map[string]int
}

// add counts bytes, or frees them if size is negative. It reports false if they don't fit.
func (b *heldBodies) add(user string, size int) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.total+size > maxHeldBytes || b.byUser[user]+size > maxHeldBytes/2 {
		return false
	}
	if b.byUser == nil {
		b.byUser = map[string]int{}
	}
	b.total += size
	if b.byUser[user] += size; b.byUser[user] == 0 {
		delete(b.byUser, user)
	}
	return true
}

// read replaces a request's body with a copy in memory, which counts until it has been read again or the request ends.
func (b *heldBodies) read(w http.ResponseWriter, r *http.Request) ([]byte, error) {
	control := http.NewResponseController(w)
	_ = control.SetReadDeadline(time.Now().Add(heldBodyTimeout)) // not every connection has deadlines
	body := &heldBody{bodies: b, user: callerOf(r).User}
	_, err := io.Copy(body, r.Body)
	body.free = sync.OnceFunc(func() { b.add(body.user, -body.size) })
	if _, isRefusal := errors.AsType[*model.Error](err); isRefusal {
		body.free()
		body.data = nil
		_, _ = io.CopyN(io.Discard, r.Body, maxHeldBytes) // many clients don't read the response until they've sent everything
		return nil, err
	}
	context.AfterFunc(r.Context(), body.free)
	if err != nil {
		return nil, model.Errorf(model.CodeMalformed, "can't read request body: %v", err)
	}
	_ = control.SetReadDeadline(time.Time{})
	r.Body, r.ContentLength, r.TransferEncoding = body, int64(body.size), nil
	return body.data, nil
}

// readIfAtMost calls read for an unread body whose size is known and within a limit.
func (b *heldBodies) readIfAtMost(w http.ResponseWriter, r *http.Request, limit int64) (err error) {
	if _, isRead := r.Body.(*heldBody); !isRead && r.ContentLength > 0 && r.ContentLength <= limit {
		_, err = b.read(w, r)
	}
	return err
}

// heldBody is first written, then read.
type heldBody struct {
	bodies *heldBodies
	user   string
	data   []byte
	size   int
	free   func()
}

func (h *heldBody) Write(p []byte) (int, error) {
	if h.size+len(p) > maxHeldBody {
		return 0, &FinalError{http.StatusRequestEntityTooLarge, model.Errorf(model.CodeMalformed, "request body too large (max %s)", words.Bytes(maxHeldBody)).
			Advise("Send it to %s/NAME/ instead, which has no limit", model.ServicesPath)}
	}
	if !h.bodies.add(h.user, len(p)) {
		return 0, model.Errorf(model.CodeTooManyRequests, "too many large requests are waiting for services").Advise("Try again in a moment")
	}
	h.data, h.size = append(h.data, p...), h.size+len(p)
	return len(p), nil
}

func (h *heldBody) Read(p []byte) (int, error) {
	n := copy(p, h.data)
	if h.data = h.data[n:]; len(h.data) > 0 {
		return n, nil
	}
	h.data = nil
	h.free()
	return n, io.EOF
}

func (*heldBody) Close() error { return nil }
