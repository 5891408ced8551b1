package simhost

import (
	"context"
	"time"

	"berth/model"
	"berth/state"
)

// MoveTime is how long it takes to move or restore any volume.
const MoveTime = 8 * time.Second

// DataMiB returns how much data a volume of the given size pretends to hold.
func DataMiB(sizeMiB int64) int64 { return max(1, sizeMiB/3) }

// disks is a [model.DiskService] that only reports the progress of incoming volumes, because the demo transfers no
// data.
type disks struct {
	model.DiskService
	host *Host
}

// Disks implements [model.NodeService].
func (h *Host) Disks() model.DiskService { return disks{host: h} }

// BackupStore implements [model.NodeService]. It returns nil, because the demo's backups contain no data.
func (h *Host) BackupStore() model.ObjectStore { return nil }

func (d disks) ReceiveStatus(_ context.Context, file string) (status model.ReceiveStatus, err error) {
	for v := range d.host.Cluster.View().IncomingVolumes() {
		if v.Incoming.File != file {
			continue
		}
		elapsed := min(d.host.Now().Sub(v.Incoming.Since), MoveTime)
		status.MiB = v.Incoming.DataMiB * elapsed.Milliseconds() / MoveTime.Milliseconds()
	}
	return status, nil
}

// awaitsVolume reports whether run's volume is still being moved or restored.
func awaitsVolume(view state.View, run *model.Run) bool {
	v := view.AssignedVolume(run)
	return v != nil && v.IsIncoming
}

// reportIdleVolumes reports how much data is on the volume of each run that changes marks as finished.
func (h *Host) reportIdleVolumes(ctx context.Context, changes []model.RunReport) error {
	view := h.Cluster.View()
	r := &model.Report{}
	for _, change := range changes {
		run := view.Run(change.Run)
		if run == nil || !change.Phase.IsTerminal() || run.Array != "" {
			continue
		}
		if v := view.AssignedVolume(run); v != nil {
			r.Volumes = append(r.Volumes, model.VolumeReport{ID: v.ID, OnDisk: true, IdleMiB: DataMiB(v.SizeMiB)})
		}
	}

	if len(r.Volumes) == 0 {
		return nil
	}
	return h.report(ctx, r)
}
