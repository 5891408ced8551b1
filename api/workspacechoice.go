package api

import (
	"cmp"
	"context"
	"iter"
	"slices"
	"strings"

	"berth/model"
)

// WorkspacePrefix can precede any path in any API, followed by a workspace ID or slug, as in /w/vision/v1/workspaces.
// It chooses a workspace for clients that can't send the X-Berth-Workspace header. Unlike the header, it also hides all
// other workspaces. It isn't access control, though, because the caller can simply leave it out.
const WorkspacePrefix = "/w/"

type addressedWorkspaceKey struct{}

// WithAddressedWorkspace returns a context that carries ref, the ID or slug that follows WorkspacePrefix in the
// request's path.
func WithAddressedWorkspace(ctx context.Context, ref string) context.Context {
	return context.WithValue(ctx, addressedWorkspaceKey{}, ref)
}

// addressedWorkspace returns the ref stored by WithAddressedWorkspace, or "" if there is none.
func addressedWorkspace(ctx context.Context) string {
	ref, _ := ctx.Value(addressedWorkspaceKey{}).(string)
	return ref
}

// chooseWorkspace sets v.Chosen if the request's path names a workspace.
func (v *View) chooseWorkspace(ctx context.Context) error {
	ref := addressedWorkspace(ctx)
	if ref == "" {
		return nil
	}

	w, err := v.FindWorkspace(ref)
	if err != nil {
		return err
	}
	v.Chosen = w.ID
	return nil
}

// WorkspaceChoice selects the workspace for a request to a Dialect whose paths don't include one.
type WorkspaceChoice struct {
	Workspace string `header:"X-Berth-Workspace" doc:"berth workspace ID or slug; alternatively, prefix the path with /w/WORKSPACE"`
}

// Find returns the workspace for a request that needs exactly one workspace.
func (c WorkspaceChoice) Find(v *View) (*model.Workspace, error) { return v.FindWorkspace(c.Workspace) }

// FindAll returns the workspaces for a list: the chosen workspace, or else every workspace that the caller can see.
func (c WorkspaceChoice) FindAll(v *View) ([]*model.Workspace, error) {
	if c.Workspace == "" {
		return slices.Collect(v.VisibleWorkspaces()), nil
	}
	w, err := c.Find(v)
	return []*model.Workspace{w}, err
}

// implicitWorkspaces returns the candidates for a request that doesn't name a workspace. It uses the first of these
// that applies:
//
//  1. The workspace in the URL (View.Chosen).
//  2. The workspace that the caller's credential is restricted to.
//  3. The default workspace, if the caller is a cluster admin or it's one of their home workspaces.
//  4. The caller's home workspaces: those that they created, accepted, or were added to by a cluster admin.
//
// Other memberships never count. Otherwise any workspace admin could break or redirect a user's scripts by adding the
// user to a workspace.
func (v *View) implicitWorkspaces() (found []*model.Workspace) {
	if id := cmp.Or(v.Chosen, v.Caller.Workspace); id != "" {
		return v.appendIfVisible(nil, v.Workspace(id))
	}

	home := v.HomeWorkspaces(v.Caller.User)
	inDefault := slices.ContainsFunc(home, func(w *model.Workspace) bool { return w.IsDefault })
	if v.IsClusterAdmin() || inDefault {
		home = []*model.Workspace{v.DefaultWorkspace()}
	}

	for _, w := range home {
		found = v.appendIfVisible(found, w)
	}
	return found
}

func (v *View) appendIfVisible(list []*model.Workspace, w *model.Workspace) []*model.Workspace {
	if w == nil || !v.isVisible(w) {
		return list
	}
	return append(list, w)
}

func (v *View) isVisible(w *model.Workspace) bool { return w.DeletedAt.IsZero() && v.CanSee(w.ID) }

// maxNamedWorkspaces limits how many workspaces an error message lists.
const maxNamedWorkspaces = 10

// FindWorkspace finds a workspace by ID or slug. If ref is empty, it returns the only one of implicitWorkspaces, or a
// CodeInvalid error if the caller has to choose.
func (v *View) FindWorkspace(ref string) (*model.Workspace, error) {
	w, err := Find(v, func() *model.Workspace { return v.VisibleWorkspace(ref) })
	if w != nil || err != nil {
		return w, err
	}

	if ref != "" && v.Chosen != "" {
		return nil, model.Errorf(model.CodeNotFound, "workspace %q not found: this URL is scoped to workspace %s",
			ref, v.Workspace(v.Chosen).Slug)
	}
	if ref != "" || v.Caller.Workspace != "" {
		return nil, model.Errorf(model.CodeNotFound, "workspace %q not found", cmp.Or(ref, v.Caller.Workspace)).
			Advise("To list workspaces: `berth workspace ls`")
	}

	// The request doesn't name a workspace, and there's no obvious one. List the caller's choices.
	choices := v.implicitWorkspaces()
	problem := "you belong to multiple workspaces"
	if len(choices) == 0 {
		choices = slices.Collect(v.VisibleWorkspaces())
		choices = slices.DeleteFunc(choices, (*model.Workspace).IsArchived)
		problem = "you haven't chosen any of the workspaces you were added to"
	}
	if len(choices) == 0 {
		return nil, model.Errorf(model.CodeNotFound, "you aren't a member of any workspace").
			Advise("Ask an admin to add you to one")
	}

	var slugs []string
	for _, w := range choices {
		slugs = append(slugs, w.Slug)
	}
	if len(slugs) > maxNamedWorkspaces {
		slugs = append(slugs[:maxNamedWorkspaces], "…")
	}

	return nil, model.Errorf(model.CodeInvalid, "%s (%s)", problem, strings.Join(slugs, ", ")).
		Advise("Choose one with -w %s, or in other clients, append %s%[1]s to the base URL", slugs[0], WorkspacePrefix)
}

// FindWorkspaceOfName returns the workspace in which to look up ref as a name, once looking it up as an ID has failed.
// kind is the type of object, for the error message. If the workspace is ambiguous, the error has CodeNotFound.
func (v *View) FindWorkspaceOfName(kind, ref, workspaceRef string) (*model.Workspace, error) {
	w, err := v.FindWorkspace(workspaceRef)
	if model.CodeOf(err) == model.CodeInvalid {
		return w, model.Errorf(model.CodeNotFound,
			"no %s has ID %q, and looking it up by name requires a workspace: %s",
			kind, ref, model.ErrorOf(err).Message)
	}
	return w, err
}

// VisibleWorkspace is like FindWorkspace, but returns nil instead of an error, for example if the workspace is deleted
// or the caller can't see it.
func (v *View) VisibleWorkspace(ref string) *model.Workspace {
	var found []*model.Workspace
	if ref == "" {
		found = v.implicitWorkspaces()
	} else {
		w := cmp.Or(v.Workspace(ref), v.WorkspaceBySlug(ref))
		found = v.appendIfVisible(nil, w)
	}

	if len(found) != 1 {
		return nil
	}
	return found[0]
}

// VisibleWorkspaces returns the workspaces that the caller can see, sorted by ID.
func (v *View) VisibleWorkspaces() iter.Seq[*model.Workspace] {
	return Filter(v.Workspaces(""), v.isVisible)
}
