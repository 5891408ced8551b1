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

var keys = memdb.NewTable("keys", func(k *model.Key) []byte { return memdb.Key(k.ID) })

// keyRetention is how long expired and revoked keys are stored. Callers with such a key are
// told why it was refused.
const keyRetention = 90 * 24 * time.Hour

// CreateKey creates an API key. The state gets only a hash of the secret.
type CreateKey struct {
	ID         string        `cbor:"1,keyasint"`
	Kind       model.KeyKind `cbor:"2,keyasint"`
	Hash       string        `cbor:"3,keyasint"`
	Name       string        `cbor:"4,keyasint,omitempty"`
	User       string        `cbor:"5,keyasint,omitempty"` // empty: the caller
	Workspace  string        `cbor:"6,keyasint,omitempty"` // only for a workspace key
	TTLSeconds int64         `cbor:"7,keyasint,omitempty"` // 0: as long as the caller's credential
	AllowedIPs []string      `cbor:"8,keyasint,omitempty"` // empty: those of the caller's credential
	ReadOnly   bool          `cbor:"9,keyasint,omitempty"`
	Service    bool          `cbor:"10,keyasint,omitempty"` // the key gets a user of its own
	// ReadContents makes a read-only key that also reads contents.
	ReadContents bool `cbor:"11,keyasint,omitempty"`
}

func (c *CreateKey) apply(t *entryTx) error {
	if err := c.validate(); err != nil {
		return err
	}
	n := &model.Key{ID: c.ID, Kind: c.Kind, Name: c.Name, User: cmp.Or(c.User, t.env.Principal), Workspace: c.Workspace, Hash: c.Hash,
		CreatedBy: t.env.Principal, CreatedAt: t.at, ModifyIndex: t.index, ReadOnly: c.ReadOnly || c.ReadContents, ReadContents: c.ReadContents, Service: c.Service}
	if c.Service || c.Kind == model.KeyDrain && c.User == "" { // a program must not own the drains of the person who has set it up
		n.User = serviceUser(c.ID)
	}
	var err error
	if n.AllowedIPs, err = model.NormalizeNetworks("allowed_ips", c.AllowedIPs); err != nil {
		return err
	}
	if c.TTLSeconds > 0 {
		n.ExpiresAt = t.at.Add(time.Duration(c.TTLSeconds) * time.Second)
	}
	if err := cmp.Or(t.keys.checkGrant(n), t.keys.confine("the API key", &n.Bounds), checkNewID("API key", c.ID, keys.Get(t, "id", c.ID))); err != nil {
		return err
	}
	t.keys.prune()
	keys.Put(t, n)
	if n.Service {
		if err := (&SetMember{Workspace: n.Workspace, User: n.User, Role: model.RoleMember, New: true}).apply(t); err != nil {
			return err
		}
	}
	t.result.Object = n.ID
	t.keys.addKeyEvent(n, "created")
	return nil
}

func (c *CreateKey) validate() error {
	const longest = 10 * 365 * 24 * 60 * 60 // seconds
	switch {
	case !slices.Contains([]model.KeyKind{model.KeyAdmin, model.KeyUser, model.KeyMetrics, model.KeyDrain, model.KeyWorkspace}, c.Kind):
		return model.InvalidField("kind", "%.40q is none of admin, workspace, user, metrics, drain", c.Kind)
	case c.Hash == "":
		return model.InvalidField("hash", "is required: a key without a secret would let anyone in")
	case len(c.Name) > model.MaxText:
		return model.InvalidField("name", "is longer than %d bytes", model.MaxText)
	case c.TTLSeconds < 0 || c.TTLSeconds > longest:
		return model.InvalidField("ttl_seconds", "%s (ten years)", words.OutOfRange("ttl_seconds", c.TTLSeconds, 0, longest))
	case c.Kind != model.KeyWorkspace && c.Workspace != "":
		return model.InvalidField("workspace", "a key of kind %s has no workspace", c.Kind)
	case c.Service && (c.Kind != model.KeyWorkspace || c.User != ""):
		return model.InvalidField("service", "a service key is of kind workspace, and has a user of its own")
	case c.User != "":
		return model.ValidateUser(c.User)
	}
	return nil
}

