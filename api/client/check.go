package client

import (
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"slices"
	"strings"

	"berth/model"
)

// maxCheckedChanges is how many requests the daemon checks at once.
const maxCheckedChanges = 200

// Change is a request that would change something, and that hasn't been sent.
type Change struct {
	Method string          `json:"method"`
	Path   string          `json:"path"` // with the query
	Body   json.RawMessage `json:"body,omitempty"`
}

type recordingKey struct{}

// Record calls send, and returns the changes that it requests instead of sending them. Each of those requests seems to
// succeed and returns an empty object. Requests that only read are sent as usual.
func Record(ctx context.Context, send func(context.Context) error) ([]Change, error) {
	var changes []Change
	if err := send(context.WithValue(ctx, recordingKey{}, &changes)); err != nil {
		return nil, err
	}
	return changes, nil
}

// recordChange adds r to the changes that Record collects in ctx, and reports whether it did. body is r.body as JSON.
func recordChange(ctx context.Context, r request, body []byte) bool {
	changes, recording := ctx.Value(recordingKey{}).(*[]Change)
	if !recording || r.method == http.MethodGet {
		return false
	}

	change := Change{Method: r.method, Path: r.path + r.query.String()}
	if r.body != nil {
		change.Body = body
	}
	*changes = append(*changes, change)
	return true
}

// Check returns the error that one of the changes would get if they were sent in order. It changes nothing.
func (c *Client) Check(ctx context.Context, changes []Change) error {
	for batch := range slices.Chunk(changes, maxCheckedChanges) {
		result, err := requestObject[struct{ Refusal *problemDetails }](ctx, c, request{
			method:   http.MethodPost,
			path:     "/check",
			harmless: true,
			body:     map[string]any{"requests": batch},
		})

		// A server that hasn't been upgraded yet lacks the route, and drain keys and run tokens can't use it.
		_, unknown := errors.AsType[*UnknownError](err)
		if unknown || model.CodeOf(err) == model.CodeDenied {
			return c.checkObjectsExist(ctx, changes)
		}
		if err != nil {
			return err
		}
		if result.Refusal != nil {
			return result.Refusal.asError()
		}
	}
	return nil
}

// checkObjectsExist looks up the object that each change is about.
func (c *Client) checkObjectsExist(ctx context.Context, changes []Change) error {
	for _, change := range changes {
		// A path begins with the object's, as in /instances/nb/start.
		withoutQuery, _, _ := strings.Cut(change.Path, "?")
		object := strings.Join(strings.Split(withoutQuery, "/")[:3], "/")
		if err := c.do(ctx, request{method: http.MethodGet, path: object}); err != nil {
			return err
		}
	}
	return nil
}
