package state

import (
	"cmp"
	"strings"

	"berth/model"
	"berth/state/memdb"
)

// An ended task of an array has no row in the table of instances. Its volume is detached, stays until the array is
// deleted, and is attached again at the next start of the task. To save disk space in between, the node "trims" the
// volume: it deletes the changes to the files of the image.

// keepForTask detaches the volume of an ended task, and orders its node to trim the volume. If the storage policy of
// the array is delete, a task that has succeeded keeps only its results.
func (t volumeRules) keepForTask(array, m *model.Instance, hasSucceeded bool) {
	v := volumes.Get(t, "id", m.Volume)
	if v == nil {
		return
	}
	if removedNodes.Get(t, "id", v.Node) != nil {
		t.keepWithJob(v)
		return
	}

	n := *v
	n.Detached = true
	n.AwaitsMember = true
	n.Policy = model.PolicyWithJob
	if !v.IsLost() {
		n.TrimIndex = t.index
	}

	if hasSucceeded && array.StoragePolicy == "delete" {
		n.AwaitsMember = false
		n.Policy = "delete"
	}
	t.put(&n)
}

// awaitingVolume returns the volume that the next start of a task gets; nil: the task gets a new volume.
func awaitingVolume(in memdb.Reader, m *model.Instance) *model.Volume {
	return memdb.First(memdb.Filter(volumes.Scan(in, "job", m.Array, m.ID), func(v *model.Volume) bool { return v.AwaitsMember && !v.Purging }))
}

// returnToTask attaches the volume of its earlier attempts to a task that starts again. The caller writes m and run.
func (t volumeRules) returnToTask(m *model.Instance, run *model.Run) {
	v := awaitingVolume(t, m)
	if v == nil {
		return
	}

	n := *v
	n.Name = m.Name
	n.Detached = false
	n.TrimIndex = 0
	n.AwaitsMember = false
	t.put(&n)
	m.Volume = v.ID

	// If an earlier attempt has unpacked the user's uploaded files, unpacking them again would overwrite the task's
	// changes. So the upload is removed from the specs, and only remembered in Code.
	hasUnpacked := func(r *model.Run) bool { return r.Volume == v.ID && (!r.Times.Running.IsZero() || r.ExitCode != nil) }
	if memdb.Count(runs.Scan(t, "task", m.ID), hasUnpacked) > 0 {
		m.Code, m.Spec.Upload, run.Spec.Upload = m.Spec.Upload, nil, nil
	}
}

// giveFreshVolumes lets the waiting tasks of an array start with new volumes. id names the array or one task. The old
// volumes stay until the array is deleted.
func (t volumeRules) giveFreshVolumes(array *model.Instance, id string) {
	layout := array.JobArray.Layout()
	for v := range volumes.Scan(t, "job", array.ID) {
		position, _ := layout.Position(v.Instance)
		m := instances.Get(t, "id", v.Instance)
		waiting := array.JobArray.States[position] == model.TaskWaiting || m != nil && t.latestRun(m).Phase == model.PhasePending
		if waiting && (id == array.ID || id == v.Instance || strings.HasPrefix(v.Instance, id+"-")) && (v.AwaitsMember || !v.Detached) {
			t.removeFromInstance(v)
			t.keepWithJob(v)
		}
	}
}

// applyTrim applies the report that a node has trimmed a volume. The answer to an earlier order is ignored, since the
// task may have saved files after it.
func (t volumeRules) applyTrim(v *model.Volume, r *model.VolumeReport) {
	if v.TrimIndex != r.TrimIndex || v.Purging {
		return
	}
	n := *v
	n.TrimIndex = 0
	n.IdleMiB = cmp.Or(r.IdleMiB, n.IdleMiB)
	t.put(&n)
	if r.IsEmpty {
		t.purge(&n, "the task left no files")
	}
}
