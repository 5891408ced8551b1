package api

import (
	"context"

	"berth/model"
)

// WithTarget returns a handler that looks up the object that a request refers to and passes it to handle. The input
// type I must embed a target, such as WorkspaceTarget, which holds the parameters that name the object and has a Find
// method.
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

// Target is the path parameter that names an object.
type Target struct {
	ID string `path:"id" doc:"ID or name"`
}

// WorkspaceTarget is a Target that names a workspace.
type WorkspaceTarget struct{ Target }

// Find returns the workspace.
func (t WorkspaceTarget) Find(v *View) (*model.Workspace, error) { return v.FindWorkspace(t.ID) }
