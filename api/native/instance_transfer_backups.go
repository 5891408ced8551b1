package native

import (
	"context"
	"time"

	"berth/api"
	"berth/model"
	"berth/state"
)

// maxIdleWait is how long a node can take to report that a volume is unmounted.
const maxIdleWait = 30 * time.Second

// refreshBackups replaces the outdated backups of volumes that are about to be transferred. If a volume's node were
// lost before the next backup, the new owner would get the last one, which may hold secrets that the previous owner has
// since deleted.
func refreshBackups(ctx context.Context, v *api.View, volumes []*model.Volume) error {
	for _, volume := range volumes {
		if isBackupOutdated(v.View, volume.ID) {
			if err := refreshBackup(ctx, v, volume.ID); err != nil {
				return api.SearchError("the outdated backup of "+volume.Name, v.ShutdownError(err))
			}
		}
	}
	return nil
}

func isBackupOutdated(view state.View, volume string) bool {
	last := state.LastBackup(view, volume)
	return last != nil && view.Volume(volume) != nil && state.HasChangedSince(view.Volume(volume), last)
}

// refreshBackup backs up the volume with the given ID, and waits until the backup is complete.
func refreshBackup(ctx context.Context, v *api.View, id string) error {
	await := func(ctx context.Context, isDone func(state.View) bool) (view state.View) {
		for view = v.Service.Cluster.View(); !isDone(view) && view.Wait(ctx, state.TopicVolumes, state.TopicBackups) == nil; {
			view = v.Service.Cluster.View()
		}
		return view
	}

	limited, cancel := context.WithTimeout(ctx, maxIdleWait)
	defer cancel()

	view := await(limited, func(view state.View) bool { return view.Volume(id) == nil || view.Volume(id).IdleMiB != 0 })
	for range 2 { // the first may have begun before the stop
		begun, err := v.Service.Cluster.Propose(ctx, &state.BackUpVolume{ID: id}, v.NewRequestCaller())
		if err != nil {
			return err
		}

		view = await(ctx, func(view state.View) bool {
			b := view.Backup(begun.Object)
			return view.Index() >= begun.Index && (b == nil || b.Phase != model.BackupOpen)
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
