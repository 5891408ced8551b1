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
	User string `path:"user" doc:"name of the user"`
	api.ReadOptions
}

type removeUserInput struct {
	User       string `path:"user" doc:"name of the user"`
	KeepIssued bool   `query:"keep_issued" doc:"the API keys that the user has issued for other users and for programs stay valid"`
}

func registerUsers(r *api.Router) {
	api.AddRoute(r, "GET /users", "list-users", "List the users with memberships or API keys in the workspaces that you see, in order of name", listUsers)
	api.AddObject(r, "GET /users/{user}", "get-user", "Get a user with the memberships in the workspaces that you see", getUser)
	api.AddRoute(r, "DELETE /users/{user}", "remove-user",
		"End all access and all runs of a user. Files are kept. The header X-Berth-Notice lists what has ended", removeUser)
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
	return nil, model.Errorf(model.CodeNotFound, "there is no user %q", in.User).
		Advise("`berth member ls` shows the members of a workspace")
}

func removeUser(ctx context.Context, v *api.View, in *removeUserInput) (*struct{}, error) {
	_, err := v.Propose(ctx, &state.RemoveUser{User: in.User, KeepIssued: in.KeepIssued})
	return nil, err
}

func visibleUsers(v *api.View) []*model.User {
	all := map[string]*model.User{}
	user := func(name string) *model.User {
		if all[name] == nil {
			all[name] = &model.User{Name: name, Memberships: []model.Member{}}
		}
		return all[name]
	}
	for m := range v.Memberships("") {
		if w := v.Workspace(m.Workspace); w.DeletedAt.IsZero() && v.CanSee(w.ID) {
			u := user(m.User)
			u.Memberships = append(u.Memberships, *m)
		}
	}
	for k := range VisibleKeys(v) {
		if k.Status(v.At()) == "valid" {
			user(k.User).Keys++
		}
	}
	return slices.SortedFunc(maps.Values(all), func(a, b *model.User) int { return cmp.Compare(a.Name, b.Name) })
}
