package native

import (
	"context"
	"iter"
	"slices"
	"strings"

	"berth/api"
	"berth/model"
	"berth/state"
)

type createWorkspaceInput struct{ Body model.CreateWorkspaceRequest }

type workspaceInput struct {
	api.WorkspaceTarget
	api.ReadOptions
}

// workspaceListInput is the input for a paginated list of objects in a workspace.
type workspaceListInput struct {
	api.WorkspaceTarget
	api.Paging
}

type updateWorkspaceInput struct {
	api.WorkspaceTarget
	Body model.UpdateWorkspaceRequest
}

func registerWorkspaces(r *api.Router) {
	api.AddObject(r, "POST /workspaces", "create-workspace", "Create a workspace", createWorkspace, api.ReturnCreated)
	api.AddRoute(r, "GET /workspaces", "list-workspaces",
		"List workspaces, including archived ones, oldest first", listWorkspaces)
	api.AddObject(r, "GET /workspaces/{id}", "get-workspace", "Get a workspace", api.WithTarget(getWorkspace))
	api.AddObject(r, "PATCH /workspaces/{id}", "update-workspace",
		"Update a workspace. Set a limit to null to remove it", api.WithTarget(updateWorkspace), api.Conditional)
	api.AddObject(r, "POST /workspaces/{id}/archive", "archive-workspace",
		"Permanently archive a workspace and stop its runs", api.WithTarget(archiveWorkspace), api.Conditional)
	api.AddRoute(r, "DELETE /workspaces/{id}", "delete-workspace",
		"Archive a workspace and hide it from lists. Its cost history is kept", deleteWorkspace, api.Conditional)
}

func createWorkspace(ctx context.Context, v *api.View, in *createWorkspaceInput) (*model.Workspace, error) {
	req := &in.Body
	create := &state.CreateWorkspace{
		Name:        req.Name,
		Slug:        req.Slug,
		Description: req.Description,
		Settings:    req.Settings,
		Plan:        req.Plan,
		Retention:   req.Retention,
	}

	// CreateWorkspace has no fields for these settings, so it carries an update that's applied along with it. Ceilings
	// are the highest limits that the workspace's owners can set.
	setsLimits := req.WorkspaceLimitsChange != model.WorkspaceLimitsChange{}
	if setsLimits || req.KillSwitch != nil || req.IsDefault != nil || req.KeepsJobFiles != nil {
		create.With = &state.UpdateWorkspace{
			Limits:        req.LimitTable,
			Ceilings:      req.Ceilings.LimitTable,
			KillSwitch:    req.KillSwitch,
			IsDefault:     req.IsDefault,
			KeepsJobFiles: req.KeepsJobFiles,
		}
	}
	return ChangeWorkspace(ctx, v, create)
}

func listWorkspaces(_ context.Context, v *api.View, in *api.Paging) (*api.PageResponse[model.Workspace], error) {
	key := func(w *model.Workspace) string { return w.ID }
	return api.PaginateCached(v, "workspaces", in, v.VisibleWorkspaces(), key, v.WithSpending)
}

func getWorkspace(_ context.Context, v *api.View, w *model.Workspace, _ *workspaceInput) (*model.Workspace, error) {
	return v.WithSpending(w), nil
}

func updateWorkspace(
	ctx context.Context, v *api.View, w *model.Workspace, in *updateWorkspaceInput,
) (*model.Workspace, error) {
	if err := api.RefuseChanges(ctx, w, "the body refers to a different workspace", "id"); err != nil {
		return nil, err
	}

	req := &in.Body
	// The API has names for two defaults, "node" and "owner", that are stored as empty strings.
	onFault := (*model.FaultPolicy)(req.OnFault)
	if model.TextOf(req.OnFault) == "node" {
		onFault = new(model.FaultPolicy) // an empty policy defers to each node's setting
	}

	readers := (*model.ResultsAccess)(req.DefaultResultsAccess)
	if model.TextOf(req.DefaultResultsAccess) == "owner" {
		readers = new(model.ResultsOwner)
	}

	return ChangeWorkspace(ctx, v, &state.UpdateWorkspace{
		ID:                   w.ID,
		Name:                 req.Name.Value,
		ClearName:            req.Name.Set && req.Name.Value == nil,
		Slug:                 req.Slug,
		SlugUnconfirmed:      req.SlugUnconfirmed,
		Description:          req.Description,
		Settings:             req.Settings,
		Retention:            req.Retention,
		KeepsJobFiles:        req.KeepsJobFiles,
		DefaultIdleTimeout:   req.DefaultIdleTimeout,
		OnFault:              onFault,
		Pools:                req.Pools,
		Plan:                 req.Plan,
		Limits:               req.LimitTable,
		Ceilings:             req.Ceilings.LimitTable,
		KillSwitch:           req.KillSwitch,
		IsDefault:            req.IsDefault,
		DefaultResultsAccess: readers,
	})
}

