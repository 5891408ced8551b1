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

// BackupsDir returns the directory under Config.Dir where a node keeps backups for other nodes. Backups count against
// the node's storage, so they're on the same disk as the volumes.
func BackupsDir(dir string) string { return filepath.Join(dir, "volumes", "backups") }

// Disks implements model.NodeService.
func (a *Agent) Disks() model.DiskService { return a.transfers }

// BackupStore implements model.NodeService.
func (a *Agent) BackupStore() model.ObjectStore { return a.backups }

// newTransfers creates the service that moves volumes between nodes and backs them up.
func (a *Agent) newTransfers() *disktransfer.Service {
	return disktransfer.New(disktransfer.Config{
		Node:            a.cfg.Facts.Name,
		Volumes:         a.cfg.Volumes,
		Locks:           a.locks,
		Log:             a.cfg.Log,
		Crash:           a.cfg.Crash,
		WaitUntilSynced: nodeRuns{a}.WaitUntilSynced,
		PauseFor:        a.pauseFor,
		SaveLabel: func(receive model.ReceiveInstruction) error {
			return writeVolumeLabel(a.cfg.Dir, receive.File, receive.Label)
		},
	})
}

// setTransferInstructions tells the transfer service which volumes to send and receive. A volume that's moving can't be
// written to, so this also stops its file container, the helper through which users copy files to and from it.
func (a *Agent) setTransferInstructions(instructions *model.NodeInstructions) {
	a.transfers.SetInstructions(instructions.SendVolumes, instructions.ReceiveVolumes)
	for _, send := range instructions.SendVolumes {
		if send.IsMove {
			a.files.Close(filecontainer.ID(send.File), disktransfer.ErrMoving)
		}
	}
}

// pauseFor returns a function that pauses the run that's using a volume. It returns nil if no run is using the volume,
// or if that run is being stopped.
//
// The transfer service calls the returned function when it needs the volume to stop changing. That call in turn returns
// a function that resumes the run.
func (a *Agent) pauseFor(volume string) runtime.Pause {
	a.mu.Lock()
	defer a.mu.Unlock()

	for run, r := range a.runners {
		active := r.containerState == runtime.StateRunning && !r.stopping
		if !active || containerspec.VolumeID(a.view.assignments[run]) != volume {
			continue
		}

		return func(ctx context.Context) (func(), error) {
			if err := a.scheduleThaw(ctx, run); err != nil {
				a.warn("failed to notify berth-guard of container pause; the container will stay paused if berthd exits",
					err, "run", run)
			}
			return a.disk.Pause(ctx, run)
		}
	}
	return nil
}

// scheduleThaw asks the guard, a separate process that outlives berthd, to resume a paused run after a delay.
// Otherwise the run would stay paused forever if berthd died.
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
