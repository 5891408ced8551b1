package state

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"berth/internal/message"
	"berth/internal/words"
	"berth/model"
	"berth/state/memdb"
)

// This file removes users, following docs/internals/rules/users.md. Their access is revoked and their work is stopped,
// but their data is kept under the name "former:NAME", so that a later user with the same name doesn't inherit it.
//
// Every kind of row that gives a user access, or sends them something, needs a method of the removal type that revokes
// it.

// TopicRemovals changes when a user is removed from a workspace or from the cluster.
const TopicRemovals Topic = "removed_users"

// removedUser records the latest time that a user was removed from a workspace or the cluster. Servers don't store
// sessions and tokens, so there is nothing to delete. Instead, servers reject any that were issued before the removal.
// The row also lets a cluster restore repeat the removal.
type removedUser struct {
	User  string    `cbor:"1,keyasint"`
	Scope string    `cbor:"2,keyasint"` // a workspace ID, or scopeCluster
	At    time.Time `cbor:"3,keyasint"`
	Index uint64    `cbor:"4,keyasint"` // the log index of the removal

	// IsStaleInShares is true while shares still list a user who was removed from the cluster (see node_share.go).
	IsStaleInShares bool `cbor:"5,keyasint,omitempty"`
	// IsReinstated is true once a cluster admin has allowed the name to be used again (see user_names.go).
	IsReinstated bool `cbor:"6,keyasint,omitempty" since:"2"`
}

// scopeCluster is the Scope of a user who was removed from the whole cluster by RemoveUser.
const scopeCluster = "cluster"

var removedUsers = memdb.NewTable(TopicRemovals, func(r *removedUser) []byte { return memdb.Key(r.User, r.Scope) })

// WasRemovedSince reports whether the caller has been removed since the given time, and so lost the rights they had.
func WasRemovedSince(in memdb.Reader, by Caller, since time.Time) bool {
	// Removal from a workspace doesn't affect a cluster admin, whose rights don't come from membership.
	scopes := []string{scopeCluster}
	if !by.isClusterAdmin() {
		scopes = append(scopes, by.Workspace)
	}
	return slices.ContainsFunc(scopes, func(scope string) bool {
		r := removedUsers.Get(in, "id", by.Principal, scope)
		return r != nil && !r.At.Before(since)
	})
}

// RemoveMember revokes a user's access to a workspace and stops their work there. It must not affect anything outside
// the workspace, because any workspace admin can add and remove any user. A blocked user stays blocked.
type RemoveMember struct {
	Workspace string `cbor:"1,keyasint"`
	User      string `cbor:"2,keyasint"`
}

func (c *RemoveMember) apply(t *entryTx) error {
	w, err := t.requireWorkspaceAdmin(c.Workspace)
	if err != nil {
		return err
	}

	old := members.Get(t, "id", w.ID, c.User)
	if old == nil || old.Role == "" {
		return notMemberError(w, c.User)
	}
	if err := t.workspaces.checkRoleChange(w, c.User, old.Role, ""); err != nil {
		return err
	}

	r := newRemoval(t)
	removed := r.record(c.User, w.ID)
	r.leaveWorkspace(w, c.User)
	r.revokeKeysOf(c.User, func(k *model.Key) bool { return k.Workspace == w.ID })
	r.revokeIssuedBy(removed)

	if t.env.isClusterAdmin() {
		workspacesLeft := words.Count(len(t.workspacesOf(c.User)), "workspace")
		keysLeft := words.Count(t.keys.countValid(c.User), "API key")
		r.notes = append(r.notes, fmt.Sprintf("%s still has %s and %s. To revoke all access: berth admin user rm %s",
			c.User, workspacesLeft, keysLeft, model.ShellWord(c.User)))
	}

	r.finish(c.User)
	return nil
}

// RemoveUser revokes all of a user's access and stops all of their work, even if they are a cluster admin or a
// workspace's last owner. Keys that the user issued to others are revoked too, because the user has seen their secrets.
// The name can't be used again until ReinstateUser allows it.
type RemoveUser struct {
	User string `cbor:"1,keyasint"`
	// KeepIssued leaves the keys that the user issued to other users and service accounts valid.
	KeepIssued bool `cbor:"2,keyasint,omitempty"`
}