func archiveWorkspace(
	ctx context.Context, v *api.View, w *model.Workspace, _ *api.WorkspaceTarget,
) (*model.Workspace, error) {
	return ChangeWorkspace(ctx, v, &state.ArchiveWorkspace{ID: w.ID})
}

// ChangeWorkspace proposes a command that creates or changes a workspace, and returns the workspace with its spending.
func ChangeWorkspace(ctx context.Context, v *api.View, cmd state.Command) (*model.Workspace, error) {
	// v.Chosen is set if the URL starts with /w/WORKSPACE. Such a request can only see that workspace, so it wouldn't
	// see a new one.
	if _, ok := cmd.(*state.CreateWorkspace); ok && v.Chosen != "" {
		return nil, model.Errorf(model.CodeDenied,
			"can't create a workspace through a URL scoped to workspace %s", v.Workspace(v.Chosen).Slug).
			Advise("Use the URL without %sWORKSPACE", api.WorkspacePrefix)
	}

	res, err := v.Propose(ctx, cmd)
	if err != nil {
		return nil, err
	}

	w, err := v.FindWorkspace(res.Object)
	if err != nil {
		return nil, err
	}
	return v.WithSpending(w), nil
}

type deleteWorkspaceInput struct {
	api.WorkspaceTarget
	LoseVolumes bool `query:"lose_volumes" doc:"delete the workspace even if it still has volumes, losing their data"`
}

func deleteWorkspace(ctx context.Context, v *api.View, in *deleteWorkspaceInput) (*struct{}, error) {
	// ProposeDeletion checks findErr, and only builds the command if the workspace was found.
	w, findErr := in.Find(v)
	return nil, v.ProposeDeletion(ctx, findErr, func() state.Command {
		return &state.DeleteWorkspace{ID: w.ID, LoseVolumes: in.LoseVolumes}
	})
}

// workspaceRows returns the rows in one workspace, or in all visible workspaces if ref is "*". They're sorted by
// workspace and then by ID.
func workspaceRows[T any](
	v *api.View, ref string, rows func(workspaceID, from string) iter.Seq[*T],
) (iter.Seq[*T], error) {
	workspaces, err := findWorkspaces(v, ref)
	if err != nil {
		return nil, err
	}
	return rowsFrom(workspaces, "", rows), nil
}

// findWorkspaces returns the workspace that ref names. If ref is "*", it returns all visible workspaces, sorted by ID.
func findWorkspaces(v *api.View, ref string) ([]*model.Workspace, error) {
	if ref == "*" {
		return slices.Collect(v.VisibleWorkspaces()), nil
	}
	w, err := v.FindWorkspace(ref)
	if err != nil {
		return nil, err
	}
	return []*model.Workspace{w}, nil
}

// rowKey returns the sort key for a row in a list that spans several workspaces.
func rowKey(workspaceID, id string) string { return workspaceID + " " + id }

// rowsFrom returns the rows in the given workspaces, starting at the row whose rowKey is key. It calls rows for each
// workspace, passing the ID of the first row to return.
func rowsFrom[T any](
	workspaces []*model.Workspace, key string, rows func(workspaceID, from string) iter.Seq[*T],
) iter.Seq[*T] {
	firstWorkspace, firstID, _ := strings.Cut(key, " ")
	return func(yield func(*T) bool) {
		for _, w := range workspaces {
			if w.ID < firstWorkspace {
				continue
			}

			from := ""
			if w.ID == firstWorkspace {
				from = firstID
			}
			for row := range rows(w.ID, from) {
				if !yield(row) {
					return
				}
			}
		}
	}
}
