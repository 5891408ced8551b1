package state

import (
	"cmp"
	"fmt"
	"iter"
	"slices"
	"strings"
	"time"

	"berth/internal/words"
	"berth/model"
	"berth/state/memdb"
)

// An API key acts as one user. A "service key" is meant for automation, and gets a user of its own. If it's created by
// someone who isn't a cluster admin, that person is its "sponsor", and the key's usage counts toward their fair share.

var keys = &memdb.Table[model.Key]{
	Name: "keys",
	Indexes: []memdb.Index[model.Key]{
		{Name: "id", Key: func(k *model.Key) []byte { return memdb.Key(k.ID) }},
		{Name: "sponsor", Key: func(k *model.Key) []byte { return memdb.KeyIf(k.Sponsor != "", k.Sponsor, k.ID) }},
	},
}

// keyRetention is how long expired and revoked keys are kept. Until then, callers can be told why their key was
// rejected, and fair share can still attribute the key's recent usage to its sponsor.
const keyRetention = 90 * 24 * time.Hour

// CreateKey creates an API key. Only a hash of the secret is stored.
type CreateKey struct {
	ID         string        `cbor:"1,keyasint"`
	Kind       model.KeyKind `cbor:"2,keyasint"`
	Hash       string        `cbor:"3,keyasint"`
	Name       string        `cbor:"4,keyasint,omitempty"`
	User       string        `cbor:"5,keyasint,omitempty"` // defaults to the caller
	Workspace  string        `cbor:"6,keyasint,omitempty"` // only for a workspace key
	TTLSeconds int64         `cbor:"7,keyasint,omitempty"` // if 0, the key expires with the caller's credential
	AllowedIPs []string      `cbor:"8,keyasint,omitempty"` // defaults to those of the caller's credential
	ReadOnly   bool          `cbor:"9,keyasint,omitempty"`
	// Service creates a key for automation, which gets a user of its own.
	Service bool `cbor:"10,keyasint,omitempty"`
	// ReadContents creates a read-only key that can also read contents, such as logs and files.
	ReadContents bool `cbor:"11,keyasint,omitempty"`
	// ServicesOnly creates a key that can only call the services that run on the cluster. It's unrelated to Service.
	ServicesOnly bool `cbor:"1000,keyasint,omitempty"`
}

func (c *CreateKey) apply(t *entryTx) error {
	if err := c.validate(); err != nil {
		return err
	}

	key := &model.Key{
		ID:           c.ID,
		Kind:         c.Kind,
		Name:         c.Name,
		User:         cmp.Or(c.User, t.env.Principal),
		Workspace:    c.Workspace,
		Hash:         c.Hash,
		CreatedBy:    t.env.Principal,
		CreatedAt:    t.at,
		ModifyIndex:  t.index,
		ReadOnly:     c.ReadOnly || c.ReadContents,
		ReadContents: c.ReadContents,
		Service:      c.Service,
		ServicesOnly: c.ServicesOnly,
	}

	// A drain key is for a tool that takes GPUs out of service. Each drain belongs to the user who requested it. To
	// keep the tool's drains separate from those of the person who set it up, a drain key has its own user by default.
	if c.Service || (c.Kind == model.KeyDrain && c.User == "") {
		key.User = serviceUser(c.ID)
	}

	// A cluster admin might not be a member of the workspace, so a services-only key that they create for their own use
	// has the member role built in.
	adminsOwnKey := key.User == t.env.Principal && t.env.isClusterAdmin()
	key.ActsAsMember = c.ServicesOnly && c.Kind == model.KeyWorkspace && adminsOwnKey
	if c.Service && !t.env.isClusterAdmin() {
		key.Sponsor = t.env.Principal
	}

	allowedIPs, err := model.NormalizeNetworks("allowed_ips", c.AllowedIPs)
	if err != nil {
		return err
	}
	key.AllowedIPs = allowedIPs
	if c.TTLSeconds > 0 {
		key.ExpiresAt = t.at.Add(time.Duration(c.TTLSeconds) * time.Second)
	}

	if err := t.keys.checkGrant(key); err != nil {
		return err
	}
	if key.User != serviceUser(c.ID) {
		if err := t.checkUserName(key.User); err != nil {
			return err
		}
	}
	// The new key can't outlive the caller's credential, or work from more addresses.
	if err := t.keys.confine("the API key", &key.Restrictions); err != nil {
		return err
	}
	if err := checkNewID("API key", c.ID, keys.Get(t, "id", c.ID)); err != nil {
		return err
	}

	t.keys.prune()
	keys.Put(t, key)
	t.registerUser(key.User)
	if key.Service {
		join := &SetMember{Workspace: key.Workspace, User: key.User, Role: model.RoleMember, New: true}
		if err := join.apply(t); err != nil {
			return err
		}
	}

	t.result.Object = key.ID
	t.keys.addKeyEvent(key, "created")
	return nil
}

