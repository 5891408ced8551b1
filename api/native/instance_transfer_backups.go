package native

import (
	"context"
	"time"

	"berth/api"
	"berth/model"
	"berth/state"
)

// maxIdleWait is how long to wait for a node to report that a volume is unmounted.
const maxIdleWait = 30 * time.Second

// refreshBackups replaces the outdated backups of volumes that are about to be transferred to another user. An outdated
// backup may hold secrets that the previous owner has since deleted, and the new owner would get that backup if the
// volume's node were lost before the next one.
func refreshBackups(ctx context.Context, v *api.View, volumes []*model.Volume) error {
	for _, volume := range volumes {
		if !isBackupOutdated(v.View, volume.ID) {
			continue
		}

		// The search has opened the volume, and closing it would outdate a backup that had just started. refreshBackup
		// copes with that, at the cost of a second backup.
		_ = awaitClosed(ctx, v, volume)
		if err := refreshBackup(ctx, v, volume.ID); err != nil {
			return api.SearchError("the outdated backup of "+volume.Name, v.ShutdownError(err))
		}
	}
	return nil
}

// awaitClosed waits for a node to report that it has closed a volume. before is the volume before it was opened.
func awaitClosed(ctx context.Context, v *api.View, before *model.Volume) error {
	ctx, cancel := context.WithTimeout(ctx, maxIdleWait)
	defer cancel()

	for {
		view := v.Service.Cluster.View()
		volume := view.Volume(before.ID)
		if volume == nil || volume.IdleSince.After(before.IdleSince) {
			return nil
		}
		if err := view.Wait(ctx, state.TopicVolumes); err != nil {
			return model.Errorf(model.CodeConflict, "volume is still in use")
		}
	}
}

// isBackupOutdated reports whether a volume has a backup and has changed since that backup was made.
func isBackupOutdated(view state.View, id string) bool {
	last := state.LastBackup(view, id)
	volume := view.Volume(id)
	return last != nil && volume != nil && state.HasChangedSince(volume, last)
}

// refreshBackup backs up the volume with the given ID, and waits until the backup is complete.
func refreshBackup(ctx context.Context, v *api.View, id string) error {
	// await returns the latest state as soon as it satisfies isDone, or when ctx is done.
	await := func(ctx context.Context, isDone func(state.View) bool) state.View {
		for {
			view := v.Service.Cluster.View()
			if isDone(view) {
				return view
			}
			if err := view.Wait(ctx, state.TopicVolumes, state.TopicBackups); err != nil {
				return view
			}
		}
	}

	// Give the node time to unmount the volume.
	idleCtx, cancel := context.WithTimeout(ctx, maxIdleWait)
	defer cancel()
	view := await(idleCtx, func(view state.View) bool {
		volume := view.Volume(id)
		if volume == nil {
			return true
		}
		unmounted := volume.IdleMiB != 0 // the node reports this size only for a volume that's not in use
		return unmounted
	})

	// Try twice. If a backup from before the instance stopped is still in progress, the first attempt only waits for
	// it.
	for range 2 {
		started, err := v.Service.Cluster.Propose(ctx, &state.BackUpVolume{ID: id}, v.NewRequestCaller())
		if err != nil {
			return err
		}

		// Wait until this server's state includes the command, and the backup has finished or been dropped.
		view = await(ctx, func(view state.View) bool {
			b := view.Backup(started.Object)
			return view.Index() >= started.Index && (b == nil || b.Phase != model.BackupOpen)
		})
		if !isBackupOutdated(view, id) {
			return nil
		}
	}

	if failure := state.BackupFailure(view, model.VolumeSubject(id)); failure != nil {
		return model.Errorf(model.CodeConflict, "%s", failure.Message)
	}
	return model.Errorf(model.CodeConflict, "volume is still in use")
}
