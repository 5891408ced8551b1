package model

import (
	"time"

	"berth/internal/words"
)

// JoinToken allows nodes to join the cluster. The state stores only a hash of the secret.
type JoinToken struct {
	ID          string    `json:"id" cbor:"1,keyasint"`
	Role        string    `json:"role" cbor:"2,keyasint" enum:"server,worker" doc:"role assigned to nodes that join with the token"`
	Hash        string    `json:"-" cbor:"3,keyasint"` // hash of the secret
	UsesLeft    int       `json:"uses_left" cbor:"4,keyasint"`
	ExpiresAt   time.Time `json:"expires_at" cbor:"5,keyasint"`
	RevokedAt   time.Time `json:"revoked_at,omitzero" cbor:"6,keyasint,omitzero"`
	Nodes       []string  `json:"nodes,omitempty" cbor:"7,keyasint,omitempty" doc:"IDs of the nodes that joined with the token"`
	CreatedBy   string    `json:"created_by" cbor:"8,keyasint"`
	CreatedAt   time.Time `json:"created_at" cbor:"9,keyasint"`
	ModifyIndex uint64    `json:"modify_index" cbor:"10,keyasint"`

	// Hosts records where each node joined from, even after the node is removed. It doesn't include nodes that joined
	// before berth started recording this.
	Hosts []JoinedHost `json:"joins,omitempty" cbor:"11,keyasint,omitempty" doc:"names and addresses the nodes joined with"`

	// AllowedIPs, IssuedWith and IssuedBy tie the token to the credential and user that created it. They work like the
	// same fields in Restrictions.
	AllowedIPs []string `json:"allowed_ips,omitempty" cbor:"14,keyasint,omitempty" doc:"IP addresses and CIDR ranges that nodes can join from, inherited from the API key that created the token; omitted if unrestricted"`
	IssuedWith []string `json:"issued_with,omitempty" cbor:"17,keyasint,omitempty" doc:"ID of the API key that created the token. Revoking the key also revokes the token"`
	IssuedBy   []string `json:"-" cbor:"641,keyasint,omitempty"`

	Labels map[string]string `json:"labels,omitempty" cbor:"530,keyasint,omitempty" doc:"labels applied to new nodes that join with the token"`
	NoRuns bool              `json:"no_runs,omitempty" cbor:"531,keyasint,omitempty" doc:"whether new nodes that join with the token are excluded from scheduling"`
}

// Defaults and limits for join tokens. A token's number of uses and lifetime are limited, because a leaked token would
// let a stranger add a node to the cluster.
const (
	DefaultJoinTokenUses = 1
	DefaultJoinTokenTTL  = time.Hour
	MaxJoinTokenUses     = 1000
	MaxJoinTokenTTL      = 30 * 24 * time.Hour
)

// JoinedHost records a node that joined the cluster with a token.
type JoinedHost struct {
	Node string    `json:"node" cbor:"1,keyasint"`
	Name string    `json:"name" cbor:"2,keyasint" doc:"name the node joined with"`
	From string    `json:"from" cbor:"3,keyasint" doc:"IP address the node joined from"`
	At   time.Time `json:"at" cbor:"4,keyasint"`
}

// String returns the node's name, followed by where and when it joined.
func (h *JoinedHost) String() string {
	return h.Name + " from " + h.From + " on " + words.Time(h.At)
}

// Status returns "valid", "used up", "expired" or "revoked".
func (j *JoinToken) Status(now time.Time) string {
	switch {
	case !j.RevokedAt.IsZero():
		return "revoked"
	case !j.ExpiresAt.After(now):
		return "expired"
	case j.UsesLeft == 0:
		return "used up"
	}
	return "valid"
}

// CreateJoinTokenRequest creates a token that nodes can use to join the cluster.
type CreateJoinTokenRequest struct {
	Role       string            `json:"role" enum:"server,worker" default:"worker"`
	Uses       int               `json:"uses,omitempty" default:"1" minimum:"1" doc:"number of nodes that can join with the token"`
	TTLSeconds int64             `json:"ttl_seconds,omitempty" default:"3600" minimum:"1" doc:"token lifetime. The token can't outlive the caller's credential"`
	Labels     map[string]string `json:"labels,omitempty" doc:"labels to apply to new nodes that join with the token"`
	NoRuns     bool              `json:"no_runs,omitempty" doc:"don't schedule runs on new nodes that join with the token"`
}

// IssuedJoinToken is a new join token together with its secret. This is the only time the API
// returns the secret.
type IssuedJoinToken struct {
	JoinToken
	Token   string `json:"token" doc:"secret a node uses to join"`
	Address string `json:"address" doc:"address of a server to join"`
}
