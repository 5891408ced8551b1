package state

import (
	"cmp"
	"reflect"
	"slices"

	"berth/model"
	"berth/state/memdb"
)

// Restoring a snapshot would also bring back its outdated settings, such as a shorter retention period or wider access.
// This file merges those settings with the ones that were in effect just before the restore.
//
// Throughout, t holds the snapshot's rows, and present is the state that's being replaced. old is a row from the
// snapshot, and current is the same object in present.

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
	if !snapshotDeletesSooner {
		return
	}

	merged := *old
	merged.Policy = current.Policy
	merged.PurgeAt = current.PurgeAt
	merged.Job = ""
	if merged.PurgeAt.IsZero() {
		merged.Policy = "retain"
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

// mergeInstance keeps an instance's narrower access, longer time limits and later deletion times.
func (t restorer) mergeInstance(present View, old *model.Instance) {
	current := present.Instance(old.JobID())
	if current == nil {
		// The instance was deleted after the snapshot, so its last settings are unknown. To be safe, only its owner
		// gets access to its web app and results.
		current = new(*old)
		current.Spec.WebAccess = model.WebOwner
		current.WebUsers = nil
		current.ResultsAccess = model.ResultsOwner
	}

	// Access: firstAmong picks the narrower setting, and a web user must be listed in both states.
	merged := *old
	merged.Spec.WebAccess = firstAmong(merged.Spec.WebAccess, current.Spec.WebAccess, model.WebOwner, model.WebMembers)
	merged.ResultsAccess = firstAmong(merged.ResultsAccess, current.ResultsAccess, model.ResultsOwner)
	resultsShared := merged.ResultsAccess == model.ResultsMembers
	merged.SharesCollected = resultsShared && merged.SharesCollected && current.SharesCollected
	merged.WebUsers = slices.DeleteFunc(slices.Clone(merged.WebUsers), func(user string) bool {
		return !slices.Contains(current.WebUsers, user)
	})

	// A priority above 0 was approved for the snapshot's time limits, which may be about to get longer. So lower it to
	// the current priority, but not below 0.
	merged.Priority = min(merged.Priority, max(0, current.Priority))

	// Time limits: the longer one wins.
	merged.Spec.MaxDuration = longerLimit(merged.Spec.MaxDuration, current.Spec.MaxDuration)
	merged.Spec.StopGrace = max(merged.Spec.StopGrace, current.Spec.StopGrace)
	merged.Spec.IdleTimeout = longerLimit(merged.Spec.IdleTimeout, current.Spec.IdleTimeout)

	// Use whichever storage policy keeps the volume longer, since a purge can't be undone.
	// PurgeTime returns the zero time for both "never" and "at once", so "at once" has to be checked separately.
	oldPurgeAt, _ := model.PurgeTime(storagePolicy(old), t.at)
	oldPurgesAtOnce := old.StoragePolicy == "delete"
	currentPurgeAt, currentPurgesAtOnce := model.PurgeTime(storagePolicy(current), t.at)
	currentKeepsLonger := !currentPurgesAtOnce && (oldPurgesAtOnce || isLaterEnd(currentPurgeAt, oldPurgeAt))
	if currentKeepsLonger {
		merged.StoragePolicy = current.StoragePolicy
	}

	// Keep the instance if either state does. This doesn't apply to the parts of a larger job, such as array tasks.
	if !merged.IsPart() {
		merged.Keep = merged.Keep || current.Keep
		merged.KeptUntil = latestOf(merged.KeptUntil, current.KeptUntil)
	}

	if isLaterEnd(current.ToBeDeletedAt, merged.ToBeDeletedAt) {
		merged.ToBeDeletedAt = current.ToBeDeletedAt
	}

	// ChangedFields covers only the fields that users set directly.
	othersChanged := !merged.KeptUntil.Equal(old.KeptUntil) || merged.SharesCollected != old.SharesCollected
	if len(old.ChangedFields(&merged)) > 0 || othersChanged {
		t.instances.put(&merged)
		t.volumes.followInstance(&merged)
	}

	run := t.latestRun(&merged)
	if run != nil && !run.Phase.IsTerminal() && !merged.IsGang() {
		currentRun := cmp.Or(present.Run(run.ID), run)
		t.mergeRun(&merged, run, currentRun)
	}
}

// mergeRun applies an instance's merged settings to its pending or active run.
func (t restorer) mergeRun(inst *model.Instance, old, current *model.Run) {
	merged := old.WithSettingsOf(inst)
	merged.KeptUntil = latestOf(old.KeptUntil, current.KeptUntil)
	if old.Phase.IsActive() {
		// A change to the instance's limits may apply only from its next run, so compare the limits of the runs.
		merged.Spec.MaxDuration = longerLimit(old.Spec.MaxDuration, current.Spec.MaxDuration)
		merged.Spec.IdleTimeout = longerLimit(old.Spec.IdleTimeout, current.Spec.IdleTimeout)
	}

	merged.FollowWorkspace(t.workspace(inst.Workspace))

	// The snapshot's idle warning is out of date. Replace it with the current one, if there is one.
	if old.Warnings.Of(model.ReasonIdle) != nil {
		merged.Warnings = merged.Warnings.Without(model.ReasonIdle)
		if w := current.Warnings.Of(model.ReasonIdle); w != nil {
			merged.Warnings = merged.Warnings.With(*w)
		}
	}

	if reflect.DeepEqual(merged, old) {
		return
	}
	if old.Phase.IsActive() {
		t.runs.changeActive(old, merged)
	} else {
		t.runs.put(merged)
	}
}

// firstAmong returns whichever of a and b comes first in order, or a if order contains neither.
func firstAmong[T comparable](a, b T, order ...T) T {
	for _, x := range order {
		if x == a || x == b {
			return x
		}
	}
	return a
}
