package crud

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"time"

	"github.com/danielgtaylor/huma/v2"

	"berth/api"
	"berth/api/native"
	"berth/model"
	"berth/state"
)

// Workspace is a workspace as it appears in responses.
type Workspace struct {
	ID          string    `json:"id"`
	Name        string    `json:"name"`
	Slug        string    `json:"slug"`
	Description *string   `json:"description"`
	Settings    settings  `json:"settings"`
	CreatedAt   time.Time `json:"created_at"`
}

func workspaceOf(w *model.Workspace) Workspace {
	return Workspace{
		ID:          w.ID,
		Name:        cmp.Or(model.TextOf(w.Name), w.Slug),
		Slug:        w.Slug,
		Description: w.Description,
		Settings:    settings(w.Settings),
		CreatedAt:   w.CreatedAt,
	}
}

type createInput struct {
	Body struct {
		Name        string   `json:"name" required:"true"`
		Slug        *string  `json:"slug,omitempty" nullable:"true" doc:"lowercase letters, digits, hyphens and underscores; a suffix is added if it's taken (default: derived from the name)"`
		Description *string  `json:"description,omitempty" nullable:"true"`
		Settings    settings `json:"settings,omitempty"`
	}
}

type updateInput struct {
	WorkspaceTarget
	Body struct {
		Name        *string  `json:"name,omitempty" nullable:"true"`
		Slug        *string  `json:"slug,omitempty" nullable:"true"`
		Description *string  `json:"description,omitempty" nullable:"true"`
		Settings    settings `json:"settings,omitempty" doc:"replaces all existing settings"`
	}
}

func createWorkspace(ctx context.Context, v *api.View, in *createInput) (*api.Response[Workspace], error) {
	b := &in.Body
	return changeWorkspace(ctx, v, &state.CreateWorkspace{
		Name:        &b.Name,
		Slug:        model.TextOf(b.Slug),
		AdjustSlug:  true, // add a suffix if the slug is taken
		Description: b.Description,
		Settings:    json.RawMessage(b.Settings),
	})
}

func changeWorkspace(ctx context.Context, v *api.View, cmd state.Command) (*api.Response[Workspace], error) {
	w, err := native.ChangeWorkspace(ctx, v, cmd)
	if err != nil {
		return nil, err
	}
	return &api.Response[Workspace]{Body: workspaceOf(w)}, nil
}

func listWorkspaces(_ context.Context, v *api.View, in *Paging) (*api.Response[[]Workspace], error) {
	return &api.Response[[]Workspace]{Body: page(v.VisibleWorkspaces(), *in, workspaceOf)}, nil
}

func getWorkspace(
	_ context.Context, _ *api.View, w *model.Workspace, _ *WorkspaceTarget,
) (*api.Response[Workspace], error) {
	return &api.Response[Workspace]{Body: workspaceOf(w)}, nil
}

func updateWorkspace(
	ctx context.Context, v *api.View, w *model.Workspace, in *updateInput,
) (*api.Response[Workspace], error) {
	b := &in.Body
	return changeWorkspace(ctx, v, &state.UpdateWorkspace{
		ID:          w.ID,
		Name:        b.Name,
		Slug:        b.Slug,
		Description: b.Description,
		Settings:    json.RawMessage(b.Settings),
	})
}

func deleteWorkspace(ctx context.Context, v *api.View, in *WorkspaceTarget) (*struct{}, error) {
	// Don't return findErr yet: if this request is a retry of a successful deletion, it must succeed again.
	// ProposeDeletion returns findErr in all other cases, and calls the function only if w was found.
	w, findErr := in.Find(v)
	err := v.ProposeDeletion(ctx, findErr, func() state.Command {
		// Idle makes the deletion fail while the workspace has active or pending runs.
		return &state.DeleteWorkspace{ID: w.ID, Idle: true}
	})

	// This API returns 403 for a missing workspace, even if it was deleted after Find.
	return nil, asNotMember(err)
}

// settings is an arbitrary JSON object supplied by the client. It's nil if the value was absent or null.
type settings json.RawMessage

// Schema implements huma.SchemaProvider.
func (settings) Schema(huma.Registry) *huma.Schema {
	return &huma.Schema{Type: huma.TypeObject, AdditionalProperties: true, Nullable: true}
}

// UnmarshalJSON stores the raw JSON.
func (s *settings) UnmarshalJSON(text []byte) error {
	*s = bytes.Clone(text)
	if string(text) == "null" {
		*s = nil
	}
	return nil
}

// MarshalJSON writes {} for nil.
func (s settings) MarshalJSON() ([]byte, error) {
	if len(s) == 0 {
		return []byte("{}"), nil
	}
	return s, nil
}
