// Package crud implements the PraisonAI platform API for workspaces, members and projects. Errors use FastAPI's format,
// which the PraisonAI client expects.
package crud

import (
	"context"
	"iter"
	"strings"

	"github.com/danielgtaylor/huma/v2"

	"berth/api"
	"berth/model"
)

const basePath = "/api/v1/workspaces"

// Dialect returns the routes and the error format.
func Dialect() *api.Dialect {
	return &api.Dialect{
		Name:          "crud",
		Title:         "berth: workspaces, members and projects API",
		Paths:         []string{"/api/v1"},
		Register:      register,
		ErrorResponse: errorResponse,
		PlainSchemas:  []string{"MemberChange", "ProjectStats"},
	}
}

func register(r *api.Router) {
	const (
		workspace = basePath + "/{workspace_id}"
		members   = workspace + "/members"
		projects  = workspace + "/projects"
	)

	addRoute(r, "GET /api/v1/auth/me", "get_me", "Get the current user", getUser)

	addRoute(r, "POST "+basePath+"/", "create_workspace",
		"Create a workspace that you own", createWorkspace, api.ReturnCreated)
	addRoute(r, "GET "+basePath+"/", "list_workspaces", "List your workspaces, oldest first", listWorkspaces)
	addRoute(r, "GET "+workspace, "get_workspace", "Get a workspace", api.WithTarget(getWorkspace))
	addRoute(r, "PATCH "+workspace, "update_workspace",
		"Update a workspace. Omitted and null fields are left unchanged", api.WithTarget(updateWorkspace))
	addRoute(r, "DELETE "+workspace, "delete_workspace", "Delete a workspace that has nothing running", deleteWorkspace)

	addRoute(r, "GET "+workspace+"/activity", "list_activity",
		"List workspace activity, newest first", api.WithTarget(listActivity))

	addRoute(r, "POST "+members, "add_member", "Add a workspace member", api.WithTarget(addMember), api.ReturnCreated)
	addRoute(r, "GET "+members, "list_members", "List workspace members", api.WithTarget(listMembers))
	addRoute(r, "PATCH "+members+"/{user_id}", "update_member_role",
		"Change a member's role", api.WithTarget(changeMember))
	addRoute(r, "DELETE "+members+"/{user_id}", "remove_member",
		"Remove a workspace member", api.WithTarget(removeMember))

	addRoute(r, "POST "+projects+"/", "create_project",
		"Create a project", api.WithTarget(createProject), api.ReturnCreated)
	addRoute(r, "GET "+projects+"/", "list_projects", "List projects, oldest first", api.WithTarget(listProjects))
	addRoute(r, "GET "+projects+"/{project_id}", "get_project", "Get a project", api.WithTarget(getProject))
	addRoute(r, "PATCH "+projects+"/{project_id}", "update_project",
		"Update a project. Omitted and null fields are left unchanged", api.WithTarget(updateProject))
	addRoute(r, "DELETE "+projects+"/{project_id}", "delete_project",
		"Delete a project that has no instances", api.WithTarget(deleteProject))
	addRoute(r, "GET "+projects+"/{project_id}/stats", "get_project_stats",
		"Get a project's run counts by status", api.WithTarget(projectStats))
}

// addRoute is like api.AddRoute, but makes validation errors include the offending input, as FastAPI's do. If pattern
// has no trailing slash, it also registers the path with one, but leaves that out of the OpenAPI document.
func addRoute[I, O any](
	r *api.Router, pattern, id, summary string,
	handle func(context.Context, *api.View, *I) (*O, error), options ...func(*huma.Operation),
) {
	withDetails := func(ctx context.Context, v *api.View, in *I) (*O, error) {
		out, err := handle(ctx, v, in)
		return out, withInput(ctx, err)
	}
	api.AddRoute(r, pattern, id, summary, withDetails, append(options, describeErrors(r))...)

	if !strings.HasSuffix(pattern, "/") {
		hidden := func(op *huma.Operation) { op.Hidden = true }
		api.AddRoute(r, pattern+"/{$}", id, summary, withDetails, append(options, hidden)...)
	}
}

// WorkspaceTarget identifies the workspace in a request's path.
type WorkspaceTarget struct {
	Workspace string `path:"workspace_id"`
}

// Find returns the workspace. It returns the same error whether the workspace is missing or the caller can't see it.
func (t WorkspaceTarget) Find(v *api.View) (*model.Workspace, error) {
	w, err := v.FindWorkspace(t.Workspace)
	return w, asNotMember(err)
}

// Paging selects a part of a list.
type Paging struct {
	Limit  int `query:"limit" minimum:"1" maximum:"100" doc:"page size (default: 50, or 10 if offset is set)"`
	Offset int `query:"offset" minimum:"0" doc:"number of items to skip (default: 0)"`
}

// Resolve implements huma.Resolver by setting the default limit. PraisonAI documents a default of 10, and callers
// that send an offset rely on that page size. PraisonAI's own client sends neither a limit nor an offset and shows
// only the first page, so such requests get a longer page.
func (p *Paging) Resolve(ctx huma.Context) []error {
	if ctx.Query("limit") != "" {
		return nil
	}

	p.Limit = 50
	if ctx.Query("offset") != "" {
		p.Limit = 10
	}
	return nil
}

// page returns the rows that p selects, each passed through convert. The result is never nil, because JSON would show
// nil as null.
func page[T, U any](rows iter.Seq[*T], p Paging, convert func(*T) U) []U {
	items := []U{}
	index := 0
	for row := range rows {
		if len(items) == p.Limit {
			break
		}
		if index >= p.Offset {
			items = append(items, convert(row))
		}
		index++
	}
	return items
}
