package exalsius

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/google/uuid"

	"berth/api"
	"berth/api/native"
	"berth/model"
)

// exalsius and berth use different terms: an exalsius "workspace" is a model.Instance, and an exalsius
// "organization" is a model.Workspace.

type listInput struct {
	Caller
	api.WorkspaceChoice
	ClusterID string `query:"cluster_id" doc:"filter by cluster ID"`
}

type getInput struct {
	Caller
	Target
}

// Target identifies the exalsius workspace (a berth instance) in a request's path. Unlike the native API, this one
// accepts only the ID, not the name.
type Target struct {
	ID string `path:"workspace_id"`
}

// Find returns the instance that the path refers to.
func (t Target) Find(v *api.View) (*model.Instance, error) {
	if inst := v.Instance(t.ID); inst != nil && v.CanSee(inst.Workspace) {
		return inst, nil
	}
	return nil, workspaceNotFound(t.ID)
}

// named is the response to every change. It contains only the ID of the changed workspace.
type named struct {
	Body struct {
		ID string `json:"workspace_id" format:"uuid"`
	}
}

// one is the response with a single workspace.
type one struct {
	Cache string `header:"Cache-Control"`
	Body  struct {
		Workspace Workspace `json:"workspace"`
	}
}

// list is the response with several workspaces. Like named and one, its name appears in the OpenAPI document.
type list struct {
	Total int `header:"X-Total-Count"`
	Body  struct {
		Workspaces []Workspace `json:"workspaces"`
		Total      int         `json:"total" format:"int32"`
	}
}

func idResponse(inst *model.Instance, err error) (*named, error) {
	if err != nil {
		return nil, err
	}
	out := &named{}
	out.Body.ID = inst.ID
	return out, nil
}

func listWorkspaces(_ context.Context, v *api.View, in *listInput) (*list, error) {
	if in.ClusterID != "" && uuid.Validate(in.ClusterID) != nil {
		return nil, clusterNotFound(in.ClusterID)
	}

	organizations, err := in.FindAll(v)
	if err != nil {
		return nil, err
	}

	if in.ClusterID != "" && !isCluster(v, in.ClusterID) {
		organizations = nil // the filter names some other cluster, so nothing matches
	}

	out := &list{}
	out.Body.Workspaces = []Workspace{}
	for _, w := range organizations {
		for inst := range v.Instances(w.ID, "") {
			if inst.IsPart() {
				continue // list a job once, not each of its array tasks or distributed processes
			}

			// Pass no endpoints, because they contain secrets that a list must not show.
			shown := native.PresentInstance(v, inst)
			access := accessOf(shown, in.knowsSSH(), nil)
			out.Body.Workspaces = append(out.Body.Workspaces, workspaceOf(w, shown, access))
		}
	}

	slices.SortStableFunc(out.Body.Workspaces, func(a, b Workspace) int {
		return cmp.Or(a.CreatedAt.Compare(b.CreatedAt), cmp.Compare(a.ID, b.ID))
	})
	out.Total = len(out.Body.Workspaces)
	out.Body.Total = out.Total
	return out, nil
}

func getWorkspace(ctx context.Context, v *api.View, inst *model.Instance, in *getInput) (_ *one, err error) {
	// The endpoints contain secrets, so include them only for the instance's owner and the organization's managers.
	var endpoints []model.Endpoint
	if v.CheckOwner(inst) == nil {
		endpoints, err = native.InstanceEndpoints(ctx, v, inst)
		if err != nil {
			return nil, err
		}
	}

	shown := native.PresentInstance(v, inst)
	access := accessOf(shown, in.knowsSSH(), endpoints)

	out := &one{Cache: "no-store"}
	out.Body.Workspace = workspaceOf(v.Workspace(inst.Workspace), shown, access)
	return out, nil
}

func workspaceNotFound(id string) error {
	return model.Errorf(model.CodeNotFound, "workspace %q not found. To list workspaces: GET /v1/workspaces", id)
}

// withExalsiusTerms replaces native error messages about instances, because exalsius calls instances workspaces.
func withExalsiusTerms(err error, id string) error {
	switch model.CodeOf(err) {
	case model.CodeNotFound:
		return workspaceNotFound(id)
	case model.CodeDenied:
		reworded := model.Errorf(model.CodeDenied, "workspace %s belongs to another user: "+
			"only that user or an organization owner or admin can change it or read its logs", id)
		return errors.Join(reworded, err) // the client gets the first error, and err names the object for the audit log
	}
	return err
}

// commandHandler returns a request handler that changes the workspace in the path, for example by starting or stopping
// it. command builds the state change.
func commandHandler(command native.CommandBuilder) func(context.Context, *api.View, *Target) (*named, error) {
	return func(ctx context.Context, v *api.View, in *Target) (*named, error) {
		id := strings.ToLower(in.ID)
		inst, err := native.ChangeInstance(ctx, v, id, command)
		return idResponse(inst, withExalsiusTerms(err, id))
	}
}