// serviceUser returns the name of the user that a service key gets.
func serviceUser(keyID string) string { return "key-" + keyID }

// callerBounds returns the bounds of the caller's credential. IssuedWith is the caller's API key.
func (t keyRules) callerBounds() *model.Bounds {
	if k := keys.Get(t, "id", t.env.Key); k != nil {
		return &model.Bounds{ExpiresAt: k.ExpiresAt, AllowedIPs: k.AllowedIPs, IssuedWith: []string{k.ID}}
	}
	return &model.Bounds{ExpiresAt: t.env.GrantsUntil.UTC()}
}

// callerCredential names the caller's credential in messages.
func (t keyRules) callerCredential() string {
	if t.env.Key != "" {
		return "your API key"
	}
	return "your sign-in at the identity provider (auth.key_days)"
}

// confine limits a new credential to the bounds of the caller. Every command that creates a credential calls confine. A
// later expiry is shortened, and a credential without AllowedIPs gets the caller's AllowedIPs; Result.Notice reports
// both. Addresses outside the caller's AllowedIPs are an error. The parameter what names the new credential in messages,
// such as "the API key".
func (t keyRules) confine(what string, b *model.Bounds) error {
	own := t.callerBounds()
	if own.HasExpired(t.at) {
		return model.Errorf(model.CodeUnauthorized, "your sign-in has expired: sign in again")
	}
	var limits []string
	if b.Outlasts(own) {
		b.ExpiresAt = own.ExpiresAt
		limits = append(limits, "until "+own.ExpiresAt.Format("2006-01-02 15:04:05 UTC"))
	}
	if len(b.AllowedIPs) == 0 && len(own.AllowedIPs) > 0 {
		b.AllowedIPs = own.AllowedIPs
		limits = append(limits, "for clients at "+describeNetworks(own.AllowedIPs))
	}
	if len(limits) > 0 {
		t.result.Notice = what + " is valid only " + strings.Join(limits, " and ") + ", the limit of " + t.callerCredential()
	}
	b.IssuedWith, b.IssuedBy = own.IssuedWith, t.peopleBehindCaller()
	return t.checkBounds(what, b)
}

// checkBounds refuses a credential that is valid longer, or for more clients, than the caller's credential.
func (t keyRules) checkBounds(what string, b *model.Bounds) error {
	switch own := t.callerBounds(); {
	case b.Outlasts(own):
		return t.deniedError(what + " is valid longer than " + t.callerCredential() + ", which ends on " + own.ExpiresAt.Format(model.TimeLayout))
	case !own.Covers(b.AllowedIPs):
		return t.deniedError(what + " can't be valid for more clients than your API key, which is for " + describeNetworks(own.AllowedIPs))
	}
	return nil
}

// describeNetworks returns the first addresses and networks of a list.
func describeNetworks(all []string) string {
	const shown = 3
	if len(all) > shown {
		return fmt.Sprintf("%s and %d more", strings.Join(all[:shown], ", "), len(all)-shown)
	}
	return strings.Join(all, ", ")
}

// checkGrant refuses a key of a kind, a user or a workspace for which the caller may not have a key.
func (t keyRules) checkGrant(n *model.Key) error {
	switch n.Kind {
	case model.KeyAdmin, model.KeyMetrics, model.KeyDrain:
		return t.requireAdmin()
	case model.KeyUser:
		if n.User == t.env.Principal && t.env.Workspace == "" && t.env.Role.IsMember() {
			return nil
		}
		return t.requireAdmin()
	}
	w, err := t.requireMember(n.Workspace)
	if err != nil {
		return err
	}
	if w.IsArchived() {
		return model.Errorf(model.CodeConflict, "workspace %s is archived: keys for it can't be created any more", w.Slug)
	}
	if n.User == t.env.Principal {
		return nil
	}
	if _, err := t.requireWorkspaceAdmin(w.ID); err != nil || n.Service || t.env.isClusterAdmin() {
		return err
	}
	return t.deniedError("only " + n.User + " and cluster admins may get a key that acts as " + n.User + "; a program gets a service key")
}

