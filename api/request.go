package api

import (
	"context"
	"net/http"

	"github.com/google/uuid"

	"berth/state"
)

// Request is the information about an HTTP request in its context.
type Request struct {
	Version                string // of this berthd
	ID                     string // the client's X-Request-Id, or a new id
	Method                 string
	Path                   string   // as sent, with escapes
	Dialect                *Dialect // nil: native API
	Header, ResponseHeader http.Header
	IdempotencyKey         *state.IdempotencyKey // nil: the request has none, or a streamed body
	Body                   []byte                // nil: the handler reads the body
	IsFromBrowser          bool

	precondition *state.Precondition // nil: none
	idempotency  *idempotency        // nil: the request has no Idempotency-Key
}

type requestKey struct{}

// WithRequest adds the information about a request to its context.
func WithRequest(ctx context.Context, r *Request) context.Context {
	return context.WithValue(ctx, requestKey{}, r)
}

// RequestOf returns the information that WithRequest has added, and never nil.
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
