package crud

import (
	"cmp"
	"context"
	"time"

	"github.com/google/uuid"

	"berth/api"
	"berth/api/native"
	"berth/model"
	"berth/state"
)

// Member is a workspace member as it appears in responses.
type Member struct {
	ID        string     `json:"id" doc:"membership ID; member URLs take the user ID, not this one"`
	Workspace string     `json:"workspace_id"`
	User      string     `json:"user_id"`
	Role      model.Role `json:"role"`
	CreatedAt time.Time  `json:"created_at"`
}

func memberOf(m *model.Member) Member {
	// berth's memberships have no IDs, so derive a stable one from the workspace and the user.
	id := uuid.NewSHA1(uuid.NameSpaceURL, []byte(m.Workspace+"/"+m.User))
	return Member{ID: id.String(), Workspace: m.Workspace, User: m.User, Role: m.Role, CreatedAt: m.CreatedAt}
}

type addMemberInput struct {
	WorkspaceTarget
	Body struct {
		User string     `json:"user_id" required:"true"`
		Role model.Role `json:"role,omitempty" enum:"owner,admin,member" default:"member"`
	}
}

// MemberTarget identifies the member in a request's path.
type MemberTarget struct {
	WorkspaceTarget
	User string `path:"user_id"`
}

// MemberChange is the new role of a member.
type MemberChange struct {
	Role model.Role `json:"role" required:"true" enum:"owner,admin,member"`
}

type changeMemberInput struct {
	MemberTarget
	Body MemberChange
}

func addMember(
	ctx context.Context, v *api.View, w *model.Workspace, in *addMemberInput,
) (*api.Response[Member], error) {
	return setMember(ctx, v, w, &state.SetMember{
		Workspace: w.ID,
		User:      in.Body.User,
		Role:      cmp.Or(in.Body.Role, model.RoleMember),
		New:       true,
	})
}

func changeMember(
	ctx context.Context, v *api.View, w *model.Workspace, in *changeMemberInput,
) (*api.Response[Member], error) {
	return setMember(ctx, v, w, &state.SetMember{Workspace: w.ID, User: in.User, Role: in.Body.Role})
}

func setMember(
	ctx context.Context, v *api.View, w *model.Workspace, cmd *state.SetMember,
) (*api.Response[Member], error) {
	m, err := native.ChangeMember(ctx, v, w, cmd.User, cmd)
	if err != nil {
		return nil, err
	}
	return &api.Response[Member]{Body: memberOf(m)}, nil
}

func listMembers(
	_ context.Context, v *api.View, w *model.Workspace, _ *WorkspaceTarget,
) (*api.Response[[]Member], error) {
	members := []Member{}
	for m := range v.Members(w.ID) {
		if m.Role != "" { // an entry without a role is a blocked user, not a member
			members = append(members, memberOf(m))
		}
	}
	return &api.Response[[]Member]{Body: members}, nil
}

func removeMember(ctx context.Context, v *api.View, w *model.Workspace, in *MemberTarget) (*struct{}, error) {
	_, err := v.Propose(ctx, &state.RemoveMember{Workspace: w.ID, User: in.User})
	return nil, err
}