func (c *CreateKey) validate() error {
	const maxTTLSeconds = 10 * 365 * 24 * 60 * 60
	kinds := []model.KeyKind{model.KeyAdmin, model.KeyUser, model.KeyMetrics, model.KeyDrain, model.KeyWorkspace}
	canCallServices := !c.ReadOnly && !c.ReadContents && (c.Kind == model.KeyWorkspace || c.Kind == model.KeyUser)

	switch {
	case !slices.Contains(kinds, c.Kind):
		return model.InvalidField("kind", "must be admin, workspace, user, metrics or drain (got %.40q)", c.Kind)
	case c.Hash == "":
		return model.InvalidField("hash", "is required")
	case len(c.Name) > model.MaxText:
		return model.InvalidField("name", "is too long (max %d bytes)", model.MaxText)
	case c.TTLSeconds < 0 || c.TTLSeconds > maxTTLSeconds:
		return model.InvalidField("ttl_seconds", "%s", words.OutOfRange("ttl_seconds", c.TTLSeconds, 0, maxTTLSeconds))
	case c.Kind != model.KeyWorkspace && c.Workspace != "":
		return model.InvalidField("workspace", "can't be set for %s keys", c.Kind)
	case c.Service && (c.Kind != model.KeyWorkspace || c.User != ""):
		return model.InvalidField("service", "service keys must be workspace keys and can't specify a user")
	case c.ServicesOnly && !canCallServices:
		return model.InvalidField("services_only", "can't be set for read-only, admin, metrics or drain keys")
	case c.User != "":
		return model.ValidateUser(c.User)
	}
	return nil
}

// serviceUser returns the name of a service key's own user.
func serviceUser(keyID string) string { return "key-" + keyID }

// isServiceUser reports whether a user belongs to a service key. Such a user can't be the last owner of a workspace,
// because its membership ends when the key does.
func isServiceUser(in memdb.Reader, user string) bool {
	key := keyOfServiceUser(in, user)
	return key != nil && key.Service
}

// keyOfServiceUser returns the key that serviceUser named a user after, or nil if there is none.
func keyOfServiceUser(in memdb.Reader, user string) *model.Key {
	if id, ok := strings.CutPrefix(user, serviceUser("")); ok {
		return keys.Get(in, "id", id)
	}
	return nil
}

// checkGrant returns an error unless the caller is allowed to issue key, and therefore to know its secret. The answer
// depends on the key's kind, user and workspace.
func (t keyRules) checkGrant(key *model.Key) error {
	switch key.Kind {
	case model.KeyAdmin, model.KeyMetrics, model.KeyDrain:
		return t.requireAdmin()
	case model.KeyUser:
		limitedToWorkspace := t.env.Workspace != ""
		if key.User == t.env.Principal && !limitedToWorkspace && t.env.Role.IsMember() {
			return nil
		}
		return t.requireAdmin()
	}

	// It's a workspace key.
	w, err := t.requireMember(key.Workspace)
	if err != nil {
		return err
	}
	if w.IsArchived() {
		return model.Errorf(model.CodeConflict, "can't create API key: workspace %s is archived", w.Slug)
	}
	if key.User == t.env.Principal {
		return nil
	}

	// The key is for another user.
	if _, err := t.requireWorkspaceAdmin(w.ID); err != nil {
		return err
	}
	if key.Service || t.env.isClusterAdmin() {
		return nil
	}
	return t.deniedError(
		"only " + key.User + " or a cluster admin can issue keys for that user; use a service key for automation")
}

