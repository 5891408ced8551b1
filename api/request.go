package api

import (
	"context"
	"net/http"
	"sync/atomic"

	"github.com/google/uuid"

	"berth/state"
)

// Request describes an HTTP request. It's stored in the request's context.
type Request struct {
	Version string // berthd's version
	ID      string // the client's X-Request-Id, or a generated ID
	Method  string
	Path    string // still escaped, as the client sent it
	// Dialect is the third-party API that the request was sent to, or nil for berth's native API.
	Dialect                *Dialect
	Header, ResponseHeader http.Header
	// IdempotencyKey holds the hashes that identify a retry of this request. It's nil if the request has no
	// Idempotency-Key header, or if its body is streamed and so can't be hashed in advance.
	IdempotencyKey *state.IdempotencyKey
	// Body is nil if the handler reads the body itself.
	Body          []byte
	IsFromBrowser bool

	precondition *state.Precondition // set only for conditional requests
	idempotency  *idempotency        // computes the hashes; set only for requests with an Idempotency-Key
	collected    *[]state.Command    // receives the request's command if it's only being checked (see check.go)

	deniedByState atomic.Bool // the state has denied the request's command, and so has written its audit record
}

type requestKey struct{}

// WithRequest returns a context that carries r.
func WithRequest(ctx context.Context, r *Request) context.Context {
	return context.WithValue(ctx, requestKey{}, r)
}

// RequestOf returns the Request that ctx carries, or an empty one if there is none.
func RequestOf(ctx context.Context) *Request {
	if r, ok := ctx.Value(requestKey{}).(*Request); ok {
		return r
	}
	return &Request{}
}

func (req *Request) isReading() bool {
	return req.Method == http.MethodGet || req.Method == http.MethodHead
}

// NewID returns a UUIDv7.
func NewID() string { return uuid.Must(uuid.NewV7()).String() }