func (c *RemoveUser) apply(t *entryTx) error {
	if err := model.ValidateUser(c.User); err != nil {
		return err
	}
	if c.User == t.env.Principal {
		return model.ErrorOf(t.deniedError("you can't remove yourself")).Advise("Ask another cluster admin")
	}

	// Add this event before any others. The audit record takes its workspace from the first event, and this removal
	// doesn't belong to a workspace.
	t.addEvent(model.Event{
		Type:    "user.removed",
		Object:  c.User,
		Message: c.User + " was removed from the cluster by " + t.env.Principal,
	})

	similar := similarName(t, c.User)
	r := newRemoval(t)
	removed := r.record(c.User, scopeCluster)
	r.add("membership", t.workspacesOf(c.User)...)
	for w := range workspaces.Scan(t, "id") {
		r.leaveWorkspace(w, c.User)
	}

	r.revokeKeysOf(c.User, func(*model.Key) bool { return true })
	r.removeTargetsOf(c.User, func(*model.NotificationTarget) bool { return true })
	r.count("join token", t.nodes.revokeTokens(func(j *model.JoinToken) bool { return j.CreatedBy == c.User }))
	if !c.KeepIssued {
		r.revokeIssuedBy(removed)
	}

	// An unknown name isn't an error, because the state has no record of cluster admins who come from the identity
	// provider. Just point out that the name may be wrong.
	foundNothing := len(r.kinds) == 0 && r.keptVolumes == 0
	if foundNothing && similar != "" && t.env.ChecksNames {
		return model.Errorf(model.CodeNotFound, "user %q not found", c.User).
			Advise("Did you mean %s?", model.ShellWord(similar))
	}
	if foundNothing && !userExists(t, c.User) {
		r.notes = append(r.notes, "Found nothing else belonging to "+c.User+". To check the name: berth admin user ls")
	}

	r.markStaleInShares(removed)
	knownUsers.DeleteAll(t, "id", c.User)
	knownCallers.DeleteAll(t, "id", c.User)
	providerRoles.DeleteAll(t, "id", c.User)
	r.finish(c.User)
	return nil
}

// A removal revokes or stops what belongs to a user, and collects a summary of it for the caller.
type removal struct {
	*entryTx
	kinds       []string            // the kinds of objects affected, in the order first seen
	counts      map[string]int      // keyed by kind
	names       map[string][]string // keyed by kind
	keptVolumes int
	notes       []string // extra sentences for the summary
}

func newRemoval(t *entryTx) *removal {
	return &removal{entryTx: t, counts: map[string]int{}, names: map[string][]string{}}
}

// record stores and returns a removedUser row, which says that user has just been removed from scope.
func (r *removal) record(user, scope string) *removedUser {
	row := &removedUser{User: user, Scope: scope, At: r.at, Index: r.index}
	removedUsers.Put(r, row)
	return row
}

// leaveWorkspace takes away everything that a user has in w, except for API keys. Instances, volumes, images and
// backups are kept under the name "former:NAME", so that an admin can pass them on. The user doesn't have to be a
// member, because cluster admins can work in a workspace without being one.
func (r *removal) leaveWorkspace(w *model.Workspace, user string) {
	r.endMembership(w, user)
	r.reapOrphans(w, user)
	why := user + " was removed from the workspace"
	r.removeFromInstances(w, user, why)
	r.disownRuns(w, user)
	r.endExternalRuns(w, user, why)

	for old := range memdb.ScanMentioning(volumes, r, []string{user}, "workspace", w.ID) {
		if old.Owner == user {
			r.keepVolume(*old)
		}
	}

	r.disownImages(w, user)
	r.disownBackups(w, user)
	r.instances.disownReservedNames(w.ID, user)
}

// removeFromInstances retires the user's instances in w, and closes other people's web apps that the user made public.
func (r *removal) removeFromInstances(w *model.Workspace, user, why string) {
	r.announceSharedServices(w, user, why)

	// ScanMentioning is a faster Scan that can skip the rows that contain none of the given strings. Ask for public
	// instances too, because a task of an array can have a public web app without mentioning who made it public.
	for old := range memdb.ScanMentioning(instances, r, []string{user, string(model.WebPublic)}, "workspace", w.ID) {
		// Read the instance again, because stopping an earlier one may have changed it.
		inst := instances.Get(r, "id", old.ID)
		if inst == nil {
			continue
		}
		if inst.Owner == user {
			r.retireInstance(inst, why)
		} else {
			r.closeWebApp(inst, &removedUser{User: user, Scope: w.ID})
		}
	}
}

