package state

import (
	"fmt"
	"slices"
	"strings"

	"berth/internal/words"
	"berth/model"
	"berth/state/memdb"
)

// Each credential lists the API keys that were used to create or rotate it (IssuedWith). A key's "family" is the key
// itself and all keys that descend from it. If a key was stolen, the thief may have created its descendants, so the
// whole family is revoked together.

// RevokeKey revokes an API key and the credentials that were issued with it, directly or through other keys. See
// findRevocable for the exceptions. Revoking a key twice isn't an error.
type RevokeKey struct {
	ID         string `cbor:"1,keyasint"`
	KeepIssued bool   `cbor:"2,keyasint,omitempty"` // revoke only the key itself
}

func (c *RevokeKey) apply(t *entryTx) error {
	key, err := t.keys.require(c.ID)
	if err != nil {
		return err
	}

	t.result.Object = key.ID
	if c.KeepIssued {
		t.keys.revoke(key)
		return nil
	}

	family := t.keys.findRevocable(key)
	otherKeys := 0
	for _, k := range family {
		if k != key && k.Status(t.at) == "valid" {
			otherKeys++
		}
		t.keys.revoke(k)
	}

	sshKeys, joinTokens, endedTargets := t.keys.revokeIssuedWith(family)
	t.result.Notice = t.keys.describeRevocation(key, otherKeys, sshKeys, joinTokens, endedTargets)
	return nil
}

// revokeIssuedWith revokes the SSH keys, join tokens and notification targets that were issued with the given API keys,
// and returns how many of each there were.
func (t keyRules) revokeIssuedWith(issuers []*model.Key) (sshKeys, joinTokens, endedTargets int) {
	issuerIDs := map[string]bool{}
	for _, k := range issuers {
		issuerIDs[k.ID] = true
	}
	isIssued := func(with []string) bool {
		return slices.ContainsFunc(with, func(id string) bool { return issuerIDs[id] })
	}

	sshKeys = t.removeSSHKeys(isIssued)
	sshKeys += t.instances.expireSSHKeys(issuers)
	joinTokens = t.nodes.revokeTokens(func(j *model.JoinToken) bool { return isIssued(j.IssuedWith) })
	endedTargets = t.removeTargets(func(n *model.NotificationTarget) bool { return isIssued(n.IssuedWith) })
	return sshKeys, joinTokens, endedTargets
}

// findRevocable returns root and the keys in its family that are revoked along with it. Two kinds of keys are spared,
// together with the keys that they issued:
//   - keys that the caller isn't allowed to revoke, so that a former admin can't lock a team out
//   - the caller's own key, so that a new key can revoke the key that created it
func (t keyRules) findRevocable(root *model.Key) []*model.Key {
	mayRevoke := func(k *model.Key) bool {
		_, err := t.require(k.ID) // fails unless the caller is allowed to revoke k
		isCallersKey := k.ID == t.env.Key
		return err == nil && !isCallersKey
	}
	return root.Family(memdb.Filter(keys.Scan(t, "id"), mayRevoke))
}

// describeRevocation returns a notice that says how many credentials were revoked along with root, and how many keys in
// its family are still valid because the caller isn't allowed to revoke them.
func (t keyRules) describeRevocation(root *model.Key, apiKeys, sshKeys, joinTokens, endedTargets int) string {
	var sentences []string
	if apiKeys+sshKeys+joinTokens > 0 {
		sentences = append(sentences, fmt.Sprintf(
			"also revoked the credentials issued with API key %s: %s, %s, %s", root.ID,
			words.Count(apiKeys, "API key"), words.Count(sshKeys, "SSH key"), words.Count(joinTokens, "join token")))
	}
	if sshKeys > 0 {
		sentences = append(sentences, "SSH keys can be added back (berth ssh-key add FILE.pub)")
	}
	if endedTargets > 0 {
		removed := words.Count(endedTargets, "notification target")
		sentences = append(sentences, "Removed "+removed+" (to set up a new one: berth notify add)")
	}

	// Walk the family again, this time leaving out only the caller's own key. The revocation has already happened, so
	// any key that's still valid was spared for lack of permission.
	candidates := memdb.Filter(keys.Scan(t, "id"), func(k *model.Key) bool { return k.ID != t.env.Key })
	descendants := root.Family(candidates)[1:] // the first element is root itself
	stillValid := memdb.Count(slices.Values(descendants), func(k *model.Key) bool { return k.Status(t.at) == "valid" })
	if stillValid > 0 {
		sentences = append(sentences, fmt.Sprintf(
			"API key %s was used to create %s that you don't have permission to revoke. If you suspect a leak, ask a cluster admin to run berth key revoke %[1]s",
			root.ID, words.Count(stillValid, "valid key")))
	}
	return strings.Join(sentences, ". ")
}

// findIssuers returns the IDs of the API keys that issued a still-valid credential, directly or through other keys.
func (t keyRules) findIssuers() map[string]bool {
	var ids []string
	add := func(valid bool, issuedWith []string) {
		if valid {
			ids = append(ids, issuedWith...)
		}
	}

	// Collect the direct issuers of each kind of credential.
	for k := range keys.Scan(t, "id") {
		add(k.Status(t.at) == "valid", k.IssuedWith)
	}
	for a := range authorizedKeys.Scan(t, "id") {
		for i := range a.Keys {
			add(!a.Keys[i].HasExpired(t.at), a.Keys[i].IssuedWith)
		}
	}
	for inst := range instances.Scan(t, "issuer") {
		add(inst.DeletedAt.IsZero() && !inst.SSHKeyRestrictions.HasExpired(t.at), inst.SSHKeyRestrictions.IssuedWith)
	}
	for target := range targets.Scan(t, "id") {
		add(!target.HasExpired(t.at), target.IssuedWith)
	}
	for token := range tokens.Scan(t, "id") {
		add(token.RevokedAt.IsZero() && token.ExpiresAt.After(t.at), token.IssuedWith)
	}

	// Follow each chain of issuers. ids grows as the loop runs.
	issuers := map[string]bool{}
	for i := 0; i < len(ids); i++ {
		if k := keys.Get(t, "id", ids[i]); k != nil && !issuers[k.ID] {
			issuers[k.ID] = true
			ids = append(ids, k.IssuedWith...)
		}
	}
	return issuers
}

func (t keyRules) revoke(old *model.Key) {
	if !old.RevokedAt.IsZero() {
		return
	}

	revoked := *old
	revoked.RevokedAt = t.at
	revoked.ModifyIndex = t.index
	keys.Put(t, &revoked)

	t.addKeyEvent(&revoked, "revoked")
	t.removeServiceUser(&revoked)
}

// removeServiceUser removes the user that was created for a service key from its workspace. It does nothing for other
// keys. The user's runs continue, as they do when any other key is revoked or expires.
func (t keyRules) removeServiceUser(k *model.Key) {
	m := members.Get(t, "id", k.Workspace, k.User)
	isMember := m != nil && m.Role != ""
	if k.Service && isMember {
		newRemoval(t.entryTx).endMembership(t.workspace(k.Workspace), k.User)
	}
}
