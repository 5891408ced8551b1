package model

import (
	"crypto/sha256"
	"encoding/hex"
	"iter"
	"strings"
	"time"
)

// Key is an API key. The state stores only a hash of the secret.
type Key struct {
	ID          string    `json:"id" cbor:"1,keyasint"`
	Kind        KeyKind   `json:"kind" cbor:"2,keyasint" enum:"admin,workspace,user,metrics,drain"`
	Name        string    `json:"name" cbor:"3,keyasint" doc:"what the key is for"`
	User        string    `json:"user" cbor:"4,keyasint" doc:"user the key acts as"`
	Workspace   string    `json:"workspace,omitempty" cbor:"5,keyasint,omitempty" doc:"ID of the workspace the key is restricted to"`
	Hash        string    `json:"-" cbor:"6,keyasint"` // result of HashKey
	CreatedBy   string    `json:"created_by" cbor:"7,keyasint"`
	CreatedAt   time.Time `json:"created_at" cbor:"8,keyasint"`
	RotatedAt   time.Time `json:"rotated_at,omitzero" cbor:"9,keyasint,omitzero" doc:"when the secret was last rotated"`
	RevokedAt   time.Time `json:"revoked_at,omitzero" cbor:"11,keyasint,omitzero"`
	LastUsedAt  time.Time `json:"last_used_at,omitzero" cbor:"12,keyasint,omitzero" doc:"when the key was last used, accurate to 10 minutes"`
	ModifyIndex uint64    `json:"modify_index" cbor:"13,keyasint"`
	ReadOnly    bool      `json:"read_only,omitempty" cbor:"15,keyasint,omitempty" doc:"whether the key is read-only; it can read only metadata unless read_contents is set"`
	Service     bool      `json:"service,omitempty" cbor:"16,keyasint,omitempty" doc:"whether this is a service key, which acts as its own workspace member while it's valid"`
	Restrictions

	ReadContents bool `json:"read_contents,omitempty" cbor:"18,keyasint,omitempty" doc:"whether the read-only key can also read logs, files, results, commands, environment variables and snapshots"`
	ServicesOnly bool `json:"services_only,omitempty" cbor:"1000,keyasint,omitempty" doc:"whether the key can only call services"`
	// ActsAsMember gives the key a member's role in its workspace. It's set on a services-only key that a cluster admin
	// creates for their own use, because the admin may not be a member of that workspace.
	ActsAsMember bool `json:"-" cbor:"1009,keyasint,omitempty"`
	// Sponsor is the workspace admin who created a service key. The scheduler counts the key's usage toward the
	// sponsor's fair share of the cluster. Sponsor is empty if a cluster admin created the key.
	Sponsor string `json:"-" cbor:"910,keyasint,omitempty"`
}

// KeyKind is the scope of an API key.
type KeyKind string

const (
	KeyAdmin     KeyKind = "admin"     // the whole cluster, as an administrator
	KeyWorkspace KeyKind = "workspace" // one workspace, as one user
	KeyUser      KeyKind = "user"      // all workspaces of one user
	KeyMetrics   KeyKind = "metrics"   // can only GET /metrics
	KeyDrain     KeyKind = "drain"     // can only list, drain and enable GPUs
)

// Status returns "valid", "expired" or "revoked".
func (k *Key) Status(now time.Time) string {
	switch {
	case !k.RevokedAt.IsZero():
		return "revoked"
	case k.HasExpired(now):
		return "expired"
	}
	return "valid"
}

// Family returns k and its descendants among keys: the keys that were created or rotated using k, the keys created or
// rotated using those, and so on.
func (k *Key) Family(keys iter.Seq[*Key]) []*Key {
	children := map[string][]*Key{} // keyed by the parent's ID
	for key := range keys {
		for _, parentID := range key.IssuedWith {
			children[parentID] = append(children[parentID], key)
		}
	}

	// Search breadth-first, using family as the queue.
	family := []*Key{k}
	seen := map[string]bool{k.ID: true}
	for i := 0; i < len(family); i++ {
		for _, child := range children[family[i].ID] {
			if !seen[child.ID] {
				family = append(family, child)
				seen[child.ID] = true
			}
		}
	}
	return family
}

// CreateKeyRequest creates an API key.
type CreateKeyRequest struct {
	Kind       KeyKind `json:"kind,omitempty" enum:"admin,workspace,user,metrics,drain" default:"workspace"`
	Name       string  `json:"name,omitempty" doc:"what the key is for"`
	User       string  `json:"user,omitempty" doc:"user the key acts as (default: the caller). Only cluster admins can specify another user"`
	Workspace  string  `json:"workspace,omitempty" doc:"workspace ID or slug, for a workspace key (default: the caller's workspace, or the default workspace)"`
	TTLSeconds int64   `json:"ttl_seconds,omitempty" minimum:"0" doc:"key lifetime; 0 for no expiration. The key can't outlive the caller's credential"`

	AllowedIPs   []string `json:"allowed_ips,omitempty" doc:"IP addresses or CIDR ranges allowed to use the key, e.g. 10.0.0.0/8 (default: same as the caller's credential)"`
	ReadOnly     bool     `json:"read_only,omitempty" doc:"limit the key to reading metadata such as lists, statuses, costs and events; it can't make changes, open terminals or read logs and files"`
	ReadContents bool     `json:"read_contents,omitempty" doc:"like read_only, but also allow reading logs, files, results, commands, environment variables and snapshots. These may contain secrets that grant shell access"`
	ServicesOnly bool     `json:"services_only,omitempty" doc:"limit the key to calling services, such as model servers"`
	Service      bool     `json:"service,omitempty" doc:"create a service key, which acts as a new workspace member named key-ID until revoked. Requires the owner or admin role"`
}

// IssuedKey is a new or rotated key together with its secret. This is the only time the API returns the secret.
type IssuedKey struct {
	Key
	Secret string `json:"key" doc:"bearer token for the Authorization header"`
}

// keyPrefix starts every API key, so that secret scanners recognize a leaked key.
const keyPrefix = "berth_"

// FormatKey returns the bearer token that a client sends for a key.
func FormatKey(id, secret string) string { return keyPrefix + id + "_" + secret }

// ParseKey splits a bearer token into its key ID and secret. ok is false if text isn't an API key.
func ParseKey(text string) (id, secret string, ok bool) {
	rest, ok := strings.CutPrefix(text, keyPrefix)
	if !ok {
		return "", "", false
	}
	id, secret, ok = strings.Cut(rest, "_")
	return id, secret, ok && id != "" && secret != ""
}

// HashKey returns the hex-encoded SHA-256 of a secret. No salt is needed, because a secret has 256 random bits.
func HashKey(secret string) string {
	sum := sha256.Sum256([]byte(secret))
	return hex.EncodeToString(sum[:])
}

// LoginAdvice tells a user how to get access when they aren't allowed to use a node's control socket.
func LoginAdvice(user string) string {
	return `Ask an admin to create an API key with "berth member add ` + ShellWord(user) +
		` --key", then run berth login`
}

// LoginCode is a one-time code that a browser exchanges for a session.
type LoginCode struct {
	Code      string    `json:"code" doc:"code to send to POST /ui/session"`
	ExpiresAt time.Time `json:"expires_at"`
	URL       string    `json:"url,omitempty" doc:"web UI URL for a browser running on the server itself; omitted if http_listen is empty"`
}
