package state

import (
	"cmp"
	"iter"
	"slices"
	"strings"

	"berth/model"
	"berth/state/memdb"
)

// Volume returns the volume with the given ID, or nil if there is none.
func (v View) Volume(id string) *model.Volume { return volumes.Get(v.txn, "id", id) }

// Volumes returns a workspace's volumes in ID order, starting at the ID from.
func (v View) Volumes(workspaceID, from string) iter.Seq[*model.Volume] {
	inWorkspace := func(vol *model.Volume) bool { return vol.Workspace == workspaceID }
	return takeWhile(volumes.ScanFrom(v.txn, "workspace", workspaceID, from), inWorkspace)
}

// NodeVolumes returns the volumes on a node, including detached ones.
func (v View) NodeVolumes(node string) iter.Seq[*model.Volume] {
	return volumes.Scan(v.txn, "node", node)
}

// VolumesOf returns the volumes that belong or last belonged to the instance with the given ID, oldest first. For a job
// with several parts (an array's tasks or a gang's ranks), it returns the volumes of all parts. To stay fast, it
// doesn't read other jobs' volumes.
func (v View) VolumesOf(workspaceID, instance string) []*model.Volume {
	// The "job" index is keyed by the job's ID and then the task's.
	job, _, isTask := model.SplitTaskRef(instance)
	jobVolumes := volumes.Scan(v, "job", instance)
	if isTask {
		jobVolumes = volumes.Scan(v, "job", job, instance)
	}

	// The "lasting" index holds a workspace's volumes that don't expire with a job, whichever instance they belong to.
	found := slices.Collect(jobVolumes)
	found = slices.AppendSeq(found, volumes.Scan(v, "lasting", workspaceID))

	// Keep only this instance's volumes, and those of its tasks.
	found = slices.DeleteFunc(found, func(vol *model.Volume) bool {
		belongs := vol.Workspace == workspaceID && (vol.Instance == instance || vol.Array == instance)
		return !belongs
	})

	if gang := InstanceOrTask(v, instance); gang != nil && gang.IsGang() {
		for rank := range gang.Size {
			found = append(found, v.VolumesOf(workspaceID, model.RankRef(instance, rank))...)
		}
	}

	slices.SortFunc(found, func(a, b *model.Volume) int { return cmp.Compare(a.ID, b.ID) })
	return found
}

// DetachedVolumes is like Volumes, but returns only the volumes that aren't attached to an instance.
func (v View) DetachedVolumes(workspaceID, from string) iter.Seq[*model.Volume] {
	inWorkspace := func(vol *model.Volume) bool { return vol.Workspace == workspaceID }
	return takeWhile(volumes.ScanFrom(v.txn, "detached", workspaceID, from), inWorkspace)
}

// VolumesNamed returns the volumes that belong or last belonged to an instance with the given name or ID, oldest first.
// It doesn't read the volumes of other jobs unless they are detached.
func (v View) VolumesNamed(workspaceID, name, id string) []*model.Volume {
	// Gather the candidates from several indexes, then drop mismatches and duplicates.
	found := slices.AppendSeq(v.VolumesOf(workspaceID, id), v.DetachedVolumes(workspaceID, ""))
	found = slices.AppendSeq(found, volumes.Scan(v, "lasting", workspaceID))
	for _, inst := range v.InstancesNamed(workspaceID, name) {
		found = append(found, v.VolumesOf(workspaceID, inst.ID)...)
	}

	found = slices.DeleteFunc(found, func(vol *model.Volume) bool { return vol.Name != name && vol.Instance != id })
	slices.SortFunc(found, func(a, b *model.Volume) int { return cmp.Compare(a.ID, b.ID) })
	return slices.CompactFunc(found, func(a, b *model.Volume) bool { return a.ID == b.ID })
}

// RunsOn returns the runs that were placed with a volume, oldest first. Their instances may have been deleted.
func (v View) RunsOn(volume *model.Volume) iter.Seq[*model.Run] {
	placed := slices.Collect(runs.Scan(v, "volume", volume.ID))

	// The index leaves out the first run, which has the same ID as the volume.
	if firstRun := v.Run(volume.ID); firstRun != nil && firstRun.Volume == volume.ID {
		placed = slices.Insert(placed, 0, firstRun)
	}
	return memdb.Filter(slices.Values(placed), func(run *model.Run) bool { return run.Workspace == volume.Workspace })
}

// StoredDisk returns what a node needs in order to show the files that the last run left on a volume.
func (v View) StoredDisk(volume *model.Volume, last *model.Run) model.StoredDisk {
	// Nodes know a removed user's images by the user's original name.
	owner := strings.TrimPrefix(volume.Owner, model.FormerUserPrefix)

	return model.StoredDisk{
		Volume:      volume.FileID(),
		SizeMiB:     volume.SizeMiB,
		Workspace:   volume.Workspace,
		LimitOwner:  v.LimitOwner(volume.Workspace),
		Owner:       owner,
		Instance:    volume.Instance,
		Name:        volume.Name,
		VolumePath:  last.Spec.VolumePath,
		Run:         last.ID,
		ImageDigest: last.Spec.ImageDigest,
	}
}

// addVolumeInstructions adds the volume files that a node must send, delete, trim or receive to its instructions.
func (v View) addVolumeInstructions(instructions *model.NodeInstructions, node string) {
	// A purge deletes a volume. A trim frees up space on the volume of a finished array task, but keeps its results.
	// Purges and trims wait until no run can have the volume mounted.
	for vol := range volumes.Scan(v, "instructions", node) {
		switch {
		case vol.IsMoving():
			instructions.SendVolumes = append(instructions.SendVolumes, model.SendInstruction{
				ID:     vol.Incoming.File,
				File:   vol.FileID(),
				IsMove: true,
			})
		case vol.Purging && runUsingVolume(v, vol) == nil:
			instructions.PurgeVolumes = append(instructions.PurgeVolumes, vol.FileID())
		case vol.TrimIndex != 0 && runUsingVolume(v, vol) == nil:
			instructions.TrimVolumes = append(instructions.TrimVolumes, model.TrimInstruction{
				Volume:      vol.FileID(),
				Index:       vol.TrimIndex,
				DeletesData: deletesData(vol),
			})
		}
	}

	// Delete the files left over from completed or canceled moves.
	for f := range obsoleteFiles.Scan(v, "id", node) {
		instructions.PurgeVolumes = append(instructions.PurgeVolumes, f.File)
	}

	// Receive the volumes that are being moved or restored to this node.
	for vol := range volumes.Scan(v, "incoming", node) {
		instructions.ReceiveVolumes = append(instructions.ReceiveVolumes, model.ReceiveInstruction{
			File: vol.Incoming.File,
			Label: model.VolumeLabel{
				Workspace:   vol.Workspace,
				Instance:    vol.Instance,
				Name:        vol.Name,
				Owner:       vol.Owner,
				SizeMiB:     vol.SizeMiB,
				Incarnation: v.Cluster().Incarnation,
			},
		})
	}

	// Send the volumes that are being backed up.
	for backup := range v.OpenBackups() {
		vol := v.Volume(backup.Subject.ID)
		if vol != nil && backup.ReadsDisk() && vol.Node == node && !vol.Purging {
			instructions.SendVolumes = append(instructions.SendVolumes, model.SendInstruction{
				ID:   backup.ID,
				File: vol.FileID(),
			})
		}
	}
}
