package api

import (
	"context"
	"errors"
	"fmt"
	"io"
	"mime"
	"net/http"
	"reflect"
	"time"

	"github.com/danielgtaylor/huma/v2"
	"github.com/danielgtaylor/huma/v2/adapters/humago"

	"berth/api/access"
	"berth/internal/stream"
	"berth/internal/words"
	"berth/model"
	"berth/state"
)

// Media types of streamed bodies.
const (
	TarType    = "application/x-tar"
	BinaryType = "application/octet-stream"
	NDJSON     = "application/x-ndjson"
)

// RawConnection gives a handler the HTTP connection for streamed bodies, which huma would keep in memory.
type RawConnection struct {
	w http.ResponseWriter
	r *http.Request
}

// Resolve implements huma.Resolver.
func (raw *RawConnection) Resolve(ctx huma.Context) []error {
	raw.r, raw.w = humago.Unwrap(ctx)
	return nil
}

// HTTP returns the connection for a handler of net/http.
func (raw *RawConnection) HTTP() (http.ResponseWriter, *http.Request) { return raw.w, raw.r }

// Answered returns an empty response for huma, after the handler has written the real response itself.
func Answered() *huma.StreamResponse {
	return &huma.StreamResponse{Body: func(huma.Context) {}}
}

// headerDelay is how long a client waits for the header when there is no output yet.
const headerDelay = 200 * time.Millisecond

// shutdownWriteTimeout limits writes to slow clients during shutdown.
const shutdownWriteTimeout = 2 * time.Second

// Stream answers a request with the output of write. objectID is the id of the instance or volume
// whose contents are sent; empty: none. A slow client, such as a pager, has no deadline. The context of write ends when the
// client disconnects or the server shuts down. With mayBeSilent, the header is sent after headerDelay
// even without output.
func (v *View) Stream(ctx context.Context, raw *RawConnection, contentType, objectID string, mayBeSilent bool,
	write func(context.Context, *stream.Response) error) (*huma.StreamResponse, error) {
	response := &stream.Response{Writer: raw.w, ContentType: contentType}
	entrance := state.EnterForLogs
	if contentType == TarType || contentType == BinaryType {
		entrance = state.EnterToRead
	}
	ctx, cancel, err := v.Enter(ctx, objectID, entrance)
	if err != nil {
		return nil, err
	}
	defer cancel()
	defer context.AfterFunc(v.Shutdown, func() {
		// A client that doesn't read would delay the shutdown.
		_ = http.NewResponseController(response.Writer).SetWriteDeadline(time.Now().Add(shutdownWriteTimeout))
	})()
	if mayBeSilent {
		defer time.AfterFunc(headerDelay, response.Begin).Stop()
	}
	err = v.ShutdownError(write(ctx, response))
	if !response.End(model.ErrorOf(err)) {
		return nil, err
	}
	if err != nil && (RequestOf(ctx).IsFromBrowser || access.IsProxied(ctx)) {
		// Browsers can't read trailers, and nginx drops them. Both report a broken connection as a failure.
		if !errors.Is(err, context.Canceled) {
			v.Log.Info("a response was interrupted by an error", "request_id", RequestOf(ctx).ID, "path", RequestOf(ctx).Path, "error", err)
		}
		panic(http.ErrAbortHandler)
	}
	return Answered(), nil
}

// ReturnStream describes a streamed response. An error after the first byte is in a trailer.
func ReturnStream(kind string, schema *huma.Schema) func(*huma.Operation) {
	return ReturnContent("streamed; after an error, the trailer X-Berth-Error contains a quoted JSON object with code and message", kind, schema)
}

// ReturnContent describes a response that the handler writes itself.
func ReturnContent(description, kind string, schema *huma.Schema) func(*huma.Operation) {
	return func(op *huma.Operation) {
		op.Responses["200"] = &huma.Response{Description: description, Content: map[string]*huma.MediaType{kind: {Schema: schema}}}
	}
}

// SchemaOf returns the schema of a type, for responses that huma doesn't describe itself.
func SchemaOf[T any](r *Router) *huma.Schema {
	t := reflect.TypeFor[T]()
	return r.OpenAPI().Components.Schemas.Schema(t, true, t.Name())
}

// TakeStream describes a streamed request body. The operation must read the body with RawConnection.Upload.
func TakeStream(description string, kinds ...string) func(*huma.Operation) {
	return func(op *huma.Operation) {
		op.RequestBody = &huma.RequestBody{Required: true, Description: description, Content: map[string]*huma.MediaType{}}
		for _, kind := range kinds {
			op.RequestBody.Content[kind] = &huma.MediaType{Schema: Binary()}
		}
	}
}

// Binary returns the schema of data that isn't JSON.
func Binary() *huma.Schema { return &huma.Schema{Type: "string", Format: "binary"} }

// uploadIdleTimeout is the longest pause between two parts of an upload.
const uploadIdleTimeout = time.Minute

// minUploadRate is the smallest average rate in bytes per second at which a member may send an archive,
// because a slow upload keeps other members from importing. The rate is checked after the first minute, and
// only the time in which the server waits for the client counts.
const minUploadRate = 64 << 10

// Upload reads a request body and fails after uploadIdleTimeout without data.
type Upload struct {
	from       io.Reader
	control    *http.ResponseController
	HasMinRate bool          // minUploadRate applies
	waited     time.Duration // for data of the client
	received   int64         // bytes
}

// Upload returns the streamed body of a request.
func (raw *RawConnection) Upload() *Upload {
	return &Upload{from: raw.r.Body, control: http.NewResponseController(raw.w)}
}

// CheckArchive refuses a body with the wrong content type before the body is read.
func (raw *RawConnection) CheckArchive() error {
	contentType := raw.r.Header.Get("Content-Type")
	kind, _, err := mime.ParseMediaType(contentType)
	if contentType != "" && (err != nil || kind != TarType && kind != BinaryType) {
		return NewProblem(http.StatusUnsupportedMediaType, model.CodeMalformed,
			fmt.Sprintf("the body must have the content type %s, not %q", TarType, contentType), nil)
	}
	return nil
}

func (u *Upload) checkRate() error {
	if u.HasMinRate && u.waited > time.Minute && u.received < int64(u.waited.Seconds())*minUploadRate {
		return model.Errorf(model.CodeUnavailable,
			"the archive is sent too slowly, less than %s a second: try again over a faster connection, or ask a cluster admin to import it",
			words.Bytes(minUploadRate))
	}
	return nil
}

// Limits of DiscardRest.
const (
	drainTime  = 10 * time.Second
	drainBytes = 4 << 30
)

// DiscardRest reads the rest of the body before an early response. When a server closes a
// connection with unread data, TCP may drop the response.
func (u *Upload) DiscardRest() {
	_ = u.control.SetReadDeadline(time.Now().Add(drainTime))
	_, _ = io.CopyN(io.Discard, u.from, drainBytes)
	_ = u.control.SetReadDeadline(time.Time{})
}

func (u *Upload) Read(p []byte) (int, error) {
	// Connections without deadlines, such as test recorders, return an error here.
	_ = u.control.SetReadDeadline(time.Now().Add(uploadIdleTimeout))
	if err := u.checkRate(); err != nil {
		return 0, err
	}
	start := time.Now()
	n, err := u.from.Read(p)
	u.waited += time.Since(start)
	u.received += int64(n)
	if err != nil {
		_ = u.control.SetReadDeadline(time.Time{})
	}
	if err != nil && !errors.Is(err, io.EOF) {
		err = model.Errorf(model.CodeMalformed, "the archive is incomplete: %v", err)
	}
	return n, err
}
