package native

import (
	"cmp"
	"slices"

	"berth/api"
	"berth/internal/words"
	"berth/model"
	"berth/state"
)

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

// findBackups returns the backups of a volume, or of all of an instance's volumes, oldest first. They all have the same
// owner. inst is nil unless ref names an existing instance.
func findBackups(v *api.View, ref, workspaceRef string) (all []*model.Backup, inst *model.Instance, err error) {
	// Look for withdrawn backups second, because findOwnVolumes may refresh a stale view.
	volumes, inst, err := findOwnVolumes(v, ref, workspaceRef)
	withdrawn := findWithdrawnBackups(v, ref, workspaceRef)
	switch {
	case err != nil && len(withdrawn) == 0:
		return nil, nil, err
	case err != nil:
		// These backups are all that the previous owner has left under the name.
		return withdrawn, nil, nil
	case len(withdrawn) > 0 && (len(volumes) == 0 || volumes[0].Owner == withdrawn[0].Owner):
		all = withdrawn
	}
	for _, volume := range volumes {
		for c := range v.Backups(volume.ID) {
			if c.Phase != model.BackupDeleting && !volume.IsErased() {
				all = append(all, presentBackup(v, c))
			}
		}
	}

	slices.SortFunc(all, compareBackups)
	return all, inst, nil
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

// findOwnVolumes returns the volumes whose backups findBackups lists. Several users may have used the same name, but
// the result has a single owner. That's the owner of the existing instance if the caller can change it. Otherwise it's
// the owner named in ref, or the caller.
func findOwnVolumes(v *api.View, ref, workspaceRef string) ([]*model.Volume, *model.Instance, error) {
	if volume := visibleVolume(v, ref); volume != nil {
		return []*model.Volume{volume}, nil, v.CheckOwner(volume)
	}

	inst, err := v.FindInstance(ref, workspaceRef)
	if err == nil {
		err = v.CheckOwner(inst)
	}

	switch w := v.VisibleWorkspace(workspaceRef); {
	case err == nil && inst.HasParts():
		return nil, nil, inst.NoVolumeError()
	case err == nil:
		return slices.DeleteFunc(volumesOf(v, inst), func(x *model.Volume) bool { return scopeOfVolume(v, x) != inst.JobScope() }), inst, nil
	case w != nil:
		owner, name := model.SplitOwnedRef(ref)
		deleted := &model.Instance{
			ID:        model.CanonicalID(ref),
			Name:      name,
			Workspace: w.ID,
			Owner:     cmp.Or(owner, v.Caller.User),
		}

		if own, err := volumesOfOneScope(v, ref, volumesOf(v, deleted)); err != nil {
			return nil, nil, err
		} else if len(own) > 0 {
			return own, nil, v.CheckOwner(own[0])
		}
	}

	if w := v.VisibleWorkspace(workspaceRef); inst == nil && w != nil {
		if others := v.VolumesNamed(w.ID, ref, model.CanonicalID(ref)); len(others) > 0 && others[0].Owner != v.Caller.User && v.CheckOwner(others[0]) == nil {
			err = model.Errorf(model.CodeNotFound, "you don't have an instance or job named %q, but user %s does (it may have been deleted)", ref, others[0].Owner).
				Advise("Include the owner: `berth volume backups %s`", model.ShellWord(model.OwnedRef(others[0].Owner, others[0].Name)))
		}
	}
	return nil, nil, err
}

// volumesOf returns an instance's volumes, and those of its owner's earlier instances with the same name.
func volumesOf(v *api.View, inst *model.Instance) []*model.Volume {
	return slices.DeleteFunc(v.VolumesNamed(inst.Workspace, inst.Name, inst.ID), func(x *model.Volume) bool { return x.Owner != inst.Owner || x.ShowsBackup != "" })
}

// findBackup picks one of the backups that findBackups returns. when is a backup ID, a time, or model.LatestBackup. The
// last two select the newest usable backup, as of that time or overall.
func findBackup(v *api.View, ref, workspaceRef, when string) (*model.Backup, error) {
	all, inst, err := findBackups(v, ref, workspaceRef)
	if err != nil {
		return nil, err
	}
	if i := slices.IndexFunc(all, func(c *model.Backup) bool { return c.ID == model.CanonicalID(when) }); i >= 0 {
		return all[i], nil
	}

	if volume := v.Volume(cmp.Or(inst, &model.Instance{}).Volume); volume != nil && when == model.LatestBackup {
		if origin := state.BackupToContinueFrom(v, volume); origin != nil && origin.ID == volume.RestoredFrom { // not what the owner went back from
			return presentBackup(v, origin), nil
		}
	}

	all = slices.DeleteFunc(all, func(c *model.Backup) bool { return !c.IsUsable() })
	if inst != nil { // the name alone isn't enough: an admin can transfer a volume with any name and any programs
		all = slices.DeleteFunc(all, func(c *model.Backup) bool { return state.VolumeOfBackup(v, v.Backup(c.ID)).Instance != inst.ID })
		ref = inst.Name
	}

	// A volume that the instance has left gets a last backup afterwards, which isn't the state of the instance at that time.
	isOfPresent := func(c *model.Backup) bool { return !c.IsOfDetached }
	wanted := "usable backup"
	switch until, err := model.ParseTime("when", when); {
	case when == model.LatestBackup:
		all = preferBackups(preferBackups(all, isOfPresent), func(c *model.Backup) bool { return !c.IsUnreachable })
	case err == nil:
		all, wanted = slices.DeleteFunc(all, func(c *model.Backup) bool { return c.CreatedAt.After(until) }), wanted+" as of "+words.Time(until)
	default:
		all = nil
		wanted = "backup with that ID"
	}

	if all = preferBackups(all, isOfPresent); len(all) == 0 {
		return nil, model.Errorf(model.CodeNotFound, "%s has no %s", ref, wanted).Advise("To list backups: `berth volume backups %s`", ref)
	}
	return all[len(all)-1], nil
}

// preferBackups returns the preferred backups, or all backups if none is preferred.
func preferBackups(all []*model.Backup, isPreferred func(*model.Backup) bool) []*model.Backup {
	if preferred := slices.Collect(api.Filter(slices.Values(all), isPreferred)); len(preferred) > 0 {
		return preferred
	}
	return all
}
