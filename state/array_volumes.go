package state

import (
	"cmp"
	"strings"

	"berth/model"
	"berth/state/memdb"
)

// A finished array task has no row in the instances table. Its volume is detached and kept until the array is deleted,
// and is reattached if the task starts again. When the task finishes, the node "trims" the volume: it deletes what the
// storage policy gives up, and reports whether any files are left.
//
// Volume.AwaitsMember marks a detached volume that its task (a member of the array) will reuse.

// keepForTask detaches a finished task's volume and tells its node to trim it.
func (t volumeRules) keepForTask(array, task *model.Instance, succeeded bool) {
	v := volumes.Get(t, "id", task.Volume)
	if v == nil {
		return
	}

	// A volume on a removed node can't be trimmed or reused.
	if removedNodes.Get(t, "id", v.Node) != nil {
		t.keepWithJob(v)
		return
	}

	detached := *v
	detached.Detached = true
	detached.AwaitsMember = true // the volume is reattached if the task starts again
	detached.Policy = model.PolicyWithJob
	if !v.IsLost() {
		detached.TrimIndex = t.index // a nonzero index asks the node to trim
	}

	// With the "delete" storage policy, a successful task keeps only its results. The exception is a task that wrote
	// files that berth left out of the results (Outputs.IsIncomplete). Those would be lost, so its volume stays.
	if succeeded && array.StoragePolicy == "delete" && !v.Outputs.IsIncomplete {
		detached.AwaitsMember = false
		detached.Policy = "delete"
	}
	t.put(&detached)
}

// awaitingVolume returns the detached volume that a task will reuse when it next starts, or nil if there is none.
func awaitingVolume(in memdb.Reader, task *model.Instance) *model.Volume {
	for v := range volumes.Scan(in, "job", task.Array, task.ID) {
		if v.AwaitsMember && !v.Purging {
			return v
		}
	}
	return nil
}

// returnToTask reattaches the volume from a task's earlier attempts. The caller must store task and run.
func (t volumeRules) returnToTask(task *model.Instance, run *model.Run) {
	v := awaitingVolume(t, task)
	if v == nil {
		return
	}

	attached := *v
	attached.Name = task.Name
	attached.Detached = false
	attached.TrimIndex = 0
	attached.AwaitsMember = false
	t.put(&attached)
	task.Volume = v.ID

	// If an earlier attempt unpacked the user's upload, unpacking it again would overwrite the task's changes. So
	// remove the upload from the specs of the task and the run. Save it in task.Code, in case the task needs a new
	// volume later. An attempt has unpacked the upload if its container got as far as running or exiting.
	hasUnpacked := func(r *model.Run) bool {
		return r.Volume == v.ID && (!r.Times.Running.IsZero() || r.ExitCode != nil)
	}
	if memdb.Count(runs.Scan(t, "task", task.ID), hasUnpacked) > 0 {
		task.Code = task.Spec.Upload
		task.Spec.Upload = nil
		run.Spec.Upload = nil
	}
}

// giveFreshVolumes makes an array's waiting tasks start with new volumes. id refers to the whole array or to one task.
// The old volumes may hold results, so they're kept until the array is deleted.
func (t volumeRules) giveFreshVolumes(array *model.Instance, id string) {
	layout := array.JobArray.Layout()
	for v := range volumes.Scan(t, "job", array.ID) {
		position, _ := layout.Position(v.Instance)
		task := instances.Get(t, "id", v.Instance)
		waiting := array.JobArray.States[position] == model.TaskWaiting ||
			(task != nil && t.latestRun(task).Phase == model.PhasePending)
		isRankOfTask := strings.HasPrefix(v.Instance, id+"-") // a rank's ID extends the ID of its multi-node task
		selected := id == array.ID || id == v.Instance || isRankOfTask
		wouldBeReused := v.AwaitsMember || !v.Detached

		if waiting && selected && wouldBeReused {
			t.removeFromInstance(v)
			t.keepWithJob(v)
		}
	}
}

// applyTrim handles a node's report that it has trimmed a volume, and deletes the volume if no files are left. A report
// for an earlier request is ignored, because the task may have saved files since then.
func (t volumeRules) applyTrim(v *model.Volume, report *model.VolumeReport) {
	if v.TrimIndex != report.TrimIndex || v.Purging {
		return
	}

	trimmed := *v
	trimmed.TrimIndex = 0
	trimmed.IdleMiB = cmp.Or(report.IdleMiB, trimmed.IdleMiB) // the disk space that the volume takes up now
	if deletesData(v) {
		trimmed.Outputs.LeftOut = "" // the files that weren't among the results are gone now
	}
	t.put(&trimmed)

	if report.IsEmpty {
		t.purge(&trimmed, "the task left no files")
	}
}
