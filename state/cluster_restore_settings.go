package state

import (
	"cmp"
	"reflect"
	"slices"

	"berth/model"
	"berth/state/memdb"
)

// During a restore, t holds the snapshot's rows and present is the state that's being replaced. In this file, old is a
// row from the snapshot, and current is the same object in present.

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
		n, current := *old, present.Volume(old.ID)
		if current == nil || !n.Detached || n.Purging || current.Purging || current.Job != "" {
			continue
		}

		if n.Policy == model.PolicyWithJob || isLaterEnd(current.PurgeAt, n.PurgeAt) { // a user has kept or attached the volume
			n.Policy = current.Policy
			n.PurgeAt = current.PurgeAt
			n.Job = ""
			if n.PurgeAt.IsZero() {
				n.Policy = "retain"
			}
			t.volumes.put(&n)
		}
	}
}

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

	for now := range present.Members(w.ID) {
		m := t.workspaces.copyMember(&w, now.User)
		// The role with fewer rights wins. repeatRemovals handles removed users.
		role := firstAmong(m.Role, cmp.Or(now.Role, m.Role), "", model.RoleMember, model.RoleAdmin)
		if role != m.Role || now.Blocked && !m.Blocked {
			m.Role = role
			m.Blocked = m.Blocked || now.Blocked
			t.workspaces.putMember(&m)
		}
	}

	// If ownership has changed hands since the snapshot, that may leave no owner. In that case the current owners stay.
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
		if s := secrets.Get(present, "id", old.Workspace, old.Owner, old.Name); s != nil && s.ModifyIndex > old.ModifyIndex {
			secrets.Put(t, s)
		}
	}

	for old := range registries.Scan(t, "id") {
		if login := registries.Get(present, "id", old.Host); login != nil && login.ModifyIndex > old.ModifyIndex {
			registries.Put(t, login)
		}
	}
}

// mergeInstance keeps an instance's narrower access, longer time limits and later deletion times.
func (t restorer) mergeInstance(present View, old *model.Instance) {
	n, current := *old, present.Instance(old.JobID())
	if current == nil { // deleted since the snapshot: its last settings are unknown, so only the owner gets its web page and its results
		current = new(*old)
		current.Spec.WebAccess = model.WebOwner
		current.WebUsers = nil
		current.ResultsAccess = model.ResultsOwner
	}

	n.Spec.WebAccess = firstAmong(n.Spec.WebAccess, current.Spec.WebAccess, model.WebOwner, model.WebMembers)
	n.ResultsAccess = firstAmong(n.ResultsAccess, current.ResultsAccess, model.ResultsOwner)
	n.WebUsers = slices.DeleteFunc(slices.Clone(n.WebUsers), func(user string) bool { return !slices.Contains(current.WebUsers, user) })

	// A priority above 0 was granted for the old time limits, which may grow here. So cap it at the current priority.
	n.Priority = min(n.Priority, max(0, current.Priority))
	n.Spec.MaxDuration = longerLimit(n.Spec.MaxDuration, current.Spec.MaxDuration)
	n.Spec.StopGrace = max(n.Spec.StopGrace, current.Spec.StopGrace)
	n.Spec.IdleTimeout = longerLimit(n.Spec.IdleTimeout, current.Spec.IdleTimeout)
	savedEnd, _ := model.PurgeTime(storagePolicy(old), t.at)
	if end, atOnce := model.PurgeTime(storagePolicy(current), t.at); !atOnce && (n.StoragePolicy == "delete" || isLaterEnd(end, savedEnd)) {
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

	if run := t.latestRun(&n); run != nil && !run.Phase.IsTerminal() && !n.IsGang() {
		t.mergeRun(&n, run, cmp.Or(present.Run(run.ID), run))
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
	if w := current.Warnings.Of(model.ReasonIdle); old.Warnings.Of(model.ReasonIdle) != nil {
		n.Warnings = n.Warnings.Without(model.ReasonIdle)
		if w != nil {
			n.Warnings = n.Warnings.With(*w)
		}
	}

	switch {
	case reflect.DeepEqual(n, old):
	case old.Phase.IsActive():
		t.runs.changeActive(old, n)
	default:
		t.runs.put(n)
	}
}

// firstAmong returns whichever of a and b comes first in order, or a if order contains neither.
func firstAmong[T comparable](a, b T, order ...T) T {
	if i := slices.IndexFunc(order, func(x T) bool { return x == a || x == b }); i >= 0 {
		return order[i]
	}
	return a
}