// checkOwnersKey keeps a workspace admin from changing a key that belongs to a workspace owner.
func (t keyRules) checkOwnersKey(workspaceID, user string) error {
	if m := members.Get(t, "id", workspaceID, user); m == nil || m.Role != model.RoleOwner {
		return nil
	}
	_, err := t.requireRole(workspaceID, "only workspace owners can revoke an owner's keys", model.RoleOwner)
	return err
}

// maxIssuers limits Restrictions.IssuedWith, the list of API keys that were used to create or rotate a key.
const maxIssuers = 16

// RotateKey replaces a key's secret. The old secret stops working immediately.
type RotateKey struct {
	ID   string `cbor:"1,keyasint"`
	Hash string `cbor:"2,keyasint"`
}

func (c *RotateKey) apply(t *entryTx) error {
	old, err := t.keys.require(c.ID)
	if err != nil {
		return err
	}
	if status := old.Status(t.at); status != "valid" {
		return model.Errorf(model.CodeConflict, "API key %s is %s", old.ID, status).
			Advise("To create a new one: `berth key create`")
	}

	// The caller gets the new secret, so the rules for a new key apply.
	if err := t.keys.checkGrant(old); err != nil {
		return err
	}
	if err := t.keys.checkRestrictions("API key "+old.ID, &old.Restrictions); err != nil {
		return err
	}
	if c.Hash == "" {
		return model.InvalidField("hash", "is required")
	}

	rotated := *old
	rotated.Hash = c.Hash
	rotated.IssuedBy = t.keys.peopleBehindCaller()
	rotated.RotatedAt = t.at
	rotated.ModifyIndex = t.index

	// Record the caller's key as an issuer, so that revoking it also revokes this one.
	callerKey := t.env.Key
	if callerKey != "" && callerKey != rotated.ID && !slices.Contains(rotated.IssuedWith, callerKey) {
		if len(rotated.IssuedWith) >= maxIssuers {
			return model.Errorf(model.CodeConflict,
				"can't rotate API key %s: it has been rotated using too many different API keys (max %d)",
				rotated.ID, maxIssuers).
				Advise("Revoke it and create a new one")
		}
		rotated.IssuedWith = append(slices.Clone(rotated.IssuedWith), callerKey)
	}

	keys.Put(t, &rotated)
	t.result.Object = rotated.ID
	t.keys.addKeyEvent(&rotated, "rotated")
	if t.keys.findIssuers()[rotated.ID] {
		t.result.Notice = "credentials issued with the old secret are still valid. If the secret was leaked, revoke the key and those credentials: berth key revoke " + rotated.ID
	}
	return nil
}

func (t keyRules) addKeyEvent(k *model.Key, what string) {
	text := fmt.Sprintf("API key %s (%s key for %s) %s by %s", k.ID, k.Kind, k.User, what, t.env.Principal)
	t.addEventOf("key."+what, k, "", text)
}

// require returns a key that the caller can change: their own key, a key in a workspace that they administer, or any
// key if they're a cluster admin. For any other key, it returns the same error as for an unknown ID.
func (t keyRules) require(id string) (*model.Key, error) {
	notFound := model.Errorf(model.CodeNotFound, "API key %.40q not found", id).Advise("To list keys: `berth key ls`")
	k := keys.Get(t, "id", id)
	if k == nil {
		return nil, notFound
	}

	inScope := t.env.Workspace == "" || k.Workspace == t.env.Workspace
	own := k.User == t.env.Principal && t.env.Role.IsMember() && inScope
	if own || t.env.isClusterAdmin() {
		return k, nil
	}

	if k.Workspace != "" {
		if _, err := t.requireWorkspaceAdmin(k.Workspace); err == nil {
			return k, t.checkOwnersKey(k.Workspace, k.User)
		}
	}
	return nil, notFound
}

