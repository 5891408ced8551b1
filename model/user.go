package model

import "strings"

// User lists the memberships of a user, as far as the caller may see them.
type User struct {
	Name        string   `json:"name" doc:"login name, or the user of an API key"`
	Memberships []Member `json:"memberships"`
	Keys        int      `json:"keys" doc:"number of valid API keys of the user"`
}

// Identity describes the caller of a request: who the caller is, and the caller's role in each workspace.
type Identity struct {
	User         string          `json:"user"`
	ClusterAdmin bool            `json:"cluster_admin" doc:"the caller has the role cluster_admin in all workspaces, and manages nodes and prices"`
	ReadOnly     bool            `json:"read_only" doc:"the caller's API key changes nothing and opens no terminal"`
	ReadContents bool            `json:"read_contents" doc:"the caller may read contents, such as logs and files; false: only metadata"`
	Workspaces   []WorkspaceRole `json:"workspaces" doc:"the workspaces that the caller sees, oldest first"`
	// HasMore reports that the caller sees more workspaces than an Identity lists.
	HasMore bool `json:"more_workspaces,omitempty" doc:"the caller sees more workspaces than these 1000: list the workspaces"`
	// Colours has the Member.Colour of each user whom the caller sees.
	Colours map[string]int `json:"colours,omitempty" doc:"for at most 1000 members of these workspaces: the number of the user's colour in pictures, 1 to 15, which stays while the user is in a workspace"`
}

// WorkspaceRole is the role of the caller in a workspace.
type WorkspaceRole struct {
	ID        string  `json:"id"`
	Slug      string  `json:"slug"`
	Name      *string `json:"name"`
	Role      Role    `json:"role" enum:"cluster_admin,owner,admin,member"`
	IsDefault bool    `json:"default,omitempty"`
	Archived  bool    `json:"archived,omitempty"`
}

// FormerUserPrefix is put before the owner of the instances, volumes and images of a removed user. No user can have
// such a name, so a later user with the old name owns none of these objects.
const FormerUserPrefix = "former:"

// ValidateUser checks the name of a user.
func ValidateUser(name string) error {
	if strings.HasPrefix(name, FormerUserPrefix) {
		return InvalidField("user", "names that begin with %q stand for removed users: choose another name", FormerUserPrefix)
	}
	return validateRequiredName("user", name)
}
