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
	b := &in.Body
	create := &state.CreateWorkspace{
		Name:        b.Name,
		Slug:        b.Slug,
		Description: b.Description,
		Settings:    b.Settings,
		Plan:        b.Plan,
		Retention:   b.Retention,
	}

	// These settings are applied as an update within the same command. Ceilings are the highest limits that the
	// workspace's owners can set.
	setsLimits := b.WorkspaceLimitsChange != model.WorkspaceLimitsChange{}
	if setsLimits || b.KillSwitch != nil || b.IsDefault != nil {
		create.With = &state.UpdateWorkspace{
			Limits:     b.LimitTable,
			Ceilings:   b.Ceilings.LimitTable,
			KillSwitch: b.KillSwitch,
			IsDefault:  b.IsDefault,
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

	b := &in.Body
	onFault := (*model.FaultPolicy)(b.OnFault)
	if model.TextOf(b.OnFault) == "node" {
		onFault = new(model.FaultPolicy) // an empty policy defers to each node's setting
	}

	readers := (*model.ResultsAccess)(b.DefaultResultsAccess)
	if model.TextOf(b.DefaultResultsAccess) == "owner" {
		readers = new(model.ResultsOwner)
	}

	return ChangeWorkspace(ctx, v, &state.UpdateWorkspace{
		ID:                   w.ID,
		Name:                 b.Name.Value,
		ClearName:            b.Name.Set && b.Name.Value == nil,
		Slug:                 b.Slug,
		SlugUnconfirmed:      b.SlugUnconfirmed,
		Description:          b.Description,
		Settings:             b.Settings,
		Retention:            b.Retention,
		DefaultIdleTimeout:   b.DefaultIdleTimeout,
		OnFault:              onFault,
		Pools:                b.Pools,
		Plan:                 b.Plan,
		Limits:               b.LimitTable,
		Ceilings:             b.Ceilings.LimitTable,
		KillSwitch:           b.KillSwitch,
		IsDefault:            b.IsDefault,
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
	// v.Chosen is set if the URL starts with /w/WORKSPACE. Such a request couldn't see the new workspace.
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

// rowsFrom returns the rows in the given workspaces, starting at the one whose rowKey is key. The rows function returns
// a single workspace's rows, starting at the ID from.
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
