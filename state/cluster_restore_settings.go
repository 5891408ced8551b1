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

// mergeVolume keeps a detached volume for longer if a user has kept or attached it since the snapshot. Otherwise the
// snapshot's policy would delete data that the user has decided to keep. current may be nil.
func (t restorer) mergeVolume(old, current *model.Volume) {
	if current == nil || current.Purging || current.Job != "" {
		return
	}
	if !old.Detached || old.Purging {
		return
	}

	keptSince := old.Policy == model.PolicyWithJob || isLaterEnd(current.PurgeAt, old.PurgeAt)
	if !keptSince {
		return
	}

	n := *old
	n.Policy = current.Policy
	n.PurgeAt = current.PurgeAt
	n.Job = ""
	if n.PurgeAt.IsZero() {
		n.Policy = "retain"
	}
	t.volumes.put(&n)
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

	// The role with fewer rights wins, and a block stays. Removed users are left to repeatRemovals.
	for member := range present.Members(w.ID) {
		m := t.workspaces.copyMember(&w, member.User)
		currentRole := cmp.Or(member.Role, m.Role)
		role := firstAmong(m.Role, currentRole, "", model.RoleMember, model.RoleAdmin)
		newlyBlocked := member.Blocked && !m.Blocked
		if role != m.Role || newlyBlocked {
			m.Role = role
			m.Blocked = m.Blocked || member.Blocked
			t.workspaces.putMember(&m)
		}
	}

	// If ownership has changed hands since the snapshot, the loop above may have demoted every owner. In that case the
	// current owners stay.
	isOwner := func(m *model.Member) bool { return m.Role == model.RoleOwner }
	if memdb.Count(t.view().Members(w.ID), isOwner) == 0 {
		for owner := range memdb.Filter(present.Members(w.ID), isOwner) {
			t.workspaces.putMember(new(*owner))
		}
	}
}

// keepNewerSecrets keeps the secrets and registry logins that were updated after the snapshot. Deleted ones come back,
// because the snapshot may have the only copy.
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

	n := *old
	n.Spec.WebAccess = firstAmong(n.Spec.WebAccess, current.Spec.WebAccess, model.WebOwner, model.WebMembers)
	n.ResultsAccess = firstAmong(n.ResultsAccess, current.ResultsAccess, model.ResultsOwner)
	n.WebUsers = slices.DeleteFunc(slices.Clone(n.WebUsers), func(user string) bool {
		return !slices.Contains(current.WebUsers, user)
	})

	// A priority above 0 was granted for the old time limits, which may grow here. So cap it at the current priority.
	n.Priority = min(n.Priority, max(0, current.Priority))
	n.Spec.MaxDuration = longerLimit(n.Spec.MaxDuration, current.Spec.MaxDuration)
	n.Spec.StopGrace = max(n.Spec.StopGrace, current.Spec.StopGrace)
	n.Spec.IdleTimeout = longerLimit(n.Spec.IdleTimeout, current.Spec.IdleTimeout)

	// Use whichever storage policy keeps the volume longer, since a purge can't be undone.
	savedPurge, _ := model.PurgeTime(storagePolicy(old), t.at)
	currentPurge, purgesAtOnce := model.PurgeTime(storagePolicy(current), t.at)
	if !purgesAtOnce && (n.StoragePolicy == "delete" || isLaterEnd(currentPurge, savedPurge)) {
		n.StoragePolicy = current.StoragePolicy
	}

	if !n.IsPart() {
		n.Keep = n.Keep || current.Keep
		n.KeptUntil = latestOf(n.KeptUntil, current.KeptUntil)
	}

	if isLaterEnd(current.ToBeDeletedAt, n.ToBeDeletedAt) {
		n.ToBeDeletedAt = current.ToBeDeletedAt
	}

	if len(old.ChangedFields(&n)) > 0 || !n.KeptUntil.Equal(old.KeptUntil) {
		t.instances.put(&n)
		t.volumes.followInstance(&n)
	}

	run := t.latestRun(&n)
	if run != nil && !run.Phase.IsTerminal() && !n.IsGang() {
		currentRun := cmp.Or(present.Run(run.ID), run)
		t.mergeRun(&n, run, currentRun)
	}
}

// mergeRun applies an instance's merged settings to its pending or active run.
func (t restorer) mergeRun(inst *model.Instance, old, current *model.Run) {
	n := old.WithSettingsOf(inst)
	n.KeptUntil = latestOf(old.KeptUntil, current.KeptUntil)
	if old.Phase.IsActive() {
		// The instance's limits may be meant for its next run, so compare the run's own.
		n.Spec.MaxDuration = longerLimit(old.Spec.MaxDuration, current.Spec.MaxDuration)
		n.Spec.IdleTimeout = longerLimit(old.Spec.IdleTimeout, current.Spec.IdleTimeout)
	}

	n.FollowWorkspace(t.workspace(inst.Workspace))

	// The snapshot's idle warning is out of date. Replace it with the current one, if there is one.
	if old.Warnings.Of(model.ReasonIdle) != nil {
		n.Warnings = n.Warnings.Without(model.ReasonIdle)
		if w := current.Warnings.Of(model.ReasonIdle); w != nil {
			n.Warnings = n.Warnings.With(*w)
		}
	}

	if reflect.DeepEqual(n, old) {
		return
	}
	if old.Phase.IsActive() {
		t.runs.changeActive(old, n)
	} else {
		t.runs.put(n)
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
