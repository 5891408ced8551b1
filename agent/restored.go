package agent

import (
	"context"
	"encoding/json"
	"errors"
	"os"
	"path/filepath"
	"slices"

	"berth/agent/containerspec"
	"berth/model"
)

// A restored cluster doesn't know what this host has now. So each start of the agent reports the quarantined containers,
// and the volumes from before the restore.

// reportFirstOrphans reports the quarantine, even if it is empty, as soon as each container is assigned or quarantined.
// The cluster may list containers that are gone, and keep runs off their GPUs. The caller holds Agent.mu.
func (a *Agent) reportFirstOrphans() {
	if a.view.hasReportedOrphans {
		return
	}
	for id := range a.containers {
		if _, isOrphan := a.orphans[id]; !isOrphan && a.view.assignments[id] == nil {
			return
		}
	}
	a.reportOrphans()
}

func labelPath(dir, volume string) string { return filepath.Join(dir, "volume-labels", volume) }

// saveLabel stores whose volume a run has mounted.
func saveLabel(dir string, a *model.Assignment) error {
	text, err := json.Marshal(model.VolumeLabel{Workspace: a.Workspace, Instance: a.Instance, Name: a.Name, Owner: a.Owner,
		SizeMiB: a.Volume.SizeMiB, Incarnation: a.Epoch.Incarnation})
	return errors.Join(err, os.MkdirAll(labelPath(dir, ""), 0o700), os.WriteFile(labelPath(dir, a.Volume.ID), text, 0o600))
}

// removeLabels removes the labels of the volumes that a report calls deleted.
func removeLabels(dir string, r model.Report) {
	for _, v := range r.Volumes {
		if v.Deleted {
			_ = os.Remove(labelPath(dir, v.ID)) // a label without a volume is never read
		}
	}
}

// reportOldVolumes reports the labels of the volumes that no run has mounted since the latest restore.
func (a *Agent) reportOldVolumes(ctx context.Context, view *model.AssignmentView) {
	list, err := a.cfg.Volumes.List(ctx)
	if err != nil {
		a.warn("the volumes can't be listed, so a restored cluster learns of them only at the next start of berthd", err)
	}
	for _, v := range list {
		var label model.VolumeLabel
		text, err := os.ReadFile(labelPath(a.cfg.Dir, v.ID))
		if err != nil || json.Unmarshal(text, &label) != nil || label.Incarnation >= view.At.Incarnation ||
			slices.Contains(view.PurgeVolumes, v.ID) {
			continue
		}
		report := model.VolumeReport{ID: v.ID, Found: &label}
		if !v.Mounted {
			report.IdleMiB = max(1, v.DiskMiB)
		}
		a.reports.Add(model.Report{Volumes: []model.VolumeReport{report}})
	}
}

// hasDisplacedContainer reports whether the container was created before a restore of the cluster, and the restored
// cluster has placed the same run again. The run can't have a second container.
func (in *input) hasDisplacedContainer() bool {
	if in.assignment == nil || in.container == nil {
		return false
	}
	placement, err := containerspec.ParseLabels(in.container)
	return err == nil && placement.Epoch.Incarnation < in.assignment.Epoch.Incarnation
}

// stepDisplaced ends the run but leaves its container alone. The container becomes an orphan (a container without an
// assignment) once the cluster has recorded the end.
func stepDisplaced(in input) action {
	p, a := &in.progress, in.assignment
	switch {
	case !a.Phase.IsTerminal() && !p.endSent:
		return action{do: doReportEnd, end: newEndReport(a, model.PhaseFailed, reasonDisplaced,
			"the node still has a container of this run from before the restore, which is left alone; `berth node orphans` shows it")}
	case a.Phase.IsTerminal() && a.Unreleased && !p.release.isDone:
		return action{do: doReleaseUnstarted}
	}
	return action{do: doNothing}
}

// releaseUnstarted releases the devices of a run that never used them.
func (w *worker) releaseUnstarted(in input) {
	w.progress.release.isDone = true
	w.agent.reports.Add(model.Report{Released: releasesOf(w.run, in.assignment.Epoch, in.assignment.Devices)})
}
