package api

import (
	"context"
	"net/http"

	"github.com/danielgtaylor/huma/v2"
)

// Each route returns either metadata or contents. Metadata is what all members of a workspace see about its objects:
// names, states, resources, costs and events. Contents are what users and their programs put into instances, such as logs,
// files, commands and secrets. A route with metadata may add contents for callers whom View.CheckOwner accepts.

// contentsKey is the key in huma.Operation.Metadata that says whether the route returns contents.
const contentsKey = "contents"

// ReturnsContents marks a route whose response is JSON with contents.
func ReturnsContents(op *huma.Operation) { op.Metadata = map[string]any{contentsKey: true} }

// ReturnsMetadata marks a route that has a RawConnection (direct access to the HTTP request and response), but sends no
// contents.
func ReturnsMetadata(op *huma.Operation) { op.Metadata = map[string]any{contentsKey: false} }

// returnsContents reports whether the route with the input I returns contents. A route without a mark returns contents
// if it has a RawConnection. So by default, a new stream or download refuses callers who may read only metadata.
func returnsContents[I any](op *huma.Operation) bool {
	if marked, ok := op.Metadata[contentsKey].(bool); ok {
		return marked
	}
	_, isRaw := any(new(I)).(interface {
		HTTP() (http.ResponseWriter, *http.Request)
	})
	return isRaw
}

// requireContents returns a handler that refuses callers who may read only metadata.
func requireContents[I, O any](handle func(context.Context, *View, *I) (*O, error)) func(context.Context, *View, *I) (*O, error) {
	return func(ctx context.Context, v *View, in *I) (*O, error) {
		if err := v.Caller.CheckContents(); err != nil {
			return nil, err
		}
		return handle(ctx, v, in)
	}
}
