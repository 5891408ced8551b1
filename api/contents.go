package api

import (
	"context"
	"net/http"

	"github.com/danielgtaylor/huma/v2"
)

// Each route returns either metadata or contents. Metadata is what every member of a workspace can see about its
// objects: names, states, resources, costs and events. Contents are what users and their programs put into instances,
// such as logs, files, commands and secrets. A metadata route may add contents for callers who pass View.CheckOwner.

// contentsKey is the key in huma.Operation.Metadata that says whether the route returns contents.
const contentsKey = "contents"

// ReturnsContents marks a route whose JSON response includes contents.
func ReturnsContents(op *huma.Operation) { op.Metadata = map[string]any{contentsKey: true} }

// ReturnsMetadata marks a route that uses a RawConnection (direct access to the HTTP request and response) but doesn't
// send any contents.
func ReturnsMetadata(op *huma.Operation) { op.Metadata = map[string]any{contentsKey: false} }

// returnsContents reports whether a route with input type I returns contents. If the route isn't marked either way, the
// answer is true when I embeds a RawConnection, so that new streams and downloads reject metadata-only callers by
// default.
func returnsContents[I any](op *huma.Operation) bool {
	if hasContents, marked := op.Metadata[contentsKey].(bool); marked {
		return hasContents
	}

	type rawConnection interface {
		HTTP() (http.ResponseWriter, *http.Request)
	}
	_, raw := any(new(I)).(rawConnection)
	return raw
}

// requireContents wraps a handler so that it rejects callers who can only read metadata.
func requireContents[I, O any](
	handle func(context.Context, *View, *I) (*O, error),
) func(context.Context, *View, *I) (*O, error) {
	return func(ctx context.Context, v *View, in *I) (*O, error) {
		if err := v.Caller.CheckContents(); err != nil {
			return nil, err
		}
		return handle(ctx, v, in)
	}
}
