package client

import (
	"context"
	"net/http"

	"berth/model"
)

// Members returns the members of a workspace in order of name. An entry without a role is a blocked
// user who isn't a member.
func (c *Client) Members(workspace string) Collection[model.Member] {
	return collection[model.Member](c, "workspaces", workspace, "members")
}

// Projects returns the projects of a workspace in order of creation.
func (c *Client) Projects(workspace string) Collection[model.Project] {
	return collection[model.Project](c, "workspaces", workspace, "projects")
}

// Secrets returns a workspace's shared secrets, followed by the caller's own. Their values are omitted.
func (c *Client) Secrets(workspace string) Collection[model.NamedSecret] {
	return collection[model.NamedSecret](c, "workspaces", workspace, "secrets")
}

// SSHKeys returns the caller's SSH keys in a workspace.
func (c *Client) SSHKeys(workspace string) Collection[model.SSHKey] {
	return collection[model.SSHKey](c, "workspaces", workspace, "ssh-keys")
}

// ProjectStats counts the runs of a project.
func (c *Client) ProjectStats(ctx context.Context, ref, project string) (*model.ProjectStats, error) {
	return requestObject[model.ProjectStats](ctx, c, request{
		method: http.MethodGet,
		path:   path("workspaces", ref, "projects", project, "stats"),
	})
}

// ClearCaches makes the caller's future jobs in a workspace start with empty caches.
func (c *Client) ClearCaches(ctx context.Context, ref string) error {
	return c.do(ctx, request{method: http.MethodPost, path: path("workspaces", ref, "clear-caches")})
}

// RemoveSecret deletes one of the caller's secrets, or one of the workspace's if shared is true.
func (c *Client) RemoveSecret(ctx context.Context, ref, name string, shared bool) error {
	return c.do(ctx, request{
		method: http.MethodDelete,
		path:   path("workspaces", ref, "secrets", name),
		query:  params{"shared": shared},
	})
}
