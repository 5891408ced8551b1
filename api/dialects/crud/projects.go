package crud

import (
	"context"
	"encoding/json"
	"time"

	"berth/api"
	"berth/api/native"
	"berth/model"
	"berth/state"
)

// Project is a project as it appears in responses.
type Project struct {
	ID          string    `json:"id"`
	Workspace   string    `json:"workspace_id"`
	Title       string    `json:"title"`
	Description *string   `json:"description"`
	Icon        *string   `json:"icon"`
	Status      string    `json:"status"`
	LeadType    *string   `json:"lead_type"`
	LeadID      *string   `json:"lead_id"`
	Settings    settings  `json:"settings"`
	CreatedAt   time.Time `json:"created_at"`
}

func projectOf(p *model.Project) Project {
	return Project{
		ID:          p.ID,
		Workspace:   p.Workspace,
		Title:       p.Title,
		Description: p.Description,
		Icon:        p.Icon,
		Status:      p.Status,
		LeadType:    p.LeadType,
		LeadID:      p.LeadID,
		Settings:    settings(p.Settings),
		CreatedAt:   p.CreatedAt,
	}
}

// ProjectTarget identifies the project in a request's path.
type ProjectTarget struct {
	WorkspaceTarget
	Project string `path:"project_id"`
}

type createProjectInput struct {
	WorkspaceTarget
	Body struct {
		Title       string   `json:"title" required:"true"`
		Description *string  `json:"description,omitempty" nullable:"true"`
		Icon        *string  `json:"icon,omitempty" nullable:"true"`
		Status      *string  `json:"status,omitempty" nullable:"true" doc:"project status (default: active)"`
		LeadType    *string  `json:"lead_type,omitempty" nullable:"true" doc:"type of project lead, e.g. member or agent; stored but not used"`
		LeadID      *string  `json:"lead_id,omitempty" nullable:"true" doc:"project lead's ID; stored but not used"`
		Settings    settings `json:"settings,omitempty"`
	}
}

type updateProjectInput struct {
	ProjectTarget
	Body struct {
		Title       *string  `json:"title,omitempty" nullable:"true"`
		Description *string  `json:"description,omitempty" nullable:"true"`
		Icon        *string  `json:"icon,omitempty" nullable:"true"`
		Status      *string  `json:"status,omitempty" nullable:"true"`
		LeadType    *string  `json:"lead_type,omitempty" nullable:"true"`
		LeadID      *string  `json:"lead_id,omitempty" nullable:"true"`
		Settings    settings `json:"settings,omitempty" doc:"replaces all existing settings"`
	}
}

type listProjectsInput struct {
	WorkspaceTarget
	Paging
}

func createProject(
	ctx context.Context, v *api.View, w *model.Workspace, in *createProjectInput,
) (*api.Response[Project], error) {
	b := &in.Body
	return projectResponse(native.ChangeProject(ctx, v, w.ID, &state.CreateProject{
		Workspace:   w.ID,
		Title:       b.Title,
		Description: b.Description,
		Icon:        b.Icon,
		Status:      model.TextOf(b.Status),
		Settings:    json.RawMessage(b.Settings),
		LeadType:    b.LeadType,
		LeadID:      b.LeadID,
	}))
}

func projectResponse(p *model.Project, err error) (*api.Response[Project], error) {
	if err != nil {
		return nil, err
	}
	return &api.Response[Project]{Body: projectOf(p)}, nil
}

func listProjects(
	_ context.Context, v *api.View, w *model.Workspace, in *listProjectsInput,
) (*api.Response[[]Project], error) {
	return &api.Response[[]Project]{Body: page(v.Projects(w.ID), in.Paging, projectOf)}, nil
}

func getProject(_ context.Context, v *api.View, w *model.Workspace, in *ProjectTarget) (*api.Response[Project], error) {
	return projectResponse(native.FindProject(v, w, in.Project))
}

func updateProject(
	ctx context.Context, v *api.View, w *model.Workspace, in *updateProjectInput,
) (*api.Response[Project], error) {
	p, err := native.FindProject(v, w, in.Project)
	if err != nil {
		return nil, err
	}

	b := &in.Body
	return projectResponse(native.ChangeProject(ctx, v, w.ID, &state.UpdateProject{
		ID:          p.ID,
		Title:       b.Title,
		Description: b.Description,
		Icon:        b.Icon,
		Status:      b.Status,
		Settings:    json.RawMessage(b.Settings),
		LeadType:    b.LeadType,
		LeadID:      b.LeadID,
	}))
}

func deleteProject(ctx context.Context, v *api.View, w *model.Workspace, in *ProjectTarget) (*struct{}, error) {
	// Don't return findErr yet: if this request is a retry of a successful deletion, it must succeed again.
	// ProposeDeletion returns findErr in all other cases, and calls the function only if p was found.
	p, findErr := native.FindProject(v, w, in.Project)
	return nil, v.ProposeDeletion(ctx, findErr, func() state.Command { return &state.DeleteProject{ID: p.ID} })
}

// ProjectStats counts the runs of a project.
type ProjectStats struct {
	Total    int            `json:"total"`
	ByStatus map[string]int `json:"by_status" doc:"run counts by phase"`
}

func projectStats(
	_ context.Context, v *api.View, w *model.Workspace, in *ProjectTarget,
) (*api.Response[ProjectStats], error) {
	p, err := native.FindProject(v, w, in.Project)
	if err != nil {
		return nil, err
	}
	return &api.Response[ProjectStats]{Body: ProjectStats(*v.ProjectStats(p))}, nil
}
