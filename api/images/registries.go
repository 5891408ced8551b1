package images

import (
	"context"

	"berth/api"
	"berth/model"
	"berth/state"
)

type registryInput struct {
	Host string `path:"host" doc:"registry host, e.g. ghcr.io or registry.lab:5000"`
	api.ReadOptions
}

type setRegistryInput struct {
	Host string `path:"host" doc:"registry host, e.g. ghcr.io or registry.lab:5000"`
	Body model.SetRegistryLoginRequest
}

type removeRegistryInput struct {
	Host string `path:"host"`
}

func registerRegistries(r *api.Router) {
	api.AddRoute(r, "GET /registries", "list-registries", "List registry credentials, sorted by host", listRegistries)
	api.AddObject(r, "GET /registries/{host}", "get-registry",
		"Get registry credentials, without the password", getRegistry)
	api.AddObject(r, "PUT /registries/{host}", "set-registry", "Set registry credentials", setRegistry, api.Conditional)
	api.AddRoute(r, "DELETE /registries/{host}", "delete-registry",
		"Delete registry credentials", removeRegistry, api.Conditional)
}

func listRegistries(_ context.Context, v *api.View, in *api.Paging) (*api.PageResponse[model.Registry], error) {
	if err := v.RequireClusterAdmin("view registry credentials"); err != nil {
		return nil, err
	}
	return api.Paginate(v, "registries", in, v.Registries(), func(login *model.Registry) string { return login.Host })
}

func getRegistry(_ context.Context, v *api.View, in *registryInput) (*model.Registry, error) {
	if err := v.RequireClusterAdmin("view registry credentials"); err != nil {
		return nil, err
	}
	if login := v.Registry(in.Host); login != nil {
		return login, nil
	}
	return nil, model.Errorf(model.CodeNotFound, "no credentials found for registry %q", in.Host).
		Advise("To list registries: `berth admin registry ls`")
}

// setRegistry stores a registry's credentials. The password is encrypted first, so it never appears in plain text in a
// response or the Raft log.
func setRegistry(ctx context.Context, v *api.View, in *setRegistryInput) (*model.Registry, error) {
	if in.Body.Password == "" {
		return nil, model.InvalidField("password", "is required")
	}
	sealed, err := v.Service.Cluster.Seal(model.NewSecret(in.Body.Password))
	if err != nil {
		return nil, err
	}

	cmd := &state.SetRegistry{Host: in.Host, Username: in.Body.Username, Password: sealed}
	if _, err := v.Propose(ctx, cmd); err != nil {
		return nil, err
	}
	return getRegistry(ctx, v, &registryInput{Host: in.Host})
}

func removeRegistry(ctx context.Context, v *api.View, in *removeRegistryInput) (*struct{}, error) {
	_, err := v.Propose(ctx, &state.RemoveRegistry{Host: in.Host})
	return nil, err
}