// announceSharedServices tells the caller and w's members which of the user's shared services are about to be stopped,
// and how to keep them going. Call it before the services are retired, which makes them private.
func (r *removal) announceSharedServices(w *model.Workspace, user, why string) {
	var refs []string
	for inst := range r.view().Services(w.ID) {
		if inst.Owner != user || !inst.IsShared() || !r.instances.runsUnattended(inst) {
			continue
		}

		ref := model.ShellWord(model.OwnedRef(model.FormerUserPrefix+user, inst.Name))
		refs = append(refs, ref)
		text := fmt.Sprintf("shared service %s was stopped because %s. "+
			"A workspace admin can keep it going: berth transfer %s --to USER", inst.Name, why, ref)
		r.addEventOf("instance.owner_removed", inst, "", text)
	}
	if len(refs) == 0 {
		return
	}

	named := refs[:min(len(refs), maxNamedInNotice)]
	note := fmt.Sprintf("Stopped %s that others may rely on. To hand over: berth transfer %s --to USER",
		words.Count(len(refs), "shared service"), strings.Join(named, " "))
	if len(named) < len(refs) {
		note += ". For the rest: berth events"
	}

	// A removal from the cluster covers several workspaces.
	if slug := (announceState{View: r.view()}).WorkspaceFlag(w.ID); slug != "" {
		note = message.InWorkspace(note, slug)
	}
	r.notes = append(r.notes, note)
}

// endExternalRuns ends the user's external runs in w. They execute outside the cluster, and have no instance to stop.
func (r *removal) endExternalRuns(w *model.Workspace, user, why string) {
	for run := range runs.Scan(r, "live", w.ID, RunsActive) {
		if run.Kind == model.KindExternal && run.User == user {
			r.runs.end(run, model.PhaseStopped, reasonUserRemoved, why)
			r.count("external run", 1)
		}
	}
}

// disownImages replaces the user's name with "former:NAME" in w's saved images.
func (r *removal) disownImages(w *model.Workspace, user string) {
	former := model.FormerUserPrefix + user
	for old := range imageNames.Scan(r, "workspace", w.ID) {
		renamed := *old
		if old.Owner == user {
			renamed.Owner = former
			imageNames.Put(r, &renamed)
		} else if old.User == user {
			// The user gave this image to the workspace, which keeps it. A later user with the same name must not be
			// able to replace the image.
			renamed.User = former
			imageNames.Put(r, &renamed)
		}
	}
}

// disownBackups makes "former:NAME" the owner of the user's backups, so that they don't count against a later user with
// the same name. It covers the backups whose original (source) is in w, or no longer exists.
func (r *removal) disownBackups(w *model.Workspace, user string) {
	for old := range memdb.ScanMentioning(backups, r, []string{user}, "id") {
		source := FindSource(r, old.Subject, r.at)
		if old.Owner == user && (source == nil || source.Workspace == w.ID) {
			renamed := *old
			renamed.Owner = model.FormerUserPrefix + user
			backups.Put(r, &renamed)
		}
	}
}

// reapOrphans tells nodes to stop the orphans that use one of the user's volumes in w. An orphan, or quarantined
// container, is a container that has no run in the state. Volumes owned by "former:NAME" count too, because a cluster
// restore may have lost the user's membership.
func (r *removal) reapOrphans(w *model.Workspace, user string) {
	for node := range nodes.Scan(r, "id") {
		for _, orphan := range node.Orphans {
			v := volumeOfFile(r, orphan.Volume)
			if v != nil && v.Workspace == w.ID && strings.TrimPrefix(v.Owner, model.FormerUserPrefix) == user {
				reapRequests.Put(r, &ReapOrphan{Node: node.ID, Container: orphan.Container})
				r.add("quarantined container", orphan.Container)
			}
		}
	}
}

const reasonUserRemoved = "user_removed"

// disownRuns handles the runs that the user started in other people's instances. These runs continue under the name
// "former:NAME". They aren't handed to the instance's owner, or an admin could use up that owner's limits by removing
// someone.
func (r *removal) disownRuns(w *model.Workspace, user string) {
	former := model.FormerUserPrefix + user

	// Ask for deleted jobs too, because one of the user's runs may still be stopping.
	mentions := []string{user, string(model.StatusDeleted)}
	for old := range memdb.ScanMentioning(instances, r, mentions, "workspace", w.ID) {
		// Rename the user for runs that haven't been created yet: a requested restart, or an array's remaining tasks.
		inst := *old
		if inst.NextUser == user {
			inst.NextUser = former
			r.instances.put(&inst)
		} else if inst.JobArray != nil && inst.JobArray.User == user {
			inst.JobArray = inst.JobArray.Clone()
			inst.JobArray.User = former
			r.instances.put(&inst)
		}

		run := r.latestRun(old)
		if run == nil || run.User != user || run.Phase.IsTerminal() {
			continue
		}

		// Only a pending run is renamed. An active one is just flagged, because its budget is reserved under the old
		// name.
		active := run.Phase.IsActive()
		updated := *run
		updated.IsUserRemoved = active
		if !active {
			updated.User = former
		}
		r.runs.put(&updated)
	}
}

