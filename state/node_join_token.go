package state

import (
	"cmp"
	"fmt"
	"iter"
	"time"

	"berth/internal/words"
	"berth/model"
	"berth/state/memdb"
)

// tokens holds the join tokens, which a machine presents in order to join the cluster as a node. Invalid tokens are
// kept for a while, so that anyone who tries one can be told why it was rejected.
var tokens = memdb.NewTable("tokens", func(j *model.JoinToken) []byte { return memdb.Key(j.ID) })

// tokenRetention is how long an expired join token is stored.
const tokenRetention = 30 * 24 * time.Hour

// CreateToken creates a join token. Only a hash of its secret is stored.
type CreateToken struct {
	ID         string            `cbor:"1,keyasint"`
	Role       string            `cbor:"2,keyasint"`
	Hash       string            `cbor:"3,keyasint"`
	Uses       int               `cbor:"4,keyasint,omitempty"`   // defaults to model.DefaultJoinTokenUses
	TTLSeconds int64             `cbor:"5,keyasint,omitempty"`   // defaults to model.DefaultJoinTokenTTL
	Labels     map[string]string `cbor:"530,keyasint,omitempty"` // applied to new nodes that join with the token
	NoRuns     bool              `cbor:"531,keyasint,omitempty"` // disables scheduling on those nodes
}

func (c *CreateToken) apply(t *entryTx) error {
	uses := cmp.Or(c.Uses, model.DefaultJoinTokenUses)
	ttl := cmp.Or(c.TTLSeconds, int64(model.DefaultJoinTokenTTL.Seconds()))
	maxTTL := int64(model.MaxJoinTokenTTL.Seconds())
	switch {
	case !isNodeRole(c.Role):
		return invalidRole(c.Role)
	case uses < 1 || uses > model.MaxJoinTokenUses:
		return model.InvalidField("uses", "must be between 1 and %d (got %d)", model.MaxJoinTokenUses, c.Uses)
	case ttl < 1 || ttl > maxTTL:
		return model.InvalidField("ttl_seconds", "%s", words.OutOfRange("ttl_seconds", c.TTLSeconds, 1, maxTTL))
	case c.Hash == "":
		return model.InvalidField("hash", "is required")
	}
	if err := model.ValidateNodeLabels("labels", c.Labels); err != nil {
		return err
	}

	// The token inherits the restrictions of the caller's credential.
	restrictions := model.Restrictions{ExpiresAt: t.at.Add(time.Duration(ttl) * time.Second)}
	if err := t.keys.confine("the join token", &restrictions); err != nil {
		return err
	}
	if err := checkNewID("join token", c.ID, tokens.Get(t, "id", c.ID)); err != nil {
		return err
	}

	// Clean up tokens that expired long ago.
	for old := range tokens.Scan(t, "id") {
		if old.ExpiresAt.Add(tokenRetention).Before(t.at) {
			tokens.Delete(t, old)
		}
	}

	token := &model.JoinToken{
		ID:          c.ID,
		Role:        c.Role,
		Hash:        c.Hash,
		UsesLeft:    uses,
		ExpiresAt:   restrictions.ExpiresAt,
		AllowedIPs:  restrictions.AllowedIPs,
		IssuedWith:  restrictions.IssuedWith,
		IssuedBy:    restrictions.IssuedBy,
		Labels:      c.Labels,
		NoRuns:      c.NoRuns,
		CreatedBy:   t.env.Principal,
		CreatedAt:   t.at,
		ModifyIndex: t.index,
	}

	tokens.Put(t, token)
	t.result.Object = token.ID
	t.addEventOf("token.created", token, "", fmt.Sprintf("join token %s created by %s (can add %s, expires at %s)",
		token.ID, token.CreatedBy, words.Count(token.UsesLeft, token.Role), words.Time(token.ExpiresAt)))
	return nil
}

// RevokeToken invalidates a join token. Nodes that joined with it stay in the cluster.
type RevokeToken struct {
	ID string `cbor:"1,keyasint"`
}

func (c *RevokeToken) apply(t *entryTx) error {
	old := tokens.Get(t, "id", c.ID)
	if old == nil {
		return model.Errorf(model.CodeNotFound, "join token %.40q not found", c.ID).
			Advise("To list tokens: `berth admin cluster token ls`")
	}

	t.result.Object = old.ID
	if old.RevokedAt.IsZero() {
		t.nodes.revokeToken(old)
	}
	return nil
}

func (t nodeRules) revokeToken(old *model.JoinToken) {
	revoked := *old
	revoked.RevokedAt = t.at
	revoked.ModifyIndex = t.index
	tokens.Put(t, &revoked)
	t.addEventOf("token.revoked", &revoked, "", "join token "+revoked.ID+" revoked by "+t.env.Principal)
}

// revokeTokens revokes the join tokens that satisfy match, and returns how many it revoked. Even a token with no uses
// left is revoked, because the nodes that used it could otherwise repeat their join.
func (t nodeRules) revokeTokens(match func(*model.JoinToken) bool) (count int) {
	for token := range tokens.Scan(t, "id") {
		if token.RevokedAt.IsZero() && token.ExpiresAt.After(t.at) && match(token) {
			t.revokeToken(token)
			count++
		}
	}
	return count
}

// Token returns the join token with the given ID, even if it's no longer valid, or nil if there is none.
func (v View) Token(id string) *model.JoinToken { return tokens.Get(v.txn, "id", id) }

// Tokens returns all join tokens in ID order, including invalid ones.
func (v View) Tokens() iter.Seq[*model.JoinToken] { return tokens.Scan(v.txn, "id") }
