package model

import "time"

// Member is the membership of a user in a workspace.
type Member struct {
	Workspace string    `json:"workspace" cbor:"1,keyasint"`
	User      string    `json:"user" cbor:"2,keyasint"`
	Role      Role      `json:"role,omitempty" cbor:"3,keyasint" enum:"owner,admin,member" doc:"workspace role; omitted for non-members, who can still be blocked"`
	Blocked   bool      `json:"blocked,omitempty" cbor:"4,keyasint,omitempty" doc:"whether the user is blocked from starting runs in the workspace"`
	CreatedAt time.Time `json:"created_at" cbor:"5,keyasint"`
	UpdatedAt time.Time `json:"updated_at" cbor:"6,keyasint"`
	// IsConfirmed is true if a cluster admin or the identity provider has given the user a role in the workspace. The
	// other members share their turns against other workspaces, so that adding users gets a workspace no further turns.
	IsConfirmed bool `json:"-" cbor:"140,keyasint,omitempty"`
	// IsUnsolicited is true if a workspace admin added the user, which needs no consent. Such a workspace only gets the
	// requests that name it.
	IsUnsolicited bool `json:"-" cbor:"929,keyasint,omitempty"`
	// Colour is the number of the user's colour on the web page, from 1 to Colours. All rows of a user have the same number.
	Colour int `json:"-" cbor:"250,keyasint,omitempty"`
}

// Role is the role of a member in a workspace, or of a caller in the cluster.
type Role string

// The roles, most powerful first.
const (
	RoleClusterAdmin Role = "cluster_admin"
	RoleOwner        Role = "owner"
	RoleAdmin        Role = "admin"
	RoleMember       Role = "member"
	RoleDrainer      Role = "drainer" // a program that may drain GPUs, with an API key of the kind KeyDrain
	RoleNode         Role = "node"    // the agent of a node
	RoleSystem       Role = "system"  // the background loops of the leader
)

// IsMember reports whether members of workspaces can have the role. Nodes, and callers without a role, can't be
// members, whatever their names are.
func (r Role) IsMember() bool { return r == RoleOwner || r == RoleAdmin || r == RoleMember }

// IsManager reports whether the role decides about the settings and all objects of a workspace.
func (r Role) IsManager() bool { return r == RoleClusterAdmin || r == RoleOwner || r == RoleAdmin }

// Colours is the number of colours that the web page has for people.
const Colours = 15

// Validate checks role and user name.
func (m *Member) Validate() error {
	if !m.Role.IsMember() {
		return InvalidField("role", "must be owner, admin or member (got %.40q)", m.Role)
	}
	return ValidateUser(m.User)
}

// AddMemberRequest adds a user to a workspace.
type AddMemberRequest struct {
	User string `json:"user" required:"true" doc:"login name or API key user"`
	Role Role   `json:"role,omitempty" enum:"owner,admin,member" doc:"workspace role (default: member)"`

	NewLogin bool `json:"new_login,omitempty" doc:"whether the user will be issued their first API key; if true, the request fails if the username is taken"`
}

// UpdateMemberRequest changes the role of a member.
type UpdateMemberRequest struct {
	Role Role `json:"role" required:"true" enum:"owner,admin,member"`
}
