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
	return takeWhile(volumes.ScanFrom(v.txn, "workspace", workspaceID, from),
		func(x *model.Volume) bool { return x.Workspace == workspaceID })
}

// NodeVolumes returns the volumes on a node, including detached ones.
func (v View) NodeVolumes(node string) iter.Seq[*model.Volume] {
	return volumes.Scan(v.txn, "node", node)
}

// VolumesOf returns the volumes that belong or last belonged to the instance with the given ID, oldest first. For an
// array or gang, it returns the volumes of all its tasks or ranks. It doesn't read the volumes of other jobs.
func (v View) VolumesOf(workspaceID, instance string) []*model.Volume {
	job, _, isTask := model.SplitTaskRef(instance)
	ofJob := volumes.Scan(v, "job", instance)
	if isTask {
		ofJob = volumes.Scan(v, "job", job, instance)
	}

	all := slices.DeleteFunc(slices.AppendSeq(slices.Collect(ofJob), volumes.Scan(v, "lasting", workspaceID)), func(x *model.Volume) bool {
		return x.Workspace != workspaceID || x.Instance != instance && x.Array != instance
	})

	if gang := InstanceOrTask(v, instance); gang != nil && gang.IsGang() {
		for rank := range gang.Size {
			all = append(all, v.VolumesOf(workspaceID, model.RankRef(instance, rank))...)
		}
	}

	slices.SortFunc(all, func(a, b *model.Volume) int { return cmp.Compare(a.ID, b.ID) })
	return all
}

// DetachedVolumes is like Volumes, but returns only the volumes that aren't attached to an instance.
func (v View) DetachedVolumes(workspaceID, from string) iter.Seq[*model.Volume] {
	return takeWhile(volumes.ScanFrom(v.txn, "detached", workspaceID, from), func(x *model.Volume) bool { return x.Workspace == workspaceID })
}

// VolumesNamed returns the volumes that belong or last belonged to an instance with the given name or ID, oldest first.
// It doesn't read the volumes of other jobs unless they are detached.
func (v View) VolumesNamed(workspaceID, name, id string) []*model.Volume {
	all := slices.AppendSeq(v.VolumesOf(workspaceID, id), v.DetachedVolumes(workspaceID, ""))
	all = slices.AppendSeq(all, volumes.Scan(v, "lasting", workspaceID))
	for _, inst := range v.InstancesNamed(workspaceID, name) {
		all = append(all, v.VolumesOf(workspaceID, inst.ID)...)
	}
	all = slices.DeleteFunc(all, func(x *model.Volume) bool { return x.Name != name && x.Instance != id })
	slices.SortFunc(all, func(a, b *model.Volume) int { return cmp.Compare(a.ID, b.ID) })
	return slices.CompactFunc(all, func(a, b *model.Volume) bool { return a.ID == b.ID })
}

// RunsOn returns the runs that were placed with a volume, oldest first. Their instances may have been deleted.
func (v View) RunsOn(volume *model.Volume) iter.Seq[*model.Run] {
	all := slices.Collect(runs.Scan(v, "volume", volume.ID))

	// The index leaves out the first run, which has the same ID as the volume.
	if first := v.Run(volume.ID); first != nil && first.Volume == volume.ID {
		all = slices.Insert(all, 0, first)
	}
	return memdb.Filter(slices.Values(all), func(run *model.Run) bool { return run.Workspace == volume.Workspace })
}

// StoredDisk returns what a node needs in order to show the files that the last run left on a volume.
func (v View) StoredDisk(volume *model.Volume, last *model.Run) model.StoredDisk {
	return model.StoredDisk{
		Volume:      volume.FileID(),
		SizeMiB:     volume.SizeMiB,
		Workspace:   volume.Workspace,
		LimitOwner:  v.LimitOwner(volume.Workspace),
		Owner:       strings.TrimPrefix(volume.Owner, model.FormerUserPrefix), // nodes know a removed user's images by the old name
		Instance:    volume.Instance,
		Name:        volume.Name,
		VolumePath:  last.Spec.VolumePath,
		Run:         last.ID,
		ImageDigest: last.Spec.ImageDigest,
	}
}

// addVolumeOrders adds the volume files that a node must send, delete, trim or receive to orders.
func (v View) addVolumeOrders(orders *model.NodeOrders, node string) {
	for x := range volumes.Scan(v, "orders", node) {
		// A purge deletes a volume. A trim frees space on the volume of an array's ended member, and keeps the results.
		switch {
		case x.IsMoving():
			orders.SendVolumes = append(orders.SendVolumes, model.SendOrder{
				ID:     x.Incoming.File,
				File:   x.FileID(),
				IsMove: true,
			})
		case x.Purging && runUsingVolume(v, x) == nil:
			orders.PurgeVolumes = append(orders.PurgeVolumes, x.FileID())
		case x.TrimIndex != 0 && runUsingVolume(v, x) == nil:
			orders.TrimVolumes = append(orders.TrimVolumes, model.TrimOrder{
				Volume:      x.FileID(),
				Index:       x.TrimIndex,
				DeletesData: x.Policy == "delete",
			})
		}
	}

	for f := range obsoleteFiles.Scan(v, "id", node) {
		orders.PurgeVolumes = append(orders.PurgeVolumes, f.File)
	}

	for x := range volumes.Scan(v, "incoming", node) {
		orders.ReceiveVolumes = append(orders.ReceiveVolumes, model.ReceiveOrder{
			File: x.Incoming.File,
			Label: model.VolumeLabel{
				Workspace:   x.Workspace,
				Instance:    x.Instance,
				Name:        x.Name,
				Owner:       x.Owner,
				SizeMiB:     x.SizeMiB,
				Incarnation: v.Cluster().Incarnation,
			},
		})
	}

	for c := range v.OpenBackups() {
		if x := v.Volume(c.Subject.ID); x != nil && c.ReadsDisk() && x.Node == node && !x.Purging {
			orders.SendVolumes = append(orders.SendVolumes, model.SendOrder{ID: c.ID, File: x.FileID()})
		}
	}
}
