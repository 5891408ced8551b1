package state

import (
	"slices"

	"berth/model"
	"berth/state/memdb"
)

// Whoever issues an API key for another user sees its secret, and can act as that user. So each credential lists the
// people who may have created it (model.Restrictions.IssuedBy), and removing a user revokes the credentials that list
// them. The list is a copy, so rotating or revoking another key later doesn't change it.

// peopleBehindCaller returns the people who may have sent the command, without duplicates: those who issued the
// caller's API key, and then the caller. If the caller is a service key (a key for automation), it isn't a person and
// is left out.
func (t keyRules) peopleBehindCaller() (people []string) {
	if k := keys.Get(t, "id", t.env.Key); k != nil {
		people = slices.Clone(k.IssuedBy)
	}
	if isServiceUser(t, t.env.Principal) {
		return people
	}

	people = slices.DeleteFunc(people, func(name string) bool { return name == t.env.Principal })
	return append(people, t.env.Principal)
}

// hasIssued reports whether the removed user u counts as an issuer of a credential, which should therefore be revoked.
// workspace is the credential's workspace, and people is its IssuedBy list.
//
// If u was removed from the cluster, any position in the list counts. If u was removed from one workspace, only the
// last position counts, which is the direct issuer. To appear earlier in the list, u must have issued a key for a
// colleague, which only cluster admins can do. A cluster admin keeps their rights after leaving a workspace, so
// revoking the credential would protect nothing.
func (u *removedUser) hasIssued(workspace string, people []string) bool {
	if u.Scope == scopeCluster {
		return slices.Contains(people, u.User)
	}
	return u.Scope == workspace && len(people) > 0 && people[len(people)-1] == u.User
}

// revokeIssuedBy revokes the access that a removed user may still have under other users' names.
func (r *removal) revokeIssuedBy(u *removedUser) {
	for k := range keys.Scan(r, "id") {
		if u.hasIssued(k.Workspace, k.IssuedBy) {
			r.revokeIssuedKey(k, u)
		}
	}

	for a := range authorizedKeys.Scan(r, "id") {
		sshKeys := r.keys.removeSSHKeysOf(a, func(k model.SSHKey) bool { return u.hasIssued(a.Workspace, k.IssuedBy) })
		r.count("SSH key", sshKeys)
	}

	joinTokens := r.nodes.revokeTokens(func(j *model.JoinToken) bool { return u.hasIssued("", j.IssuedBy) })
	r.count("join token", joinTokens)

	removedTargets := r.removeTargets(func(n *model.NotificationTarget) bool {
		return u.hasIssued(n.Workspace, n.IssuedBy)
	})
	r.count("notification target", removedTargets)

	r.closeInstances(u)
}

// revokeIssuedKey revokes k, an API key that the removed user u issued, unless it's one that should stay valid.
func (r *removal) revokeIssuedKey(k *model.Key, u *removedUser) {
	w := r.workspace(k.Workspace)

	// If the user is only leaving a workspace, a key that they issued for a colleague stays valid.
	staysInCluster := u.Scope != scopeCluster
	if staysInCluster && !isServiceUser(r, k.User) {
		return
	}

	// Don't lock out the caller who is removing the user.
	if k.ID == r.env.Key {
		r.notes = append(r.notes,
			u.User+" may know your API key, which is still valid. To rotate it: berth key rotate "+k.ID)
		return
	}

	// A service key acts as a user of its own. The removed user could have submitted work under that name, so remove
	// the key's user from the workspace too.
	if k.Service && w != nil {
		r.record(k.User, w.ID)
		r.leaveWorkspace(w, k.User)
	}
	r.revokeKey(k.ID)
}

// closeInstances expires the SSH keys that a removed user may have added to instances, and closes the web apps that
// they may have made public.
func (r *removal) closeInstances(u *removedUser) {
	for old := range instances.Scan(r, "issuer") {
		if !u.hasIssued(old.Workspace, old.SSHKeyRestrictions.IssuedBy) || old.SSHKeyRestrictions.HasExpired(r.at) {
			continue
		}
		expired := *old
		expired.SSHKeyRestrictions.ExpiresAt = r.at
		r.instances.put(&expired)
		r.count("SSH key", 1)
	}

	for inst := range memdb.ScanMentioning(instances, r, []string{string(model.WebPublic)}, "id") {
		r.closeWebApp(inst, u)
	}
}

// closeWebApp makes an instance's web app private again if a removed user may have made it public.
func (r *removal) closeWebApp(inst *model.Instance, u *removedUser) {
	if inst.Spec.WebAccess != model.WebPublic {
		return
	}

	// Tasks inherit the setting from their array.
	changedBy := inst.WebAccessChangedBy
	if array := instances.Get(r, "id", inst.Array); array != nil {
		changedBy = array.WebAccessChangedBy
	}
	if !u.hasIssued(inst.Workspace, changedBy) {
		return
	}

	private := *inst
	private.Spec.WebAccess = model.WebOwner
	r.instances.put(&private)

	if old := r.latestRun(&private); old != nil && !old.Phase.IsTerminal() {
		run := *old
		run.Spec.WebAccess = private.Spec.WebAccess
		r.runs.put(&run)
	}
	r.add("public web app", private.Name)
}