// userOfRestart returns the user for the runs that replace ended. For a gang (a group of runs, called ranks, that
// restart together), it checks every rank, because a rank that finished before its user was removed isn't marked with
// IsUserRemoved.
func (t restarter) userOfRestart(inst *model.Instance, ended *model.Run) string {
	for _, rank := range gangRanks(t, inst) {
		if run := t.latestRun(rank); run.IsUserRemoved {
			return model.FormerUserPrefix + run.User
		}
	}
	return ended.User
}

// endMembership revokes a user's role in w, along with their credentials, invitations and reservations there. Their
// secrets are deleted rather than kept, so that a later user with the same name can't get them.
func (r *removal) endMembership(w *model.Workspace, user string) {
	if m := r.workspaces.copyMember(w, user); m.Role != "" {
		if r.workspaces.isLastOwner(w, m.Role) && w.DeletedAt.IsZero() {
			r.notes = append(r.notes, "Workspace "+w.Slug+" no longer has an owner")
		}

		m.Role = ""
		m.IsConfirmed = false
		m.IsUnsolicited = false
		r.workspaces.putMember(&m)
		r.addEvent(model.Event{
			Type:      "member.removed",
			Object:    user,
			Workspace: w.ID,
			Message:   user + " was removed from workspace " + w.Slug,
		})
	}

	r.count("secret", countRows(secrets.Scan(r, "id", w.ID, user)))
	secrets.DeleteAll(r, "id", w.ID, user)
	cacheClears.DeleteAll(r, "id", w.ID, user)
	providerRoles.DeleteAll(r, "id", user, w.ID)
	if sshKeys := authorizedKeys.Get(r, "id", w.ID, user); sshKeys != nil {
		r.count("SSH key", len(sshKeys.Keys))
		authorizedKeys.Delete(r, sshKeys)
	}

	r.count("web app invitation", r.instances.removeWebUser(w.ID, user))
	r.count("reservation", r.calendar.deleteHeldBy(w.ID, user, "the user was removed from the workspace"))
	r.removeTargetsOf(user, func(n *model.NotificationTarget) bool { return n.Workspace == w.ID })
	r.arrays.stopAllOf(w.ID, user)
}

// retireInstance stops a removed user's instance and closes its web and SSH access. The instance is kept, and any
// scheduled deletion is canceled, so that an admin can transfer it to someone else.
func (r *removal) retireInstance(old *model.Instance, why string) {
	retired := *old
	retired.Owner = model.FormerUserPrefix + old.Owner
	retired.ToBeDeletedAt = time.Time{}
	retired.Warning = nil
	retired.Spec.WebAccess = model.WebOwner
	retired.WebUsers = nil

	publicKeys, _ := retired.Spec.SplitSSHKeys()
	if len(publicKeys) > 0 && !retired.SSHKeyRestrictions.HasExpired(r.at) {
		retired.SSHKeyRestrictions.ExpiresAt = r.at
		r.count("SSH key", len(publicKeys))
	}

	run := r.latestRun(old)
	if isSaving(old, run) { // a setup job whose image is being saved has no run left to stop
		r.instances.failSave(&retired, why)
		return
	}

	// Just store the instance if there's nothing to stop, or if it's a task or rank, which stops with its job.
	if !r.instances.runsUnattended(old) || retired.IsPart() {
		r.instances.put(&retired)
		return
	}

	r.instances.stop(&retired, reasonUserRemoved, why)
	r.add("running or queued instance", retired.Name)
}

// runsUnattended reports whether an instance is running, or will start without anybody running berth start.
func (t instanceRules) runsUnattended(inst *model.Instance) bool {
	if inst.Desired != model.DesiredRunning {
		return false
	}

	run := t.latestRun(inst)
	unfinishedRun := run != nil && !run.Phase.IsTerminal()
	unfinishedArray := inst.JobArray != nil && !inst.JobArray.HasEnded()
	return inst.NextRun != "" || inst.IsSleeping() || unfinishedRun || unfinishedArray
}

// keepVolume keeps a removed user's volume so that an admin can transfer it to someone else. If the volume is detached,
// its scheduled deletion is canceled, because there's no owner left to warn.
func (r *removal) keepVolume(v model.Volume) {
	v.Owner = model.FormerUserPrefix + v.Owner
	if v.Detached && !v.Purging && !v.PurgeAt.IsZero() {
		v.Policy = "retain"
		v.PurgeAt = time.Time{}
		v.PurgeAnnounced = false
	}
	if !v.Purging {
		r.keptVolumes++
	}
	r.volumes.put(&v)
}