// checkRank refuses admins of a workspace who change the key of an owner.
func (t keyRules) checkRank(workspaceID, user string) error {
	if m := members.Get(t, "id", workspaceID, user); m == nil || m.Role != model.RoleOwner {
		return nil
	}
	_, err := t.requireRole(workspaceID, "only owners of the workspace may revoke the keys of an owner", model.RoleOwner)
	return err
}

// maxIssuers limits Bounds.IssuedWith.
const maxIssuers = 16

// RotateKey changes the secret of a key. The old secret is invalid at once.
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
		return model.Errorf(model.CodeConflict, "API key %s is %s: make another (berth key create)", old.ID, status)
	}
	// The caller gets the new secret, so the rules for a new key apply.
	if err := cmp.Or(t.keys.checkGrant(old), t.keys.checkBounds("API key "+old.ID, &old.Bounds)); err != nil {
		return err
	}
	if c.Hash == "" {
		return model.InvalidField("hash", "is required: a key without a secret would let anyone in")
	}
	n := *old
	n.Hash, n.IssuedBy, n.RotatedAt, n.ModifyIndex = c.Hash, t.keys.peopleBehindCaller(), t.at, t.index
	if own := t.env.Key; own != "" && own != n.ID && !slices.Contains(n.IssuedWith, own) {
		if len(n.IssuedWith) >= maxIssuers {
			return model.Errorf(model.CodeConflict, "%d different API keys have issued the secrets of API key %s, and more aren't stored: revoke the key and create another", maxIssuers, n.ID)
		}
		n.IssuedWith = append(slices.Clone(n.IssuedWith), own)
	}
	keys.Put(t, &n)
	t.result.Object = n.ID
	t.keys.addKeyEvent(&n, "rotated")
	if t.keys.findIssuers()[n.ID] {
		t.result.Notice = "what was issued with the old secret stays valid. If the secret was stolen, end that too: berth key revoke " + n.ID
	}
	return nil
}

// RevokeKey revokes an API key and the credentials that were issued with the key, directly or through other keys;
// findRevocable has the exceptions. Revoking a revoked key is no error.
type RevokeKey struct {
	ID         string `cbor:"1,keyasint"`
	KeepIssued bool   `cbor:"2,keyasint,omitempty"` // only the key itself becomes invalid
}

func (c *RevokeKey) apply(t *entryTx) error {
	old, err := t.keys.require(c.ID)
	if err != nil {
		return err
	}
	t.result.Object = old.ID
	if c.KeepIssued {
		t.keys.revoke(old)
		return nil
	}
	family, endedKeys := t.keys.findRevocable(old), 0
	for _, k := range family {
		if k != old && k.Status(t.at) == "valid" {
			endedKeys++
		}
		t.keys.revoke(k)
	}
	sshKeys, joinTokens, endedTargets := t.keys.endIssuedWith(family)
	t.result.Notice = t.keys.describeRevocation(old, endedKeys, sshKeys, joinTokens, endedTargets)
	return nil
}

// endIssuedWith ends the credentials other than API keys that were issued with some API keys, and returns their numbers.
func (t keyRules) endIssuedWith(issuers []*model.Key) (sshKeys, joinTokens, endedTargets int) {
	isIssuer := map[string]bool{}
	for _, k := range issuers {
		isIssuer[k.ID] = true
	}
	isIssued := func(with []string) bool {
		return slices.ContainsFunc(with, func(id string) bool { return isIssuer[id] })
	}
	return t.removeSSHKeys(isIssued) + t.instances.expireSSHKeys(issuers),
		t.nodes.revokeTokens(func(j *model.JoinToken) bool { return isIssued(j.IssuedWith) }),
		t.removeTargets(func(n *model.NotificationTarget) bool { return isIssued(n.IssuedWith) })
}

