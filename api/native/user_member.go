package native

import (
	"cmp"
	"context"

	"berth/api"
	"berth/model"
	"berth/state"
)

// MemberTarget identifies a workspace and one of its users in a request's path.
type MemberTarget struct {
	api.WorkspaceTarget
	User string `path:"user" minLength:"1" doc:"username"`
}

type memberInput struct {
	MemberTarget
	api.ReadOptions
}

type addMemberInput struct {
	api.WorkspaceTarget
	Body model.AddMemberRequest
}

type changeMemberInput struct {
	MemberTarget
	Body model.UpdateMemberRequest
}

func registerMembers(r *api.Router) {
	api.AddRoute(r, "GET /workspaces/{id}/members", "list-members",
		"List workspace members and blocked users, sorted by name", api.WithTarget(listMembers))
	api.AddObject(r, "POST /workspaces/{id}/members", "add-member",
		"Add a user to a workspace", api.WithTarget(addMember), api.ReturnCreated)
	api.AddObject(r, "GET /workspaces/{id}/members/{user}", "get-member",
		"Get a workspace member or blocked user", api.WithTarget(getMember))
	api.AddObject(r, "PATCH /workspaces/{id}/members/{user}", "update-member",
		"Change a member's role", api.WithTarget(changeMember))
	api.AddRoute(r, "DELETE /workspaces/{id}/members/{user}", "remove-member",
		"Remove a user from a workspace and stop their runs. The X-Berth-Notice header lists what was revoked or stopped",
		api.WithTarget(removeMember))
	api.AddObject(r, "POST /workspaces/{id}/members/{user}/block", "block-user",
		"Block a user from starting runs in a workspace. Running instances aren't affected", setBlocked(true))
	api.AddObject(r, "POST /workspaces/{id}/members/{user}/unblock", "unblock-user",
		"Allow a blocked user to start runs again", setBlocked(false))
}

func listMembers(
	_ context.Context, v *api.View, w *model.Workspace, in *workspaceListInput,
) (*api.PageResponse[model.Member], error) {
	key := func(m *model.Member) string { return m.User }
	return api.Paginate(v, "members of "+w.ID, &in.Paging, v.Members(w.ID), key)
}

func getMember(_ context.Context, v *api.View, w *model.Workspace, in *memberInput) (*model.Member, error) {
	if m := v.Member(w.ID, in.User); m != nil {
		return m, nil
	}
	return nil, model.Errorf(model.CodeNotFound, "%q isn't a member of workspace %s", in.User, w.Slug).
		Advise("To list members: `berth member ls`")
}

func addMember(ctx context.Context, v *api.View, w *model.Workspace, in *addMemberInput) (*model.Member, error) {
	cmd := &state.SetMember{
		Workspace: w.ID,
		User:      in.Body.User,
		Role:      cmp.Or(in.Body.Role, model.RoleMember),
		New:       true,
		NewLogin:  in.Body.NewLogin,
	}
	return ChangeMember(ctx, v, w, cmd.User, cmd)
}

// changeMember handles a PATCH request, which can only change a member's role.
func changeMember(ctx context.Context, v *api.View, w *model.Workspace, in *changeMemberInput) (*model.Member, error) {
	if m := v.Member(w.ID, in.User); m != nil {
		const advice = "add, remove, block or unblock the member instead"
		if err := api.RefuseChanges(ctx, m, advice, "workspace", "user", "blocked"); err != nil {
			return nil, err
		}
	}
	return ChangeMember(ctx, v, w, in.User, &state.SetMember{Workspace: w.ID, User: in.User, Role: in.Body.Role})
}

// ChangeMember proposes a command for a user in a workspace, and returns the updated member. If the user is no longer a
// member, the result has no role.
func ChangeMember(
	ctx context.Context, v *api.View, w *model.Workspace, user string, cmd state.Command,
) (*model.Member, error) {
	_, err := v.Propose(ctx, cmd)
	member := v.Member(w.ID, user)
	if member == nil {
		member = &model.Member{Workspace: w.ID, User: user}
	}
	return member, err
}

func removeMember(ctx context.Context, v *api.View, w *model.Workspace, in *MemberTarget) (*struct{}, error) {
	_, err := v.Propose(ctx, &state.RemoveMember{Workspace: w.ID, User: in.User})
	return nil, err
}

// setBlocked returns the handler that blocks or unblocks a user.
func setBlocked(blocked bool) func(context.Context, *api.View, *MemberTarget) (*model.Member, error) {
	handle := func(ctx context.Context, v *api.View, w *model.Workspace, in *MemberTarget) (*model.Member, error) {
		return ChangeMember(ctx, v, w, in.User, &state.BlockUser{Workspace: w.ID, User: in.User, Blocked: blocked})
	}
	return api.WithTarget(handle)
}
