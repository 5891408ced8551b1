package state

import "berth/model"

// applyOutputs records what a node has made of the files that a job wrote to its working directory. It has to run
// before the report of the job's end, which decides what happens to those files.
func (t volumeRules) applyOutputs(node string, r *model.VolumeReport) {
	v := volumeOfFile(t, r.ID)
	if v == nil || v.Node != node || v.Outputs == *r.Outputs {
		return
	}

	updated := *v
	updated.Outputs = *r.Outputs
	t.put(&updated)
}

// deletesData reports whether trimming a finished task's volume deletes its data directory. The storage policy only
// covers what the user chose not to keep. It doesn't cover outputs that berth left out of the results.
func deletesData(v *model.Volume) bool {
	return v.Policy == "delete" && !v.Outputs.IsIncomplete
}

// OutputsOf returns what became of the outputs on a volume. That's nothing while they can change.
func (v View) OutputsOf(volume *model.Volume) model.Outputs {
	run := runUsingVolume(v, volume)
	if isInteractive(v, volume) || (run != nil && run.Phase.IsActive()) {
		return model.Outputs{}
	}
	return volume.Outputs
}
