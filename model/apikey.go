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
	Name        string    `json:"name" cbor:"3,keyasint" doc:"purpose of the key"`
	User        string    `json:"user" cbor:"4,keyasint" doc:"user as whom the key acts"`
	Workspace   string    `json:"workspace,omitempty" cbor:"5,keyasint,omitempty" doc:"id of the only workspace that the key can access"`
	Hash        string    `json:"-" cbor:"6,keyasint"` // result of HashKey
	CreatedBy   string    `json:"created_by" cbor:"7,keyasint"`
	CreatedAt   time.Time `json:"created_at" cbor:"8,keyasint"`
	RotatedAt   time.Time `json:"rotated_at,omitzero" cbor:"9,keyasint,omitzero" doc:"time of the last change of the secret"`
	RevokedAt   time.Time `json:"revoked_at,omitzero" cbor:"11,keyasint,omitzero"`
	LastUsedAt  time.Time `json:"last_used_at,omitzero" cbor:"12,keyasint,omitzero" doc:"precise to ten minutes"`
	ModifyIndex uint64    `json:"modify_index" cbor:"13,keyasint"`
	ReadOnly    bool      `json:"read_only,omitempty" cbor:"15,keyasint,omitempty" doc:"the key changes nothing, and reads only metadata unless read_contents is set"`
	Service     bool      `json:"service,omitempty" cbor:"16,keyasint,omitempty" doc:"the key belongs to a program: its user is a member of the workspace for as long as the key is valid"`
	Restrictions

	ReadContents bool `json:"read_contents,omitempty" cbor:"18,keyasint,omitempty" doc:"the read-only key also reads contents: logs, files, results, commands, variables and snapshots"`
}

// KeyKind is the scope of an API key.
type KeyKind string

const (
	KeyAdmin     KeyKind = "admin"     // the whole cluster, as an administrator
	KeyWorkspace KeyKind = "workspace" // one workspace, as one user
	KeyUser      KeyKind = "user"      // all workspaces of one user
	KeyMetrics   KeyKind = "metrics"   // only GET /metrics
	KeyDrain     KeyKind = "drain"     // only lists, drains and enables GPUs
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

// Family returns k, then the keys that a caller has created or rotated using k, then the keys created or rotated using
// those, and so on. It searches the keys in "all".
func (k *Key) Family(all iter.Seq[*Key]) []*Key {
	issued := map[string][]*Key{}
	for other := range all {
		for _, id := range other.IssuedWith {
			issued[id] = append(issued[id], other)
		}
	}
	family, isSeen := []*Key{k}, map[string]bool{k.ID: true}
	for i := 0; i < len(family); i++ {
		for _, other := range issued[family[i].ID] {
			if !isSeen[other.ID] {
				family = append(family, other)
				isSeen[other.ID] = true
			}
		}
	}
	return family
}

// CreateKeyRequest creates an API key.
type CreateKeyRequest struct {
	Kind       KeyKind `json:"kind,omitempty" enum:"admin,workspace,user,metrics,drain" default:"workspace"`
	Name       string  `json:"name,omitempty" doc:"purpose of the key"`
	User       string  `json:"user,omitempty" doc:"user as whom the key acts; default: the caller. Only cluster admins name others"`
	Workspace  string  `json:"workspace,omitempty" doc:"id or slug of the workspace of a workspace key; default: the caller's, or the default workspace"`
	TTLSeconds int64   `json:"ttl_seconds,omitempty" minimum:"0" doc:"time until the key expires; 0: never. The key expires with the caller's credential at the latest"`

	AllowedIPs   []string `json:"allowed_ips,omitempty" doc:"only clients with these IP addresses, or in these networks such as 10.0.0.0/8, can use the key; absent: all clients that may use the caller's credential"`
	ReadOnly     bool     `json:"read_only,omitempty" doc:"the key only reads metadata, such as lists, states, costs and events: it changes nothing, opens no terminal and reads no contents"`
	ReadContents bool     `json:"read_contents,omitempty" doc:"like read_only, but the key also reads contents: logs, files, results, commands, variables and snapshots. Contents can have secrets that open a terminal"`
	Service      bool     `json:"service,omitempty" doc:"for a program: the workspace gets a new member, key-ID, with the role member, as whom the key acts until it is revoked. Only owners and admins create such keys"`
}

// IssuedKey is a new or rotated key together with its secret. No later answer contains the
// secret.
type IssuedKey struct {
	Key
	Secret string `json:"key" doc:"value of the header: Authorization: Bearer …"`
}

// keyPrefix starts every API key, so that secret scanners recognise a leaked key.
const keyPrefix = "berth_"

// FormatKey returns the text that a client sends as its bearer token.
func FormatKey(id, secret string) string { return keyPrefix + id + "_" + secret }

// ParseKey splits a bearer token into key id and secret. ok is false if the text has another
// format.
func ParseKey(text string) (id, secret string, ok bool) {
	rest, ok := strings.CutPrefix(text, keyPrefix)
	if !ok {
		return "", "", false
	}
	id, secret, ok = strings.Cut(rest, "_")
	return id, secret, ok && id != "" && secret != ""
}

// HashKey returns the SHA-256 of a secret in hex. The secret has 256 random bits, so a hash
// without salt can't be reversed.
func HashKey(secret string) string {
	sum := sha256.Sum256([]byte(secret))
	return hex.EncodeToString(sum[:])
}

// LoginAdvice says how a user who may not use the control socket of a host gets access.
func LoginAdvice(user string) string {
	return `to get an API key, ask an administrator to run "berth member add ` + ShellWord(user) + ` --key"; then run berth login`
}

// LoginCode is a one-time code with which a browser gets a session.
type LoginCode struct {
	Code      string    `json:"code" doc:"value for POST /ui/session"`
	ExpiresAt time.Time `json:"expires_at"`
	URL       string    `json:"url,omitempty" doc:"address of the web page for browsers on the server's node; absent: http_listen is empty"`
}
