package model

import "time"

// Member is a user's membership in a workspace.
type Member struct {
	Workspace string    `json:"workspace" cbor:"1,keyasint"`
	User      string    `json:"user" cbor:"2,keyasint"`
	Role      Role      `json:"role,omitempty" cbor:"3,keyasint" enum:"owner,admin,member" doc:"workspace role; omitted for non-members, who can still be blocked"`
	Blocked   bool      `json:"blocked,omitempty" cbor:"4,keyasint,omitempty" doc:"whether the user is blocked from starting runs in the workspace"`
	CreatedAt time.Time `json:"created_at" cbor:"5,keyasint"`
	UpdatedAt time.Time `json:"updated_at" cbor:"6,keyasint"`
	// IsConfirmed is true if a cluster admin or the identity provider gave the user their role. In fair-share
	// scheduling, all of a workspace's unconfirmed members count as one user, so adding users can't raise its share.
	IsConfirmed bool `json:"-" cbor:"140,keyasint,omitempty"`
	// IsUnsolicited is true if a workspace admin added the user, which doesn't require the user's consent. Such a
	// workspace is never chosen implicitly for the user's requests. They have to specify it.
	IsUnsolicited bool `json:"-" cbor:"929,keyasint,omitempty"`
	// Color is the user's color in the web UI, from 1 to NumColors. It's the same in all of the user's memberships.
	Color int `json:"-" cbor:"250,keyasint,omitempty"`
}

// Role is the role of a member in a workspace, or of a caller in the cluster.
type Role string

// The roles, most powerful first.
const (
	RoleClusterAdmin Role = "cluster_admin"
	RoleOwner        Role = "owner"
	RoleAdmin        Role = "admin"
	RoleMember       Role = "member"
	RoleDrainer      Role = "drainer" // automation that can drain GPUs, using a KeyDrain API key
	RoleNode         Role = "node"    // a node's agent
	RoleSystem       Role = "system"  // the leader's background loops
)

// IsMember reports whether r is a role that workspace members can have. A node or a caller without a role is never a
// member, even if it has the same name as one.
func (r Role) IsMember() bool { return r == RoleOwner || r == RoleAdmin || r == RoleMember }

// IsManager reports whether the role can manage a workspace's settings and everything in it.
func (r Role) IsManager() bool { return r == RoleClusterAdmin || r == RoleOwner || r == RoleAdmin }

// NumColors is the number of colors that the web UI can assign to users.
const NumColors = 15

// Validate checks the role and the username.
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
