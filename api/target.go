package api

import (
	"context"

	"berth/model"
)

// WithTarget returns a handler that finds the object of a request, and then calls handle with the object. The input of
// handle embeds a target: a type with the parameters that name an object, and with a method that finds the object.
func WithTarget[T any, I interface{ Find(*View) (*T, error) }, O any](
	handle func(context.Context, *View, *T, *I) (*O, error),
) func(context.Context, *View, *I) (*O, error) {
	return func(ctx context.Context, v *View, in *I) (*O, error) {
		object, err := (*in).Find(v)
		if err != nil {
			return nil, err
		}
		return handle(ctx, v, object, in)
	}
}

// Target is an object in the path of a request.
type Target struct {
	ID string `path:"id" doc:"ID or name"`
}

// WorkspaceTarget is a workspace in the path of a request.
type WorkspaceTarget struct{ Target }

// Find returns the workspace.
func (t WorkspaceTarget) Find(v *View) (*model.Workspace, error) { return v.FindWorkspace(t.ID) }
