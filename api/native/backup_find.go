package native

import (
	"cmp"
	"slices"

	"berth/api"
	"berth/internal/words"
	"berth/model"
	"berth/state"
)

// This file resolves a name or ID to backups. Backups can outlive their instance, and names can be reused, so one name
// may cover several volumes. When a volume is transferred to another user, a withdrawn backup is one that stays with
// the previous owner and is hidden from the new one.

// visibleBackup returns the volume backup with the given ID, or nil if there is none or the caller can't see it.
func visibleBackup(v *api.View, id string) *model.Backup {
	b := v.Backup(model.CanonicalID(id))
	if b == nil || !b.Subject.IsDisk() || visibleVolume(v, b.Subject.ID) == nil {
		return nil
	}
	if b.IsWithdrawn && v.CheckOwner(state.VolumeOfBackup(v, b)) != nil {
		return nil
	}
	return b
}

// findBackups returns the backups of a volume, or of all of an instance's volumes, oldest first. The backups all have
// the same owner. inst is nil unless ref names an existing instance.
func findBackups(v *api.View, ref, workspaceRef string) (backups []*model.Backup, inst *model.Instance, err error) {
	// Call findOwnVolumes first. It may refresh a stale view, and findWithdrawnBackups should see the refreshed one.
	volumes, inst, err := findOwnVolumes(v, ref, workspaceRef)
	withdrawn := findWithdrawnBackups(v, ref, workspaceRef)
	if err != nil {
		if len(withdrawn) > 0 {
			// The volume was transferred, and these backups are all that its previous owner has left under the name.
			return withdrawn, nil, nil
		}
		return nil, nil, err
	}

	// Include the withdrawn backups, unless that would mix two owners' backups in one list.
	if len(withdrawn) > 0 && (len(volumes) == 0 || volumes[0].Owner == withdrawn[0].Owner) {
		backups = withdrawn
	}
	for _, volume := range volumes {
		for b := range v.Backups(volume.ID) {
			if b.Phase != model.BackupDeleting && !volume.IsErased() {
				backups = append(backups, presentBackup(v, b))
			}
		}
	}

	slices.SortFunc(backups, compareBackups)
	return backups, inst, nil
}

func compareBackups(a, b *model.Backup) int { return cmp.Compare(a.Number, b.Number) }

// findWithdrawnBackups returns the backups that stayed with the previous owner when a volume with the given name or ID
// was transferred, oldest first. That owner is the caller, unless ref has the form OWNER/NAME.
func findWithdrawnBackups(v *api.View, ref, workspaceRef string) (found []*model.Backup) {
	w := v.VisibleWorkspace(workspaceRef)
	if w == nil {
		return nil
	}

	owner, name := model.SplitOwnedRef(ref)
	for b := range v.WithdrawnBackups(w.ID, cmp.Or(owner, v.Caller.User)) {
		matches := b.VolumeName == name || b.Subject.ID == model.CanonicalID(name)
		if matches && visibleBackup(v, b.ID) != nil {
			found = append(found, presentBackup(v, b))
		}
	}
	slices.SortFunc(found, compareBackups)
	return found
}

// findOwnVolumes returns the volumes that ref names, and the instance if ref names an existing one. Several users may
// have used the same name, but the volumes all have one owner, who is the first of these that applies:
//   - the owner of the volume, if ref is a volume's ID;
//   - the instance's owner, if the caller can change that instance;
//   - OWNER, if ref has the form OWNER/NAME;
//   - the caller.
func findOwnVolumes(v *api.View, ref, workspaceRef string) ([]*model.Volume, *model.Instance, error) {
	if volume := visibleVolume(v, ref); volume != nil {
		return []*model.Volume{volume}, nil, v.CheckOwner(volume)
	}

	// If ref names an instance that the caller can change, use its volumes. Otherwise, instanceErr says why not, and is
	// returned if nothing else matches.
	inst, instanceErr := v.FindInstance(ref, workspaceRef)
	if instanceErr == nil {
		instanceErr = v.CheckOwner(inst)
	}
	if instanceErr == nil {
		if inst.HasParts() { // an array or a multi-container job, which has no volume of its own
			return nil, nil, inst.NoVolumeError()
		}
		// Jobs from different repositories can have the same name. A job's repository is its scope.
		inOtherScope := func(volume *model.Volume) bool { return scopeOfVolume(v, volume) != inst.JobScope() }
		return slices.DeleteFunc(volumesOf(v, inst), inOtherScope), inst, nil
	}

	w := v.VisibleWorkspace(workspaceRef)
	if w == nil {
		return nil, nil, instanceErr
	}

	// The instance may have been deleted and left its volumes behind. Build a stand-in to search for them.
	owner, name := model.SplitOwnedRef(ref)
	deleted := &model.Instance{
		ID:        model.CanonicalID(ref),
		Name:      name,
		Workspace: w.ID,
		Owner:     cmp.Or(owner, v.Caller.User),
	}
	own, scopeErr := volumesOfOneScope(v, ref, volumesOf(v, deleted))
	if scopeErr != nil {
		return nil, nil, scopeErr
	}
	if len(own) > 0 {
		return own, nil, v.CheckOwner(own[0])
	}

	if inst == nil {
		if hint := adviseNamingVolumeOwner(v, w.ID, ref); hint != nil {
			return nil, nil, hint
		}
	}
	return nil, nil, instanceErr
}

