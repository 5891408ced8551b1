package state

import "berth/model"

// PreviewRestore reports what would change if a snapshot (saved) replaced the current state (present).
func PreviewRestore(present, saved View) *model.RestoreResult {
	r := &model.RestoreResult{
		Incarnation:       nextIncarnation(present.Cluster(), saved.Cluster()),
		Index:             present.Index(),
		ReplacedAt:        present.At(),
		Replaced:          present.Contents(),
		LostWorkspaces:    []string{},
		LostVolumes:       []string{},
		Quarantined:       []model.StoppedRun{},
		LostInstances:     missingInstances(present, saved),
		RestoredInstances: missingInstances(saved, present),
	}

	for w := range present.Workspaces("") {
		if saved.Workspace(w.ID) == nil && w.DeletedAt.IsZero() && !w.IsDefault {
			r.LostWorkspaces = append(r.LostWorkspaces, w.Slug)
		}
	}

	// A volume that's newer than the snapshot survives as a detached volume, if the snapshot has its workspace.
	for v := range volumes.Scan(present.txn, "id") {
		earlier := saved.Volume(v.ID)
		if earlier != nil && earlier.Owner != v.Owner { // see restoreVolumeOwners
			r.TransferredVolumes = append(r.TransferredVolumes, v.ID)
		}
		if earlier != nil || v.Purging {
			continue
		}
		if saved.Workspace(v.Workspace) == nil {
			r.LostVolumes = append(r.LostVolumes, v.ID)
		} else {
			r.DetachedVolumes = append(r.DetachedVolumes, v.ID)
		}
	}

	// Containers that the snapshot doesn't know are quarantined: they keep running until an operator deals with them.
	for n := range present.Nodes() {
		for _, o := range OrphansAfterRestore(present, saved, n.ID) {
			r.Quarantined = append(r.Quarantined, present.orphanedRun(n, o.Container))
		}
	}
	return r
}

// missingInstances lists, as "workspace/name", the instances that exist in source but not in target.
func missingInstances(source, target View) []string {
	names := []string{}
	for i := range source.undeletedInstances() {
		if other := target.Instance(i.ID); other == nil || other.Desired == model.DesiredDeleted {
			names = append(names, source.Workspace(i.Workspace).Slug+"/"+i.Name)
		}
	}
	return names
}

// orphanedRun describes a container that a restore would quarantine, with as much as the state knows about its run.
func (v View) orphanedRun(n *model.Node, container string) model.StoppedRun {
	s := model.StoppedRun{Run: container, Node: n.ID, NodeName: n.Name}
	if r := v.Run(container); r != nil {
		s.Instance = r.Instance
		s.User = r.User
		if i := v.Instance(r.Instance); i != nil {
			s.Name = i.Name
		}
	}
	return s
}