// revokeKeysOf revokes those of the user's API keys for which matches returns true.
func (r *removal) revokeKeysOf(user string, matches func(*model.Key) bool) {
	for k := range keys.Scan(r, "id") {
		if k.User == user && matches(k) {
			r.revokeKey(k.ID)
		}
	}
}

func (r *removal) revokeKey(id string) {
	if k := keys.Get(r, "id", id); k.Status(r.at) == "valid" {
		r.keys.revoke(k)
		r.add("API key", k.ID+" for "+k.User)
	}
}

// removeTargetsOf removes those of the user's notification targets for which matches returns true.
func (r *removal) removeTargetsOf(user string, matches func(*model.NotificationTarget) bool) {
	for target := range memdb.Filter(targets.Scan(r, "user", user), matches) {
		r.removeTarget(target)
		r.count("notification target", 1)
	}
}

// count adds n objects of a kind to the summary, without naming them.
func (r *removal) count(kind string, n int) {
	if r.counts[kind] == 0 && n > 0 {
		r.kinds = append(r.kinds, kind)
	}
	r.counts[kind] += n
}

// add adds the named objects to the summary.
func (r *removal) add(kind string, names ...string) {
	r.count(kind, len(names))
	r.names[kind] = append(r.names[kind], names...)
}

// finish returns the summary to the caller as the command's notice.
func (r *removal) finish(user string) {
	ended := []string{"open sessions and connections"}
	for _, kind := range r.kinds {
		text := words.Count(r.counts[kind], kind)
		if names := r.names[kind]; len(names) > 0 {
			text += " (" + shortList(names) + ")"
		}
		ended = append(ended, text)
	}

	sentences := []string{"revoked or stopped for " + user + ": " + strings.Join(ended, ", ")}
	if r.keptVolumes > 0 {
		sentences = append(sentences, fmt.Sprintf("Kept %s owned by %s (to transfer: berth transfer NAME --to USER)",
			words.Count(r.keptVolumes, "volume"), model.FormerUserPrefix+user))
	}
	sentences = append(sentences, r.notes...)

	r.result.Object = user
	r.result.Notice = strings.Join(sentences, ". ")
	// A removal must never fail for lack of state quota, so clear the list of rows that the quota check would look at.
	r.grown = nil
}

// checkStartable returns an error if inst's owner was removed, or if it needs a missing secret or a withdrawn image.
func (t instanceRules) checkStartable(inst *model.Instance) error {
	if err := checkOwnerIsPresent(inst); err != nil {
		return err
	}
	if err := t.checkSecrets(inst); err != nil {
		return err
	}
	return t.view().checkImage(inst)
}

// checkOwnerIsPresent returns an error if inst's owner was removed. Such an instance must not start, because the former
// owner may still know its tokens.
func checkOwnerIsPresent(inst *model.Instance) error {
	if user, isFormer := strings.CutPrefix(inst.Owner, model.FormerUserPrefix); isFormer {
		return model.Errorf(model.CodeConflict,
			"can't start instance %s: its owner, %s, was removed", inst.JobName(), user).
			Advise("Transfer it first: `berth transfer %s --to USER`", inst.JobName())
	}
	return nil
}

// repeatRemovals is called during a cluster restore. It removes, once again, the users who were removed after the
// snapshot was taken. current is the state from before the restore. Credentials don't have to be revoked again, because
// a restore copies them from current rather than from the snapshot.
func (t restorer) repeatRemovals(current View) {
	if current.Cluster().ID != t.cluster().ID {
		return // the snapshot is from another cluster
	}

	r := newRemoval(t.entryTx)
	for row := range removedUsers.Scan(current.txn, "id") {
		// Skip a removal that the snapshot already includes.
		if saved := removedUsers.Get(t, "id", row.User, row.Scope); saved != nil && saved.Index >= row.Index {
			continue
		}

		removedUsers.Put(t, row)
		for w := range workspaces.Scan(t, "id") {
			if row.Scope == w.ID || row.Scope == scopeCluster {
				r.leaveWorkspace(w, row.User)
			}
		}

		r.closeInstances(row)
		if row.Scope == scopeCluster {
			knownUsers.DeleteAll(t, "id", row.User)
			knownCallers.DeleteAll(t, "id", row.User)
			providerRoles.DeleteAll(t, "id", row.User)
		}
	}
}
