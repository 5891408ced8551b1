package native

import (
	"cmp"
	"context"
	"maps"
	"slices"

	"berth/api"
	"berth/model"
	"berth/state"
)

type userInput struct {
	User string `path:"user" doc:"username"`
	api.ReadOptions
}

type removeUserInput struct {
	User       string `path:"user" doc:"username"`
	KeepIssued bool   `query:"keep_issued" doc:"don't revoke API keys that the user issued for other users or for automation"`
}

type reinstateUserInput struct {
	User string `path:"user" doc:"username"`
}

func registerUsers(r *api.Router) {
	api.AddRoute(r, "GET /users", "list-users",
		"List users in workspaces you can access (all users for cluster admins), sorted by name", listUsers)
	api.AddObject(r, "GET /users/{user}", "get-user",
		"Get a user and their memberships in workspaces you can access", getUser)
	api.AddRoute(r, "DELETE /users/{user}", "remove-user",
		"Revoke a user's access and stop all their runs. Files are kept. The X-Berth-Notice header lists what was revoked or stopped",
		removeUser)
	api.AddObject(r, "POST /users/{user}/reinstate", "reinstate-user",
		"Allow a removed user to be added or to sign in again. They get their earlier costs and blocks back", reinstateUser)
}

func listUsers(_ context.Context, v *api.View, in *api.Paging) (*api.PageResponse[model.User], error) {
	return api.Paginate(v, "users", in, slices.Values(visibleUsers(v)), func(u *model.User) string { return u.Name })
}

func getUser(_ context.Context, v *api.View, in *userInput) (*model.User, error) {
	for _, u := range visibleUsers(v) {
		if u.Name == in.User {
			return u, nil
		}
	}
	return nil, model.Errorf(model.CodeNotFound, "user %q not found", in.User).
		Advise("To list workspace members: `berth member ls`")
}

func removeUser(ctx context.Context, v *api.View, in *removeUserInput) (*struct{}, error) {
	_, err := v.Propose(ctx, &state.RemoveUser{User: in.User, KeepIssued: in.KeepIssued})
	return nil, err
}

func reinstateUser(ctx context.Context, v *api.View, in *reinstateUserInput) (*model.User, error) {
	if _, err := v.Propose(ctx, &state.ReinstateUser{User: in.User}); err != nil {
		return nil, err
	}
	return &model.User{Name: in.User, Memberships: []model.Member{}}, nil
}

// visibleUsers returns the users that the caller can see, sorted by name. Each one only includes the memberships and
// API keys that the caller can see.
func visibleUsers(v *api.View) []*model.User {
	users := map[string]*model.User{}
	findOrAdd := func(name string) *model.User {
		if users[name] == nil {
			users[name] = &model.User{Name: name, Memberships: []model.Member{}}
		}
		return users[name]
	}

	// Cluster admins see every user, unless the URL limits the request to a single workspace.
	scopedByURL := v.Chosen != ""
	if v.Caller.Role == model.RoleClusterAdmin && !scopedByURL {
		for name := range v.UserNames() {
			findOrAdd(name)
		}
	}

	for m := range v.Memberships("" /* all users */) {
		if w := v.Workspace(m.Workspace); w.DeletedAt.IsZero() && v.CanSee(w.ID) {
			u := findOrAdd(m.User)
			u.Memberships = append(u.Memberships, *m)
		}
	}

	for k := range VisibleKeys(v) {
		if k.Status(v.At()) == "valid" {
			findOrAdd(k.User).Keys++
		}
	}
	return slices.SortedFunc(maps.Values(users), func(a, b *model.User) int { return cmp.Compare(a.Name, b.Name) })
}
