package boltz

import (
	"cmp"
	"context"

	"berth/api"
	"berth/model"
)

// Caller describes a request's credentials. In Boltz, callers belong to organizations; here the cluster is the only
// organization. The first group of optional fields is set for an API key, and the second for a user.
type Caller struct {
	Type     string `json:"principal_type" enum:"api_key,user"`
	Selected string `json:"selected_organization_id" doc:"cluster ID"`

	Key              string                 `json:"api_key_id,omitempty"`
	KeyType          string                 `json:"key_type,omitempty" enum:"admin,workspace"`
	Mode             string                 `json:"mode,omitempty" enum:"live,test" doc:"key mode; test keys are read-only"`
	Organization     string                 `json:"organization_id,omitempty" doc:"cluster ID"`
	OrganizationName string                 `json:"organization_name,omitempty" doc:"cluster name"`
	Workspace        model.Optional[string] `json:"workspace_id,omitzero" doc:"workspace ID; null if the key covers all workspaces"`

	User        string       `json:"user_id,omitempty"`
	Active      string       `json:"active_organization_id,omitempty" doc:"cluster ID"`
	Memberships []Membership `json:"organization_memberships,omitempty"`
}

// Membership is the role of a user in the cluster.
type Membership struct {
	Organization     string `json:"organization_id"`
	OrganizationName string `json:"organization_name,omitempty"`
	Role             string `json:"compute_role" enum:"admin,member"`
}

// getCaller reports a workspace key or a cluster admin key as type api_key. Every other caller is reported as type
// user, including a user whose key covers all their workspaces.
func getCaller(_ context.Context, v *api.View, _ *struct{}) (*api.Response[Caller], error) {
	cluster := v.Cluster()
	caller := v.Caller
	if k := v.Key(caller.Key); k != nil && isBoltzKey(k) {
		out := Caller{
			Type:             "api_key",
			Selected:         cluster.ID,
			Key:              k.ID,
			KeyType:          string(k.Kind),
			Mode:             "live",
			Organization:     cluster.ID,
			OrganizationName: cluster.Name,
			Workspace:        model.Optional[string]{Set: true, Value: api.NilIfZero(k.Workspace)},
		}
		if k.ReadOnly {
			out.Mode = "test"
		}
		return &api.Response[Caller]{Body: out}, nil
	}

	membership := Membership{Organization: cluster.ID, OrganizationName: cluster.Name, Role: "member"}
	if v.IsClusterAdmin() {
		membership.Role = "admin"
	}

	user := Caller{
		Type:        "user",
		Selected:    cluster.ID,
		User:        caller.User,
		Active:      cluster.ID,
		Memberships: []Membership{membership},
	}
	return &api.Response[Caller]{Body: user}, nil
}

type versionInput struct {
	Current  string `query:"current" doc:"current CLI version"`
	Platform string `query:"platform"`
}

// Version tells the Boltz CLI whether the server accepts its version. berth accepts all versions.
type Version struct {
	Latest          string            `json:"latest"`
	Minimum         string            `json:"minimum_supported"`
	UpdateAvailable bool              `json:"update_available"`
	UpdateRequired  bool              `json:"update_required"`
	Message         *string           `json:"message"`
	Install         map[string]string `json:"install" doc:"install commands by platform"`
}

// getVersion returns the caller's version as the latest version, because berth doesn't know which versions
// Boltz has published.
func getVersion(_ context.Context, _ *api.View, in *versionInput) (*api.Response[Version], error) {
	const firstVersion = "0.1.0"
	return &api.Response[Version]{Body: Version{
		Latest:  cmp.Or(in.Current, firstVersion),
		Minimum: firstVersion,
		Install: map[string]string{
			"macos_linux": "curl -fsSL https://install.boltz.bio/boltz-api/install.sh | sh",
			"windows":     "irm https://install.boltz.bio/boltz-api/install.ps1 | iex",
		},
	}}, nil
}
