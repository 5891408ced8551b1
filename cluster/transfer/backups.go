package transfer

import (
	"context"
	"time"

	"berth/backupstore"
	"berth/internal/retry"
	"berth/model"
	"berth/state"
)

// cancelDelay is how long to wait before deleting a canceled backup, so that writes still in flight don't leave garbage
// behind.
const cancelDelay = 5 * time.Second

// format is a way of storing a backup: diskFormat for volumes, and streamFormat for everything else. Its methods write,
// delete or verify the current task's backup in the given store.
type format interface {
	save(context.Context, model.ObjectStore, *state.Source) (*state.EndBackup, error)
	delete(context.Context, model.ObjectStore) (freedMiB int64, err error)
	check(context.Context, model.ObjectStore) error
}

// openStore opens the store that holds a backup.
func (a *attempt) openStore(b *model.Backup) (model.ObjectStore, error) {
	if a.view.Backup(b.ID) == nil {
		// The backup is gone, and the cluster may have switched to a different bucket.
		return nil, errObsolete
	}

	objects, err := backupstore.OpenStore(a.cluster, a.view.Cluster().Bucket, b.Target)
	return objects, a.blame(b.Target, err)
}

// workOnBackup writes, deletes or checks the task's backup, and returns the command that records the result.
func (a *attempt) workOnBackup(ctx context.Context) (state.Command, error) {
	var f format = streamFormat{a}
	if a.subject.IsDisk() {
		f = diskFormat{a}
	}

	// Head is set when a backup completes. An incomplete backup may still have writes in flight.
	if a.kind == kindDeletion && a.backup.Head == "" {
		if !retry.Sleep(ctx, cancelDelay, nil) {
			return nil, ctx.Err()
		}
	}

	objects, err := a.openStore(a.backup)
	if err != nil {
		return nil, err
	}

	switch a.kind {
	case kindCheck:
		err := f.check(ctx, objects)
		return nil, a.blame(a.to, err)
	case kindDeletion:
		freed, err := f.delete(ctx, objects)
		return &state.ForgetBackup{ID: a.id, FreedMiB: freed}, a.blame(a.to, err)
	}

	// The task writes a backup. It's obsolete if the data is gone or the backup is no longer in progress.
	src := state.FindSource(a.view, a.subject, a.view.At())
	if src == nil || a.view.Backup(a.id).Phase != model.BackupOpen {
		return nil, errObsolete
	}

	end, err := f.save(ctx, objects, src)
	return end, a.blame(a.to, err)
}

// slugOf returns the short name of the workspace that s belongs to, or "" if there is no such workspace.
func (a *attempt) slugOf(s *state.Source) string {
	if w := a.view.Workspace(s.Workspace); w != nil {
		return w.Slug
	}
	return ""
}