// findRevocable returns the keys of first.Family that are revoked together with first. Two kinds of keys are left out,
// with the keys that they have issued: keys that the caller may not revoke, so that a former admin can't lock a team
// out, and the caller's own key, so that a new key can revoke the key that has created it.
func (t keyRules) findRevocable(first *model.Key) []*model.Key {
	return first.Family(memdb.Filter(keys.Scan(t, "id"), func(k *model.Key) bool {
		_, err := t.require(k.ID)
		return err == nil && k.ID != t.env.Key
	}))
}

// describeRevocation says what has ended with a key, and how many keys stay because the caller may not revoke them.
func (t keyRules) describeRevocation(first *model.Key, apiKeys, sshKeys, joinTokens, endedTargets int) string {
	var sentences []string
	if apiKeys+sshKeys+joinTokens > 0 {
		sentences = append(sentences, fmt.Sprintf("what was issued with API key %s has ended too: %s, %s, %s", first.ID,
			words.Count(apiKeys, "API key"), words.Count(sshKeys, "SSH key"), words.Count(joinTokens, "join token")))
	}
	if sshKeys > 0 {
		sentences = append(sentences, "To use an SSH key again, its user stores the key again with berth ssh-key add FILE.pub")
	}
	if endedTargets > 0 {
		sentences = append(sentences, "The revocation has removed "+words.Count(endedTargets, "notification target")+": to get notifications again, run berth notify add")
	}
	others := first.Family(memdb.Filter(keys.Scan(t, "id"), func(k *model.Key) bool { return k.ID != t.env.Key }))[1:]
	if n := memdb.Count(slices.Values(others), func(k *model.Key) bool { return k.Status(t.at) == "valid" }); n > 0 {
		sentences = append(sentences, fmt.Sprintf("API key %s has issued %s that you may not revoke. If the key was stolen, ask a cluster admin to run berth key revoke %[1]s",
			first.ID, words.Count(n, "valid key")))
	}
	return strings.Join(sentences, ". ")
}

// findIssuers returns the ids of the API keys with which valid credentials were issued, directly or through other keys.
func (t keyRules) findIssuers() map[string]bool {
	var ids []string
	add := func(isValid bool, issuedWith []string) {
		if isValid {
			ids = append(ids, issuedWith...)
		}
	}
	for k := range keys.Scan(t, "id") {
		add(k.Status(t.at) == "valid", k.IssuedWith)
	}
	for a := range authorizedKeys.Scan(t, "id") {
		for i := range a.Keys {
			add(!a.Keys[i].HasExpired(t.at), a.Keys[i].IssuedWith)
		}
	}
	for inst := range instances.Scan(t, "issuer") {
		add(inst.DeletedAt.IsZero() && !inst.SSHKeyBounds.HasExpired(t.at), inst.SSHKeyBounds.IssuedWith)
	}
	for n := range targets.Scan(t, "id") {
		add(!n.HasExpired(t.at), n.IssuedWith)
	}
	for j := range tokens.Scan(t, "id") {
		add(j.RevokedAt.IsZero() && j.ExpiresAt.After(t.at), j.IssuedWith)
	}
	isIssuer := map[string]bool{}
	for i := 0; i < len(ids); i++ {
		if k := keys.Get(t, "id", ids[i]); k != nil && !isIssuer[k.ID] {
			isIssuer[k.ID], ids = true, append(ids, k.IssuedWith...)
		}
	}
	return isIssuer
}

func (t keyRules) revoke(old *model.Key) {
	if !old.RevokedAt.IsZero() {
		return
	}
	n := *old
	n.RevokedAt, n.ModifyIndex = t.at, t.index
	keys.Put(t, &n)
	t.addKeyEvent(&n, "revoked")
	t.removeServiceUser(&n)
}

