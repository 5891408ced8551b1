package boltz

import (
	"cmp"
	"context"
	"strings"
	"time"

	"github.com/google/uuid"

	"berth/api"
	"berth/api/native"
	"berth/model"
	"berth/state"
)

// Workspace is a workspace in responses. Every response contains all fields.
type Workspace struct {
	ID         string          `json:"id"`
	Name       *string         `json:"name"`
	IsDefault  bool            `json:"is_default"`
	Retention  model.Retention `json:"data_retention"`
	CreatedAt  time.Time       `json:"created_at"`
	UpdatedAt  time.Time       `json:"updated_at"`
	ArchivedAt *time.Time      `json:"archived_at"`
}

type workspaceResponse = api.Response[*Workspace]

type createBoltzInput struct {
	Body struct {
		Name          *string          `json:"name,omitempty"`
		Retention     *model.Retention `json:"data_retention,omitempty" doc:"data retention period (default: 7 days)"`
		SpendingLimit *Limit           `json:"spending_limit,omitempty" doc:"spending limit (default: none)"`
	}
}

type updateBoltzInput struct {
	api.WorkspaceTarget
	Body struct {
		Name      model.Optional[string] `json:"name,omitzero" doc:"workspace name; null clears it"`
		Retention *model.Retention       `json:"data_retention,omitempty"`
	}
}

// maxRetentionDays is the longest retention that Boltz's API allows. It applies only to requests. Responses show the
// actual retention, which may have been set higher through the native API.
const maxRetentionDays = 14

var defaultRetention = model.Retention{Unit: model.RetentionDays, Value: 7}

func checkRetention(r *model.Retention) error {
	if r == nil {
		return nil
	}
	return r.Validate(maxRetentionDays)
}

func workspaceOf(w *model.Workspace) *Workspace {
	return &Workspace{
		ID:         w.ID,
		Name:       w.Name,
		IsDefault:  w.IsDefault,
		Retention:  w.Retention,
		CreatedAt:  w.CreatedAt,
		UpdatedAt:  w.UpdatedAt,
		ArchivedAt: api.NilIfZero(w.ArchivedAt),
	}
}

func createWorkspace(ctx context.Context, v *api.View, in *createBoltzInput) (*workspaceResponse, error) {
	b := &in.Body
	if err := checkRetention(b.Retention); err != nil {
		return nil, err
	}

	create := &state.CreateWorkspace{Name: b.Name, Retention: cmp.Or(b.Retention, &defaultRetention)}
	if b.SpendingLimit != nil {
		// Set the limit in the same step. The workspace has no ID yet, and none is needed here.
		create.With = b.SpendingLimit.command("")
	}
	return changeWorkspace(ctx, v, create)
}

func getWorkspace(
	_ context.Context, _ *api.View, w *model.Workspace, _ *api.WorkspaceTarget,
) (*workspaceResponse, error) {
	return &workspaceResponse{Body: workspaceOf(w)}, nil
}

func updateWorkspace(
	ctx context.Context, v *api.View, w *model.Workspace, in *updateBoltzInput,
) (*workspaceResponse, error) {
	// Ignore an unchanged retention, so that a client can send back what it has read. It may be longer than this API
	// allows, and setting it would start deleting the jobs that the workspace keeps for their files.
	retention := in.Body.Retention
	if retention != nil && *retention == w.Retention {
		retention = nil
	}
	if err := checkRetention(retention); err != nil {
		return nil, err
	}

	name := in.Body.Name
	return changeWorkspace(ctx, v, &state.UpdateWorkspace{
		ID:        w.ID,
		Name:      name.Value,
		ClearName: name.Set && name.Value == nil, // an explicit null
		Retention: retention,
	})
}

func archiveWorkspace(
	ctx context.Context, v *api.View, w *model.Workspace, _ *api.WorkspaceTarget,
) (*workspaceResponse, error) {
	return changeWorkspace(ctx, v, &state.ArchiveWorkspace{ID: w.ID})
}

func changeWorkspace(ctx context.Context, v *api.View, cmd state.Command) (*workspaceResponse, error) {
	w, err := native.ChangeWorkspace(ctx, v, cmd)
	if err != nil {
		return nil, err
	}
	return &workspaceResponse{Body: workspaceOf(w)}, nil
}

type listInput struct {
	Cursor
	Name string `query:"name" doc:"filter by name prefix (case-insensitive)"`
}

func listWorkspaces(_ context.Context, v *api.View, in *listInput) (*pageResponse[*Workspace], error) {
	after, err := parseID("after_id", in.After)
	if err != nil {
		return nil, err
	}
	before, err := parseID("before_id", in.Before)
	if err != nil {
		return nil, err
	}
	cursor := Cursor{Limit: in.Limit, After: after, Before: before}

	prefix := strings.ToLower(in.Name)
	rows := api.Filter(v.VisibleWorkspaces(), func(w *model.Workspace) bool {
		name := strings.ToLower(model.TextOf(w.Name))
		return strings.HasPrefix(name, prefix)
	})
	return newPage(rows, &cursor, func(w *model.Workspace) string { return w.ID }, workspaceOf), nil
}

// parseID returns a workspace ID in canonical form, or an empty string if text is empty. It accepts any UUID, in
// lowercase or uppercase, because the workspace may have been deleted since the client got the ID.
func parseID(field, text string) (string, error) {
	if text == "" {
		return "", nil
	}

	id, err := uuid.Parse(text)
	if err != nil {
		return "", model.InvalidField(field, "invalid workspace ID %.40q", text)
	}
	return id.String(), nil
}
