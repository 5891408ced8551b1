package native

import (
	"context"

	"berth/api"
	"berth/model"
)

// maxIdentityWorkspaces limits how many workspaces an Identity lists. Only cluster admins can see that many.
const maxIdentityWorkspaces = 1000

func registerIdentity(r *api.Router) {
	api.AddObject(r, "GET /me", "get-me", "Get your username and your role in each workspace", getIdentity)
	api.AddObject(r, "POST /login-codes", "create-login-code",
		"Create a one-time code for signing in to the web UI", api.Once(createLoginCode), api.ReturnCreated)
}

func getIdentity(_ context.Context, v *api.View, _ *api.ReadOptions) (*model.Identity, error) {
	me := &model.Identity{
		User:         v.Caller.User,
		ClusterAdmin: v.IsClusterAdmin(),
		ReadOnly:     v.Caller.ReadOnly,
		ReadContents: v.Caller.CheckContents() == nil,
		Workspaces:   []model.WorkspaceRole{},
	}

	for w := range v.VisibleWorkspaces() {
		if len(me.Workspaces) == maxIdentityWorkspaces {
			me.HasMore = true
			break
		}

		me.Workspaces = append(me.Workspaces, model.WorkspaceRole{
			ID:        w.ID,
			Slug:      w.Slug,
			Name:      w.Name,
			IsDefault: w.IsDefault,
			Archived:  w.IsArchived(),
			Role:      v.RoleOf(v.Caller.StateCaller(), w.ID),
		})
	}

	// An empty reference selects the workspace that requests use when they don't name one.
	if w := v.VisibleWorkspace(""); w != nil {
		me.ImplicitWorkspace = w.Slug
	}

	// A caller with a run token is a process inside an instance. Describe that instance, and leave out the colors that
	// clients use to display users.
	if run := v.Run(v.Caller.Run); run != nil {
		name, _ := nameOfRun(v, run)
		me.Instance = &model.CallingInstance{
			Name:    name,
			Image:   run.Spec.Image,
			Secrets: run.Spec.Secrets,
			Shares:  run.Spec.Shares,
		}
		return me, nil
	}

	me.Colors = memberColors(v, me.Workspaces)
	return me, nil
}

// maxIdentityColors limits how many users an Identity lists colors for.
const maxIdentityColors = 1000

// memberColors maps each member of the workspaces to a color number, which clients use to display that user.
func memberColors(v *api.View, workspaces []model.WorkspaceRole) map[string]int {
	colors := map[string]int{}
	for _, w := range workspaces {
		for m := range v.Members(w.ID) {
			if len(colors) == maxIdentityColors {
				return colors
			}
			// An entry without a role is a blocked user, not a member.
			if m.Role != "" {
				colors[m.User] = m.Color
			}
		}
	}
	return colors
}

func createLoginCode(ctx context.Context, v *api.View, _ *struct{}) (*model.LoginCode, error) {
	v.MarkSecret() // turns off caching and compression for the response
	return v.Gate.NewLoginCode(ctx)
}
