package api

import (
	"cmp"
	"context"
	"iter"
	"slices"
	"strings"

	"berth/model"
)

// WorkspacePrefix and the id or slug of a workspace may precede each path of all APIs, as in
// /w/vision/v1/workspaces. The prefix chooses a workspace for clients that can't send the header X-Berth-Workspace.
// Unlike the header, the prefix also hides the other workspaces. The prefix is no access control, because the caller can
// leave it out.
const WorkspacePrefix = "/w/"

type addressedWorkspaceKey struct{}

// WithAddressedWorkspace returns a context that stores ref, the id or slug after WorkspacePrefix in the path of a request.
func WithAddressedWorkspace(ctx context.Context, ref string) context.Context {
	return context.WithValue(ctx, addressedWorkspaceKey{}, ref)
}

// addressedWorkspace returns the ref of WithAddressedWorkspace; empty: none.
func addressedWorkspace(ctx context.Context) string {
	ref, _ := ctx.Value(addressedWorkspaceKey{}).(string)
	return ref
}

// chooseWorkspace sets v.Chosen if the address of the request names a workspace.
func (v *View) chooseWorkspace(ctx context.Context) error {
	ref := addressedWorkspace(ctx)
	if ref == "" {
		return nil
	}
	w, err := v.FindWorkspace(ref)
	if err == nil {
		v.Chosen = w.ID
	}
	return err
}

// WorkspaceChoice selects the workspace of a request to a dialect (the API of another product that berth also serves)
// whose paths have no workspace.
type WorkspaceChoice struct {
	Workspace string `header:"X-Berth-Workspace" doc:"berth workspace ID or slug; alternatively, prefix the path with /w/WORKSPACE"`
}

// Find returns the workspace for a request that needs exactly one workspace.
func (c WorkspaceChoice) Find(v *View) (*model.Workspace, error) { return v.FindWorkspace(c.Workspace) }

// FindAll returns the workspaces for a list: the chosen workspace, or all workspaces of the caller.
func (c WorkspaceChoice) FindAll(v *View) ([]*model.Workspace, error) {
	if c.Workspace == "" {
		return slices.Collect(v.VisibleWorkspaces()), nil
	}
	w, err := c.Find(v)
	return []*model.Workspace{w}, err
}

// implicitWorkspaces returns the candidates for a request that names no workspace: View.Chosen, or else the workspace of
// the caller's credential, or else the default workspace, or else the caller's HomeWorkspaces. An unsolicited
// membership never counts, or any workspace admin could break or redirect a user's scripts.
func (v *View) implicitWorkspaces() (found []*model.Workspace) {
	if id := cmp.Or(v.Chosen, v.Caller.Workspace); id != "" {
		return v.appendIfVisible(nil, v.Workspace(id))
	}
	home := v.HomeWorkspaces(v.Caller.User)
	if v.IsClusterAdmin() || slices.ContainsFunc(home, func(w *model.Workspace) bool { return w.IsDefault }) {
		home = []*model.Workspace{v.DefaultWorkspace()}
	}
	for _, w := range home {
		found = v.appendIfVisible(found, w)
	}
	return found
}

func (v *View) appendIfVisible(all []*model.Workspace, w *model.Workspace) []*model.Workspace {
	if w == nil || !v.isVisible(w) {
		return all
	}
	return append(all, w)
}

func (v *View) isVisible(w *model.Workspace) bool { return w.DeletedAt.IsZero() && v.CanSee(w.ID) }

// maxNamedWorkspaces limits the workspaces in an error message.
const maxNamedWorkspaces = 10

// FindWorkspace finds a workspace by id or slug. An empty ref selects the workspace of implicitWorkspaces. If there
// are several such workspaces, the error has CodeInvalid.
func (v *View) FindWorkspace(ref string) (*model.Workspace, error) {
	w, err := Find(v, func() *model.Workspace { return v.VisibleWorkspace(ref) })
	switch {
	case w != nil || err != nil:
		return w, err
	case ref != "" && v.Chosen != "":
		return nil, model.Errorf(model.CodeNotFound, "workspace %q not found: this URL is scoped to workspace %s", ref, v.Workspace(v.Chosen).Slug)
	case ref != "" || v.Caller.Workspace != "":
		return nil, model.Errorf(model.CodeNotFound, "workspace %q not found", cmp.Or(ref, v.Caller.Workspace)).
			Advise("To list workspaces: `berth workspace ls`")
	}

	var slugs []string
	choices := v.implicitWorkspaces()
	problem := "you belong to multiple workspaces"
	if len(choices) == 0 {
		choices = slices.DeleteFunc(slices.Collect(v.VisibleWorkspaces()), (*model.Workspace).IsArchived)
		problem = "you haven't chosen any of the workspaces you were added to"
	}

	for _, w := range choices {
		slugs = append(slugs, w.Slug)
	}

	if len(slugs) == 0 {
		return nil, model.Errorf(model.CodeNotFound, "you aren't a member of any workspace").Advise("Ask an admin to add you to one")
	}

	if len(slugs) > maxNamedWorkspaces {
		slugs = append(slugs[:maxNamedWorkspaces], "…")
	}

	return nil, model.Errorf(model.CodeInvalid, "%s (%s)", problem, strings.Join(slugs, ", ")).
		Advise("Choose one with -w %s, or in other clients, append %s%[1]s to the base URL", slugs[0], WorkspacePrefix)
}

// FindWorkspaceOfName returns the workspace in which to look up ref as a name, after no object of this kind had the id
// ref. If the request could mean several workspaces, the error has CodeNotFound.
func (v *View) FindWorkspaceOfName(kind, ref, workspaceRef string) (*model.Workspace, error) {
	w, err := v.FindWorkspace(workspaceRef)
	if model.CodeOf(err) == model.CodeInvalid {
		err = model.Errorf(model.CodeNotFound, "no %s has ID %q, and looking it up by name requires a workspace: %s", kind, ref, model.ErrorOf(err).Message)
	}
	return w, err
}

// VisibleWorkspace is FindWorkspace without errors: the result is nil for a workspace that is deleted or that the
// caller may not see.
func (v *View) VisibleWorkspace(ref string) *model.Workspace {
	var found []*model.Workspace
	if ref == "" {
		found = v.implicitWorkspaces()
	} else {
		found = v.appendIfVisible(nil, cmp.Or(v.Workspace(ref), v.WorkspaceBySlug(ref)))
	}
	if len(found) != 1 {
		return nil
	}
	return found[0]
}

// VisibleWorkspaces returns the workspaces that the caller may see, in order of id.
func (v *View) VisibleWorkspaces() iter.Seq[*model.Workspace] {
	return Filter(v.Workspaces(""), v.isVisible)
}
