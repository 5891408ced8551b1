package state

import "berth/model"

// A job's "outputs" are the files that it wrote to its working directory. The job's node adds some of them to the
// results, and leaves out others. Volume.Outputs summarizes that.

// applyOutputs stores a node's summary of the outputs on a volume. It has to run before the report of the job's end,
// which decides whether the outputs that were left out are deleted.
func (t volumeRules) applyOutputs(node string, r *model.VolumeReport) {
	v := volumeOfFile(t, r.ID)
	if v == nil || v.Node != node || v.Outputs == *r.Outputs {
		return
	}

	updated := *v
	updated.Outputs = *r.Outputs
	t.put(&updated)
}

// forgetEmpty records that a volume may get files from now on, so its job must not expire for lack of them.
func (t volumeRules) forgetEmpty(id string) {
	v := volumes.Get(t, "id", id)
	if v == nil || !v.Outputs.HasNoFiles {
		return
	}

	updated := *v
	updated.Outputs.HasNoFiles = false
	t.put(&updated)
}

// forgetAllEmpty calls forgetEmpty for every volume.
func (t volumeRules) forgetAllEmpty() {
	for v := range volumes.Scan(t, "id") {
		if v.Outputs.HasNoFiles {
			t.forgetEmpty(v.ID)
		}
	}
}

// deletesData reports whether a node should delete the data directory, and keep only the results, when it frees space
// on the volume of a finished array task. The "delete" storage policy asks for that. But the directory stays if it has
// outputs that the user may want and that berth left out of the results (Outputs.IsIncomplete).
func deletesData(v *model.Volume) bool {
	return v.Policy == "delete" && !v.Outputs.IsIncomplete
}

// OutputsOf returns the summary of the outputs on a volume. It returns the zero value if the files can still change,
// because the volume belongs to an interactive instance or an active run is using it.
func (v View) OutputsOf(volume *model.Volume) model.Outputs {
	run := runUsingVolume(v, volume)
	if isInteractive(v, volume) || (run != nil && run.Phase.IsActive()) {
		return model.Outputs{}
	}
	return volume.Outputs
}
