package simhost

import (
	"context"
	"time"

	"berth/model"
	"berth/state"
)

// MoveTime is how long the demo pretends that it takes to move a volume to another node, or to restore it from a
// backup.
const MoveTime = 8 * time.Second

// DataMiB returns how much data a volume of the given size pretends to hold.
func DataMiB(sizeMiB int64) int64 { return max(1, sizeMiB/3) }

// disks is a [model.DiskService] that only reports the progress of volumes that are being moved or restored. The demo
// transfers no data, so the embedded interface that supplies the other methods is left nil.
type disks struct {
	model.DiskService
	host *Host
}

// Disks implements [model.NodeService].
func (h *Host) Disks() model.DiskService { return disks{host: h} }

// DiskFiles implements [model.NodeService]. The simulated disk holds nothing but the node's volumes.
func (h *Host) DiskFiles(context.Context) (model.DiskFiles, error) {
	view := h.Cluster.View()
	files := model.DiskFiles{Volumes: map[string]int64{}}
	for v := range view.NodeVolumes(h.ID) {
		if v.OnDisk {
			files.Volumes[v.FileID()] = v.PromisedMiB() << 20
			files.Used += v.PromisedMiB() << 20
		}
	}

	if node := view.Node(h.ID); node != nil {
		files.Size = max(files.Used, node.Facts.StorageMiB<<20)
	}
	files.Free = files.Size - files.Used
	return files, nil
}

// BackupStore implements [model.NodeService]. It returns nil, because the demo's backups contain no data.
func (h *Host) BackupStore() model.ObjectStore { return nil }

// ReceiveStatus returns the progress of the move that file identifies. It advances at a steady rate over MoveTime.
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

// reportIdleVolumes reports the disk usage of volumes that have just become idle. Those are the volumes of the runs
// that have finished according to changes, except for the tasks of job arrays.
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
