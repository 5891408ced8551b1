package agent

import (
	"context"
	"path/filepath"
	"time"

	"berth/agent/containerspec"
	"berth/agent/disktransfer"
	"berth/agent/filecontainer"
	"berth/model"
	"berth/runtime"
)

// BackupsDir returns the directory below Config.Dir with the backups that a node keeps for other nodes. The backups count as
// storage, so they are on the disk of the volumes.
func BackupsDir(dir string) string { return filepath.Join(dir, "volumes", "backups") }

// Disks implements model.NodeService.
func (a *Agent) Disks() model.DiskService { return a.transfers }

// BackupStore implements model.NodeService.
func (a *Agent) BackupStore() model.ObjectStore { return a.backups }

func (a *Agent) newTransfers() *disktransfer.Service {
	return disktransfer.New(disktransfer.Config{
		Node:            a.cfg.Facts.Name,
		Volumes:         a.cfg.Volumes,
		Locks:           a.locks,
		Log:             a.cfg.Log,
		Crash:           a.cfg.Crash,
		WaitUntilSynced: hostRuns{a}.WaitUntilSynced,
		PauseFor:        a.pauseFor,
		SaveLabel:       func(o model.ReceiveOrder) error { return writeVolumeLabel(a.cfg.Dir, o.File, o.Label) },
	})
}

// setTransferOrders passes on the orders, and ends the file containers of moving volumes.
func (a *Agent) setTransferOrders(orders *model.NodeOrders) {
	a.transfers.SetOrders(orders.SendVolumes, orders.ReceiveVolumes)
	for _, order := range orders.SendVolumes {
		if order.IsMove {
			a.files.Close(filecontainer.ID(order.File), disktransfer.ErrMoving)
		}
	}
}

// pauseFor returns the function that pauses the run on a volume; nil: no run is running there, or the run must stop.
func (a *Agent) pauseFor(volume string) runtime.Pause {
	a.mu.Lock()
	defer a.mu.Unlock()

	for run, r := range a.runners {
		if r.containerState == runtime.StateRunning && !r.stopping && containerspec.VolumeID(a.view.assignments[run]) == volume {
			return func(ctx context.Context) (func(), error) {
				if err := a.scheduleThaw(ctx, run); err != nil {
					a.warn("failed to notify berth-guard of container pause; the container will stay paused if berthd exits", err, "run", run)
				}
				return a.disk.Pause(ctx, run)
			}
		}
	}
	return nil
}

// scheduleThaw lets the guard end the pause of a run, in case this process dies.
func (a *Agent) scheduleThaw(ctx context.Context, run string) error {
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	container, err := a.cfg.Runtime.Inspect(ctx, run)
	if err != nil {
		return err
	}
	cgroups, err := a.cfg.CgroupsOf(container.Pid)
	if err != nil {
		return err
	}
	return a.cfg.Guard.ThawLater(ctx, run, cgroups)
}