// prune deletes keys that expired or were revoked more than keyRetention ago. Keys that issued credentials that are
// still valid are kept, because RevokeKey can only find those credentials through their issuers.
func (t keyRules) prune() {
	issuers := t.findIssuers()
	for k := range keys.Scan(t, "id") {
		end := cmp.Or(k.RevokedAt, k.ExpiresAt)
		pastRetention := !end.IsZero() && end.Add(keyRetention).Before(t.at)
		if !pastRetention || issuers[k.ID] {
			continue
		}

		// Delete the key, and every row about the user that was created for it.
		user := serviceUser(k.ID)
		t.removeServiceUser(k)
		removedUsers.DeleteAll(t, "id", user)
		signOuts.DeleteAll(t, "id", user)
		cacheClears.DeleteAll(t, "id", k.Workspace, user)
		keys.Delete(t, k)
	}
}

// NoteKeyUse records when keys were last used, so that people can find unused keys.
type NoteKeyUse struct {
	Used map[string]int64 `cbor:"1,keyasint"` // Unix microseconds, keyed by key ID
}

func (c *NoteKeyUse) apply(t *entryTx) error {
	for k := range keys.Scan(t, "id") {
		micros := c.Used[k.ID]
		if micros == 0 {
			continue
		}
		if at := time.UnixMicro(micros).UTC(); at.After(k.LastUsedAt) {
			updated := *k
			updated.LastUsedAt = at
			keys.Put(t, &updated)
		}
	}
	return nil
}

// checkCaller checks that the caller's API key is still valid when the command is applied. The server that
// authenticated the request recorded the caller's identity and role in the log entry (t.env), and the key must match
// them.
func (t keyRules) checkCaller(cmd Command) error {
	if t.env.Key == "" {
		return nil
	}

	k := keys.Get(t, "id", t.env.Key)
	if k == nil {
		return model.Errorf(model.CodeUnauthorized, "API key %.40q not found", t.env.Key)
	}
	if status := k.Status(t.at); status != "valid" {
		return model.Errorf(model.CodeUnauthorized, "API key %s is %s", k.ID, status)
	}

	adminMatches := (k.Kind == model.KeyAdmin) == (t.env.Role == model.RoleClusterAdmin)
	drainerMatches := (k.Kind == model.KeyDrain) == (t.env.Role == model.RoleDrainer)
	if k.User != t.env.Principal || k.Workspace != t.env.Workspace || !adminMatches || !drainerMatches {
		return model.Errorf(model.CodeUnauthorized, "API key %s isn't authorized for this request", k.ID)
	}

	// EnterInstance only records an access in the audit log, so read-only keys need it too.
	if k.ReadOnly && typeOf(cmd) != typeOf(&EnterInstance{}) {
		return model.Errorf(model.CodeDenied, "API key %s is read-only", k.ID)
	}
	if k.ServicesOnly && typeOf(cmd) != typeOf(&WakeService{}) {
		return model.Errorf(model.CodeDenied, "API key %s can only call services", k.ID)
	}
	return nil
}

// Key returns an API key, even if it's expired or revoked, or nil if there is none.
func (v View) Key(id string) *model.Key { return keys.Get(v.txn, "id", id) }

// Keys returns all API keys ordered by ID, including expired and revoked ones.
func (v View) Keys() iter.Seq[*model.Key] { return keys.Scan(v.txn, "id") }

// countValid returns how many valid API keys a user has.
func (t keyRules) countValid(user string) int {
	return memdb.Count(keys.Scan(t, "id"), func(k *model.Key) bool {
		return k.User == user && k.Status(t.at) == "valid"
	})
}
