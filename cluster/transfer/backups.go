package transfer

import (
	"cmp"
	"context"
	"time"

	"berth/backupstore"
	"berth/internal/retry"
	"berth/model"
	"berth/state"
)

// cancelDelay lets the last writes of a canceled backup arrive before its deletion, so that they leave no garbage.
const cancelDelay = 5 * time.Second

// format is one of the two ways to store a subject. Its methods work on the backup of a task, whose store they get.
type format interface {
	save(context.Context, model.ObjectStore, *state.Source) (*state.EndBackup, error)
	delete(context.Context, model.ObjectStore) (freedMiB int64, err error)
	check(context.Context, model.ObjectStore) error
}

// openStore returns the store that has a backup.
func (a *attempt) openStore(b *model.Backup) (model.ObjectStore, error) {
	if a.view.Backup(b.ID) == nil { // the cluster may have another bucket now
		return nil, errOutdated
	}
	objects, err := backupstore.OpenStore(a.cluster, a.view.Cluster().Bucket, b.Target)
	return objects, a.blame(b.Target, err)
}

// workOnBackup writes, deletes or checks the backup of a task.
func (a *attempt) workOnBackup(ctx context.Context) (state.Command, error) {
	f := format(streamFormat{a})
	if a.subject.IsDisk() {
		f = diskFormat{a}
	}
	if a.kind == kindDeletion && a.backup.Head == "" && !retry.Sleep(ctx, cancelDelay, nil) {
		return nil, ctx.Err()
	}

	objects, err := a.openStore(a.backup)
	switch {
	case err != nil:
		return nil, err
	case a.kind == kindCheck:
		return nil, a.blame(a.to, f.check(ctx, objects))
	case a.kind == kindDeletion:
		freed, err := f.delete(ctx, objects)
		return &state.ForgetBackup{ID: a.id, FreedMiB: freed}, a.blame(a.to, err)
	}

	s := state.FindSource(a.view, a.subject, a.view.At())
	if s == nil || a.view.Backup(a.id).Phase != model.BackupOpen {
		return nil, errOutdated
	}

	end, err := f.save(ctx, objects, s)
	return end, a.blame(a.to, err)
}

func (a *attempt) slugOf(s *state.Source) string {
	return cmp.Or(a.view.Workspace(s.Workspace), &model.Workspace{}).Slug
}