// removeServiceUser ends the membership of the user of a service key. Its runs go on, as after the end of any key.
func (t keyRules) removeServiceUser(k *model.Key) {
	if m := members.Get(t, "id", k.Workspace, k.User); k.Service && m != nil && m.Role != "" {
		newRemoval(t.entryTx).endMembership(t.workspace(k.Workspace), k.User)
	}
}

func (t keyRules) addKeyEvent(k *model.Key, what string) {
	t.addEventOf("key."+what, k, "", "API key "+k.ID+" ("+string(k.Kind)+", of "+k.User+") "+what+" by "+t.env.Principal)
}

// require returns a key that the caller may change: the caller's own key, a key of a workspace whose admin the caller
// is, or any key for cluster admins. For other keys, the error is the same as for an unknown id.
func (t keyRules) require(id string) (*model.Key, error) {
	k := keys.Get(t, "id", id)
	if k != nil && (t.env.isClusterAdmin() || k.User == t.env.Principal && t.env.Role.IsMember() && (t.env.Workspace == "" || k.Workspace == t.env.Workspace)) {
		return k, nil
	}
	if k != nil && k.Workspace != "" {
		if _, err := t.requireWorkspaceAdmin(k.Workspace); err == nil {
			return k, t.checkRank(k.Workspace, k.User)
		}
	}
	return nil, model.Errorf(model.CodeNotFound, "there is no API key %.40q: berth key ls lists them", id)
}

// prune deletes keys that expired or were revoked longer than keyRetention ago. The issuers of valid credentials stay,
// because RevokeKey finds these credentials only through their issuers.
func (t keyRules) prune() {
	isIssuer := t.findIssuers()
	for k := range keys.Scan(t, "id") {
		if end := cmp.Or(k.RevokedAt, k.ExpiresAt); !end.IsZero() && end.Add(keyRetention).Before(t.at) && !isIssuer[k.ID] {
			t.removeServiceUser(k)
			removedUsers.DeleteAll(t, "id", serviceUser(k.ID))
			keys.Delete(t, k)
		}
	}
}

// NoteKeyUse stores when keys were last used, in µs since 1970. People find unused keys by it.
type NoteKeyUse struct {
	Used map[string]int64 `cbor:"1,keyasint"` // by key id
}

func (c *NoteKeyUse) apply(t *entryTx) error {
	for k := range keys.Scan(t, "id") {
		if at := time.UnixMicro(c.Used[k.ID]).UTC(); c.Used[k.ID] != 0 && at.After(k.LastUsedAt) {
			n := *k
			n.LastUsedAt = at
			keys.Put(t, &n)
		}
	}
	return nil
}

// checkCaller checks that the caller's API key is still valid when the entry is applied, and
// has the rights that the authenticating server found.
func (t keyRules) checkCaller(cmd Command) error {
	if t.env.Key == "" {
		return nil
	}
	k := keys.Get(t, "id", t.env.Key)
	switch {
	case k == nil:
		return model.Errorf(model.CodeUnauthorized, "there is no API key %.40q", t.env.Key)
	case k.Status(t.at) != "valid":
		return model.Errorf(model.CodeUnauthorized, "API key %s is %s", k.ID, k.Status(t.at))
	case k.User != t.env.Principal, k.Workspace != t.env.Workspace, (k.Kind == model.KeyAdmin) != (t.env.Role == model.RoleClusterAdmin),
		(k.Kind == model.KeyDrain) != (t.env.Role == model.RoleDrainer):
		return model.Errorf(model.CodeUnauthorized, "API key %s doesn't permit this", k.ID)
	case k.ReadOnly && typeOf(cmd) != typeOf(&EnterInstance{}):
		return model.Errorf(model.CodeDenied, "API key %s can only read", k.ID)
	}
	return nil
}

// Key returns an API key, also an expired or revoked one; nil when there is none.
func (v View) Key(id string) *model.Key { return keys.Get(v.txn, "id", id) }

// Keys returns all API keys by id, also expired and revoked ones.
func (v View) Keys() iter.Seq[*model.Key] { return keys.Scan(v.txn, "id") }
