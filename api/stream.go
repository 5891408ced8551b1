package api

import (
	"context"
	"errors"
	"net/http"
	"reflect"
	"strings"
	"time"

	"github.com/danielgtaylor/huma/v2"
	"github.com/danielgtaylor/huma/v2/adapters/humago"

	"berth/api/access"
	"berth/model"
	"berth/model/stream"
	"berth/state"
)

// Media types of the native API's streamed bodies. More specific ones, such as application/x-tar and
// application/x-ndjson, would make openapi-python-client leave the body out of the clients that it generates.
const (
	BinaryType = "application/octet-stream"  // files and archives
	TextType   = "text/plain; charset=utf-8" // logs and newline-delimited JSON
)

// RawConnection gives a handler direct access to the HTTP request and response, so that it can stream bodies that huma,
// the HTTP framework, would otherwise buffer in memory. Embed it in the handler's input type.
type RawConnection struct {
	w http.ResponseWriter
	r *http.Request
}

// Resolve implements huma.Resolver.
func (raw *RawConnection) Resolve(ctx huma.Context) []error {
	raw.r, raw.w = humago.Unwrap(ctx)
	return nil
}

// HTTP returns the underlying response writer and request.
func (raw *RawConnection) HTTP() (http.ResponseWriter, *http.Request) { return raw.w, raw.r }

// Answered returns an empty response to give to huma when the handler has already written the real one.
func Answered() *huma.StreamResponse {
	return &huma.StreamResponse{Body: func(huma.Context) {}}
}

// headerDelay is how long Stream holds back the response header while there is no output yet.
const headerDelay = 200 * time.Millisecond

// shutdownWriteTimeout limits writes to slow clients during shutdown.
const shutdownWriteTimeout = 2 * time.Second

// Stream responds to a request with the output of write. objectID identifies the instance or volume whose contents are
// being sent, and may be empty if there is none. If mayBeSilent is set, the header is sent after headerDelay even if
// there's no output yet.
//
// There's no write deadline, so the client can read slowly, as it does when piped to a pager. The context passed to
// write is canceled when the client disconnects or the server shuts down.
func (v *View) Stream(ctx context.Context, raw *RawConnection, contentType, objectID string, mayBeSilent bool,
	write func(context.Context, *stream.Response) error) (*huma.StreamResponse, error) {
	// entrance is the kind of access that Enter writes to the audit log if the object belongs to another user.
	entrance := state.EnterForLogs
	if contentType == BinaryType {
		entrance = state.EnterToRead
	}

	ctx, cancel, err := v.Enter(ctx, objectID, entrance)
	if err != nil {
		return nil, err
	}
	defer cancel()
	return v.stream(ctx, raw, contentType, mayBeSilent, write)
}

// stream does the work of Stream once the caller has been checked.
func (v *View) stream(ctx context.Context, raw *RawConnection, contentType string, mayBeSilent bool,
	write func(context.Context, *stream.Response) error) (*huma.StreamResponse, error) {
	response := &stream.Response{Writer: raw.w, ContentType: contentType}

	// Don't let a client that has stopped reading hold up a shutdown.
	stop := context.AfterFunc(v.Shutdown, func() {
		deadline := time.Now().Add(shutdownWriteTimeout)
		_ = http.NewResponseController(response.Writer).SetWriteDeadline(deadline) // not every connection has deadlines
	})
	defer stop()

	if mayBeSilent {
		headerTimer := time.AfterFunc(headerDelay, response.Start)
		defer headerTimer.Stop()
	}

	err := write(ctx, response)
	err = v.ShutdownError(err)

	started := response.End(model.ErrorOf(err))
	if !started {
		// Nothing has been sent yet, so the client can get a normal error response.
		return nil, err
	}

	if err != nil && !readsTrailers(ctx) {
		// The error is in an HTTP trailer, and a client that doesn't see it would mistake a partial response for a
		// complete one. The panic breaks the connection, which every client reports as a failure.
		if !errors.Is(err, context.Canceled) && !errors.Is(err, access.ErrShutdown) {
			req := RequestOf(ctx)
			v.Log.Info("response stream failed", "request_id", req.ID, "path", req.Path, "error", err)
		}
		panic(http.ErrAbortHandler)
	}
	return Answered(), nil
}

// readsTrailers reports whether the client will see an HTTP trailer. Most HTTP libraries ignore trailers, so a client
// has to ask for them with the TE header. Even then, browsers don't expose trailers to scripts, and nginx drops them.
func readsTrailers(ctx context.Context) bool {
	request := RequestOf(ctx)
	if request.IsFromBrowser || access.IsProxied(ctx) {
		return false
	}
	return strings.Contains(strings.ToLower(request.Header.Get("TE")), "trailers")
}

// ReturnStream is a route option that documents a streamed response.
func ReturnStream(mediaType string, schema *huma.Schema) func(*huma.Operation) {
	const description = "streamed response; an error after the first byte breaks the connection. " +
		"If you send TE: trailers, the X-Berth-Error trailer contains the error instead, as a quoted JSON object with code and message"
	return ReturnContent(description, mediaType, schema)
}

// ReturnContent is a route option that documents a response that the handler writes itself.
func ReturnContent(description, mediaType string, schema *huma.Schema) func(*huma.Operation) {
	return func(op *huma.Operation) {
		op.Responses["200"] = &huma.Response{
			Description: description,
			Content:     map[string]*huma.MediaType{mediaType: {Schema: schema}},
		}
	}
}

// SchemaOf returns the schema of a type, for responses that huma doesn't describe itself.
func SchemaOf[T any](r *Router) *huma.Schema {
	t := reflect.TypeFor[T]()
	return r.OpenAPI().Components.Schemas.Schema(t, true, t.Name())
}

// JSONLines returns the schema for newline-delimited JSON with one T per line.
func JSONLines[T any](r *Router) *huma.Schema {
	return &huma.Schema{
		Type:       huma.TypeString,
		Extensions: map[string]any{"contentMediaType": "application/x-ndjson", "contentSchema": SchemaOf[T](r)},
	}
}

// Binary returns the schema for raw binary data.
func Binary() *huma.Schema { return &huma.Schema{Type: "string", Format: "binary"} }
