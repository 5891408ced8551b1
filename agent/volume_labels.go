package agent

import (
	"context"
	"encoding/json"
	"os"
	"path/filepath"
	"slices"

	"berth/internal/durablefile"
	"berth/model"
)

// A cluster that was restored from a backup doesn't know about the volumes created since that backup. So the node
// keeps a label for each volume, a small file that names its owner, and reports the labels after a restore. Each label
// also records the cluster's incarnation, a counter that goes up with every restore.

func volumeLabelPath(dir, volume string) string { return filepath.Join(dir, "volume-labels", volume) }

// saveVolumeLabel writes the label for the volume that a run has mounted.
func saveVolumeLabel(dir string, a *model.Assignment) error {
	return writeVolumeLabel(dir, a.Volume.ID, model.VolumeLabel{
		Workspace:   a.Workspace,
		Instance:    a.Instance,
		Name:        a.Name,
		Owner:       a.Owner,
		SizeMiB:     a.Volume.SizeMiB,
		Incarnation: a.Epoch.Incarnation,
	})
}

func writeVolumeLabel(dir, volume string, label model.VolumeLabel) error {
	data, err := json.Marshal(label)
	if err != nil {
		return err
	}

	labelsDir := volumeLabelPath(dir, "")
	if err := os.MkdirAll(labelsDir, 0o700); err != nil {
		return err
	}
	return durablefile.Update(volumeLabelPath(dir, volume), data)
}

func readVolumeLabel(dir, volume string) (model.VolumeLabel, error) {
	var label model.VolumeLabel
	data, err := os.ReadFile(volumeLabelPath(dir, volume))
	if err != nil {
		return label, err
	}
	err = json.Unmarshal(data, &label)
	return label, err
}

// removeVolumeLabels removes the labels of the volumes that report lists as deleted.
func removeVolumeLabels(dir string, report model.Report) {
	for _, volume := range report.Volumes {
		if volume.Deleted {
			_ = os.Remove(volumeLabelPath(dir, volume.ID)) // a label without a volume is never read
		}
	}
}

// reportOldVolumes reports the labels of the volumes that no run has mounted since the latest restore.
func (a *Agent) reportOldVolumes(ctx context.Context, view *model.AssignmentView) {
	volumes, err := a.cfg.Volumes.List(ctx)
	if err != nil {
		a.warn("failed to list volumes; the restored cluster won't see them until berthd restarts", err)
	}

	for _, volume := range volumes {
		label, err := readVolumeLabel(a.cfg.Dir, volume.ID)
		if err != nil {
			continue // without a label, there's no owner to report
		}
		mountedSinceRestore := label.Incarnation >= view.At.Incarnation
		if mountedSinceRestore || slices.Contains(view.PurgeVolumes, volume.ID) {
			continue // the cluster already knows about this volume
		}

		report := model.VolumeReport{ID: volume.ID, Found: &label}
		if !volume.Mounted {
			// IdleMiB is the space that an unmounted volume takes. Report at least 1, because 0 would leave the
			// cluster assuming that the volume is in use.
			report.IdleMiB = max(1, volume.DiskMiB)
		}
		a.reports.Add(model.Report{Volumes: []model.VolumeReport{report}})
	}
}