// adviseNamingVolumeOwner returns an error that suggests OWNER/NAME if ref names another user's volume that the caller
// can change, as an admin can. Otherwise it returns nil.
func adviseNamingVolumeOwner(v *api.View, workspaceID, ref string) error {
	others := v.VolumesNamed(workspaceID, ref, model.CanonicalID(ref))
	if len(others) == 0 {
		return nil
	}

	other := others[0]
	if other.Owner == v.Caller.User || v.CheckOwner(other) != nil {
		return nil
	}
	return model.Errorf(model.CodeNotFound,
		"you don't have an instance or job named %q, but user %s does (it may have been deleted)",
		ref, other.Owner).
		Advise("Include the owner: `berth volume backups %s`",
			model.ShellWord(model.OwnedRef(other.Owner, other.Name)))
}

// volumesOf returns an instance's volumes, and those of its owner's earlier instances with the same name. It leaves out
// the temporary volumes that are used to browse a backup.
func volumesOf(v *api.View, inst *model.Instance) []*model.Volume {
	volumes := v.VolumesNamed(inst.Workspace, inst.Name, inst.ID)
	return slices.DeleteFunc(volumes, func(volume *model.Volume) bool {
		isTemporary := volume.ShowsBackup != ""
		return volume.Owner != inst.Owner || isTemporary
	})
}

// findBackup picks one of the backups that findBackups returns. The when parameter is one of:
//   - a backup ID;
//   - a time, which selects the newest usable backup as of that time;
//   - model.LatestBackup, which selects the newest usable backup.
func findBackup(v *api.View, ref, workspaceRef, when string) (*model.Backup, error) {
	backups, inst, err := findBackups(v, ref, workspaceRef)
	if err != nil {
		return nil, err
	}
	if i := slices.IndexFunc(backups, func(b *model.Backup) bool { return b.ID == model.CanonicalID(when) }); i >= 0 {
		return backups[i], nil
	}

	// If the volume was restored and hasn't been backed up since, "latest" is the backup it was restored from, not the
	// newer ones that its owner chose to roll back.
	if inst != nil && when == model.LatestBackup {
		if volume := v.Volume(inst.Volume); volume != nil {
			origin := state.BackupToContinueFrom(v, volume)
			if origin != nil && origin.ID == volume.RestoredFrom {
				return presentBackup(v, origin), nil
			}
		}
	}

	backups = slices.DeleteFunc(backups, func(b *model.Backup) bool { return !b.IsUsable() })
	if inst != nil {
		// Only use this instance's own backups. An admin can transfer a volume with the same name to the user, and
		// restoring that volume by accident would run someone else's programs.
		backups = slices.DeleteFunc(backups, func(b *model.Backup) bool {
			return state.VolumeOfBackup(v, v.Backup(b.ID)).Instance != inst.ID
		})
		ref = inst.Name
	}

	backups, wanted := narrowBackupsByWhen(backups, when)
	if len(backups) == 0 {
		return nil, model.Errorf(model.CodeNotFound, "%s has no %s", ref, wanted).
			Advise("To list backups: `berth volume backups %s`", ref)
	}
	return backups[len(backups)-1], nil
}

// narrowBackupsByWhen returns the backups that suit findBackup's when parameter, which matched none of their IDs.
// wanted describes what it looked for, for the error message if there are none.
func narrowBackupsByWhen(backups []*model.Backup, when string) (suitable []*model.Backup, wanted string) {
	// Prefer backups of attached volumes. A volume gets one last backup after it's detached. That backup looks recent,
	// but by then the instance was no longer using the volume.
	attached := func(b *model.Backup) bool { return !b.IsOfDetached }
	reachable := func(b *model.Backup) bool { return !b.IsUnreachable }

	wanted = "usable backup"
	if when == model.LatestBackup {
		backups = preferBackups(backups, attached)
		return preferBackups(backups, reachable), wanted
	}

	until, err := model.ParseTime("when", when)
	if err != nil {
		return nil, "backup with that ID" // it isn't a time, so it's an unknown ID
	}
	backups = slices.DeleteFunc(backups, func(b *model.Backup) bool { return b.CreatedAt.After(until) })
	return preferBackups(backups, attached), wanted + " as of " + words.Time(until)
}

// preferBackups returns the preferred backups, or all backups if none is preferred.
func preferBackups(all []*model.Backup, isPreferred func(*model.Backup) bool) []*model.Backup {
	var preferred []*model.Backup
	for _, b := range all {
		if isPreferred(b) {
			preferred = append(preferred, b)
		}
	}
	if len(preferred) == 0 {
		return all
	}
	return preferred
}
