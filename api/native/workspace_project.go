package native

import (
	"context"
	"slices"

	"berth/api"
	"berth/model"
	"berth/state"
)

// ProjectTarget identifies a project in a request's path.
type ProjectTarget struct {
	api.Target
	Project string `path:"project" doc:"project ID or title"`
}

// Find returns the project.
func (t ProjectTarget) Find(v *api.View) (*model.Project, error) {
	w, err := v.FindWorkspace(t.ID)
	if err != nil {
		return nil, err
	}
	return FindProject(v, w, t.Project)
}

type projectInput struct {
	ProjectTarget
	api.ReadOptions
}

type createProjectInput struct {
	api.WorkspaceTarget
	Body model.CreateProjectRequest
}

type updateProjectInput struct {
	ProjectTarget
	Body model.UpdateProjectRequest
}

func registerProjects(r *api.Router) {
	const projectPath = "/workspaces/{id}/projects/{project}"
	api.AddRoute(r, "GET /workspaces/{id}/projects", "list-projects",
		"List projects in a workspace, oldest first", api.WithTarget(listProjects))
	api.AddObject(r, "POST /workspaces/{id}/projects", "create-project",
		"Create a project", api.WithTarget(createProject), api.ReturnCreated)
	api.AddObject(r, "GET "+projectPath, "get-project", "Get a project", api.WithTarget(getProject))
	api.AddObject(r, "PATCH "+projectPath, "update-project",
		"Update a project", api.WithTarget(updateProject), api.Conditional)
	api.AddRoute(r, "DELETE "+projectPath, "delete-project",
		"Delete a project that has no instances", deleteProject, api.Conditional)
	api.AddObject(r, "GET "+projectPath+"/stats", "get-project-stats",
		"Count a project's runs by phase", api.WithTarget(projectStats))
}

// FindProject finds a project in a workspace by ID or title. Titles don't have to be unique, so it fails with
// CodeConflict if several projects match.
func FindProject(v *api.View, w *model.Workspace, ref string) (*model.Project, error) {
	var named []*model.Project // the projects whose title is ref, set by the lookup below
	p, err := api.Find(v, func() *model.Project {
		if p := v.Project(ref); p != nil && p.Workspace == w.ID {
			return p
		}

		hasTitle := func(p *model.Project) bool { return p.Title == ref }
		named = slices.Collect(api.Filter(v.Projects(w.ID), hasTitle))
		if len(named) > 0 {
			return named[0]
		}
		return nil
	})

	switch {
	case err != nil:
		return nil, err
	case len(named) > 1:
		return nil, model.Errorf(model.CodeConflict, "workspace %s has multiple projects named %q", w.Slug, ref).
			Advise("Specify the project by ID. To list IDs: `berth project ls -o wide`")
	case p == nil:
		return nil, model.Errorf(model.CodeNotFound, "project %q not found in workspace %s", ref, w.Slug).
			Advise("To list projects: `berth project ls`")
	}
	return p, nil
}

// findProjectID returns the ID of the project that a request's project field names, or an empty ID if ref is empty.
func findProjectID(v *api.View, w *model.Workspace, ref string) (string, error) {
	if ref == "" {
		return "", nil
	}
	p, err := FindProject(v, w, ref)
	if err != nil {
		return "", AsInvalidField("project", err)
	}
	return p.ID, nil
}

func listProjects(
	_ context.Context, v *api.View, w *model.Workspace, in *workspaceListInput,
) (*api.PageResponse[model.Project], error) {
	key := func(p *model.Project) string { return p.ID }
	return api.Paginate(v, "projects of "+w.ID, &in.Paging, v.Projects(w.ID), key)
}

func createProject(
	ctx context.Context, v *api.View, w *model.Workspace, in *createProjectInput,
) (*model.Project, error) {
	req := &in.Body
	return ChangeProject(ctx, v, w.ID, &state.CreateProject{
		Workspace:   w.ID,
		Title:       req.Title,
		Description: req.Description,
		Icon:        req.Icon,
		Status:      req.Status,
		Settings:    req.Settings,
		LeadType:    req.LeadType,
		LeadID:      req.LeadID,
	})
}

// ChangeProject proposes a command that creates or changes a project in a workspace, and returns the project.
func ChangeProject(ctx context.Context, v *api.View, workspaceID string, cmd state.Command) (*model.Project, error) {
	res, err := v.Propose(ctx, cmd)
	if err != nil {
		return nil, err
	}

	// This fails if another request has already deleted the project.
	target := ProjectTarget{Target: api.Target{ID: workspaceID}, Project: res.Object}
	return target.Find(v)
}

func getProject(_ context.Context, _ *api.View, p *model.Project, _ *projectInput) (*model.Project, error) {
	return p, nil
}

func updateProject(ctx context.Context, v *api.View, p *model.Project, in *updateProjectInput) (*model.Project, error) {
	if err := api.RefuseChanges(ctx, p, "a project's ID and workspace are permanent", "id", "workspace"); err != nil {
		return nil, err
	}

	req := &in.Body
	return ChangeProject(ctx, v, p.Workspace, &state.UpdateProject{
		ID:          p.ID,
		Title:       req.Title,
		Description: req.Description,
		Icon:        req.Icon,
		Status:      req.Status,
		Settings:    req.Settings,
		LeadType:    req.LeadType,
		LeadID:      req.LeadID,
	})
}

func deleteProject(ctx context.Context, v *api.View, in *ProjectTarget) (*struct{}, error) {
	// ProposeDeletion handles findErr, and only calls the function if the project was found.
	p, findErr := in.Find(v)
	return nil, v.ProposeDeletion(ctx, findErr, func() state.Command { return &state.DeleteProject{ID: p.ID} })
}

func projectStats(_ context.Context, v *api.View, p *model.Project, _ *projectInput) (*model.ProjectStats, error) {
	return v.ProjectStats(p), nil
}
