package state

import (
	"cmp"

	"berth/model"
	"berth/state/memdb"
)

// Restoring a snapshot would also bring back its outdated settings, such as a shorter retention period or wider access.
// This file merges those settings with the ones that were in effect just before the restore.
//
// Throughout, t is the transaction that has just loaded the snapshot's rows, and present is the whole state that's
// being replaced. old is a row from the snapshot, and current is the same object in present.

// keepSafeSettings picks the safer value wherever the snapshot and the current state differ: the later time for a stop
// or deletion, and the narrower access. A stop, deletion or leak caused by an outdated setting couldn't be undone.
func (t restorer) keepSafeSettings(present View) {
	c := *t.cluster()
	if c.ID != present.Cluster().ID {
		return // the snapshot is from another cluster, so there's nothing to compare
	}

	c.RequiresLogin = c.RequiresLogin || present.Cluster().RequiresLogin
	clusters.Put(t, &c)

	t.keepNewerSecrets(present)
	for w := range present.WithdrawnImages() {
		t.instances.withdrawImage(w)
	}

	for w := range workspaces.Scan(t, "id") {
		if current := present.Workspace(w.ID); current != nil && w.DeletedAt.IsZero() {
			t.mergeWorkspace(present, *w, current)
		}
	}

	for inst := range instances.Scan(t, "id") {
		t.mergeInstance(present, inst)
	}

	for old := range volumes.Scan(t, "id") {
		t.mergeVolume(old, present.Volume(old.ID))
	}
}

// mergeVolume postpones the deletion of a volume that's detached in the snapshot, if a user has since attached it or
// chosen to keep it. Otherwise the snapshot's policy would delete data that the user still wants. current may be nil.
func (t restorer) mergeVolume(old, current *model.Volume) {
	if current == nil || current.Purging {
		return
	}
	stillExpiresWithJob := current.Job != ""
	if stillExpiresWithJob || !old.Detached || old.Purging {
		return
	}

	// The snapshot would delete the volume along with its job, or earlier than the present state would.
	snapshotDeletesSooner := old.Policy == model.PolicyWithJob || isLaterEnd(current.PurgeAt, old.PurgeAt)
	keptSince := current.KeptUntil.After(old.KeptUntil)
	if !snapshotDeletesSooner && !keptSince {
		return
	}

	merged := *old
	merged.Job = ""
	if keptSince {
		merged.KeptUntil = current.KeptUntil
	}
	if snapshotDeletesSooner {
		merged.Policy = current.Policy
		merged.PurgeAt = current.PurgeAt
		if merged.PurgeAt.IsZero() {
			merged.Policy = "retain"
		}
	}
	t.volumes.put(&merged)
}

// mergeWorkspace keeps the narrower access to results, the longer retention, and each member's lesser role.
func (t restorer) mergeWorkspace(present View, w model.Workspace, current *model.Workspace) {
	if current.DefaultResultsAccess == model.ResultsOwner && w.DefaultResultsAccess != model.ResultsOwner {
		w.DefaultResultsAccess = model.ResultsOwner
		w.ModifyIndex = t.index
		workspaces.Put(t, new(w))
	}

	if current.KeepsJobFiles && !w.KeepsJobFiles {
		t.retention.keepJobFiles(&w)
	}
	if current.Retention.Duration() > w.Retention.Duration() {
		w.Retention = current.Retention
		w.ModifyIndex = t.index
		workspaces.Put(t, &w)
		t.retention.followWorkspace(w.ID)
	}

	t.mergeWorkspaceMembers(present, &w)
}

// mergeWorkspaceMembers gives each member the lesser of their two roles, and keeps them blocked if either state blocks
// them. Users who have been removed since the snapshot are handled by repeatRemovals.
func (t restorer) mergeWorkspaceMembers(present View, w *model.Workspace) {
	for currentMember := range present.Members(w.ID) {
		restored := t.workspaces.copyMember(w, currentMember.User)

		// A member who has no role ("") in the present state keeps the role from the snapshot.
		currentRole := cmp.Or(currentMember.Role, restored.Role)
		leastRightsFirst := []model.Role{"", model.RoleMember, model.RoleAdmin}
		role := firstAmong(restored.Role, currentRole, leastRightsFirst...)
		newlyBlocked := currentMember.Blocked && !restored.Blocked
		if role != restored.Role || newlyBlocked {
			restored.Role = role
			restored.Blocked = restored.Blocked || currentMember.Blocked
			t.workspaces.putMember(&restored)
		}
	}

	// If ownership has changed hands since the snapshot, the loop above may have demoted every owner. In that case,
	// bring back the owners from the present state.
	isOwner := func(member *model.Member) bool { return member.Role == model.RoleOwner }
	if memdb.Count(t.view().Members(w.ID), isOwner) == 0 {
		for owner := range memdb.Filter(present.Members(w.ID), isOwner) {
			t.workspaces.putMember(new(*owner))
		}
	}
}

// keepNewerSecrets keeps the secrets and registry logins that were updated after the snapshot. Those that were deleted
// after the snapshot are restored, because the snapshot may have the only copy.
func (t restorer) keepNewerSecrets(present View) {
	for old := range secrets.Scan(t, "id") {
		current := secrets.Get(present, "id", old.Workspace, old.Owner, old.Name)
		if current != nil && current.ModifyIndex > old.ModifyIndex {
			secrets.Put(t, current)
		}
	}

	for old := range registries.Scan(t, "id") {
		current := registries.Get(present, "id", old.Host)
		if current != nil && current.ModifyIndex > old.ModifyIndex {
			registries.Put(t, current)
		}
	}
}

// firstAmong returns whichever of a and b comes first in order, or a if order contains neither. Callers list the
// settings from the narrowest, and leave out the widest.
func firstAmong[T comparable](a, b T, order ...T) T {
	for _, x := range order {
		if x == a || x == b {
			return x
		}
	}
	return a
}
