package model

import "strings"

// User describes a user in API responses. Memberships includes only the workspaces that the caller can see.
type User struct {
	Name        string   `json:"name" doc:"user name, from a login or an API key"`
	Memberships []Member `json:"memberships"`
	Keys        int      `json:"keys" doc:"number of valid API keys the user has"`
}

// Identity describes the caller of a request and their role in each workspace.
type Identity struct {
	User              string           `json:"user"`
	ClusterAdmin      bool             `json:"cluster_admin" doc:"whether the caller has the cluster_admin role in all workspaces and can manage nodes and prices"`
	ReadOnly          bool             `json:"read_only" doc:"whether the caller's API key is read-only and can't open terminals"`
	ReadContents      bool             `json:"read_contents" doc:"whether the caller can read contents such as logs and files, not just metadata"`
	Workspaces        []WorkspaceRole  `json:"workspaces" doc:"workspaces visible to the caller, oldest first"`
	ImplicitWorkspace string           `json:"implicit_workspace,omitempty" doc:"slug of the workspace used for the caller's requests that don't specify one; omitted if the caller has to choose"`
	Instance          *CallingInstance `json:"instance,omitempty" doc:"instance that the request comes from; set only for a run token"`
	// HasMore is true if the caller can see more workspaces than are listed in Workspaces.
	HasMore bool `json:"more_workspaces,omitempty" doc:"whether the workspace list was truncated at 1000 entries; use GET /workspaces for the full list"`
	// Colors maps each user that the caller can see to their Member.Color.
	Colors map[string]int `json:"colours,omitempty" doc:"chart color number (1 to 15) for up to 1000 members of these workspaces; stable as long as the user is in a workspace"`
}

// WorkspaceRole is the caller's role in a workspace.
type WorkspaceRole struct {
	ID        string  `json:"id"`
	Slug      string  `json:"slug"`
	Name      *string `json:"name"`
	Role      Role    `json:"role" enum:"cluster_admin,owner,admin,member"`
	IsDefault bool    `json:"default,omitempty"`
	Archived  bool    `json:"archived,omitempty"`
}

// FormerUserPrefix is prepended to the owner's name on a removed user's instances, volumes and images. No real username
// can have this prefix, so someone who later takes the old name doesn't inherit those objects.
const FormerUserPrefix = "former:"

// ValidateUser checks a username.
func ValidateUser(name string) error {
	if strings.HasPrefix(name, FormerUserPrefix) {
		return InvalidField("user", "the prefix %q is reserved for removed users", FormerUserPrefix)
	}
	return validateRequiredName("user", name)
}
