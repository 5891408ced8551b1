package transfer

import (
	"cmp"
	"context"
	"errors"
	"io"
	"time"

	"berth/internal/backupstore"
	"berth/internal/chunks"
	"berth/internal/retry"
	"berth/model"
	"berth/state"
)

// cancelDelay lets the last writes of a canceled backup arrive before its deletion, so that they leave no garbage.
const cancelDelay = 5 * time.Second

func refOf(c *model.Backup) backupstore.Ref { return backupstore.Ref{ID: c.ID, Sum: c.Sum} }

// openStore returns the store that has the backup of the task.
func (a *attempt) openStore() (*backupstore.Volume, error) {
	if a.view.Backup(a.backup.ID) == nil { // the cluster may have another bucket now
		return nil, errOutdated
	}
	objects, err := backupstore.OpenStore(a.cluster, a.view.Cluster().Bucket, a.backup.Target)
	return backupstore.OpenVolume(objects, a.cluster, a.backup.Volume), a.blame(a.backup.Target, err)
}

func (a *attempt) saveBackup(ctx context.Context) (state.Command, error) {
	v := a.view.Volume(a.volume)
	if v == nil {
		return nil, errOutdated
	}
	node, err := a.cluster.Node(a.from)
	if err != nil {
		return nil, a.blame(a.from, err)
	}
	store, err := a.openStore()
	if err != nil {
		return nil, err
	}
	saved, err := store.Save(ctx, backupstore.SaveRequest{
		ID: a.id, Base: refOf(cmp.Or(a.view.Backup(a.backup.Base), &model.Backup{})), MaxStoredMiB: state.BackupRoom(a.view, a.to),
		Description: backupstore.Description{Workspace: cmp.Or(a.view.Workspace(v.Workspace), &model.Workspace{}).Slug,
			Owner: v.Owner, Instance: v.Name, CreatedAt: a.backup.CreatedAt, SizeMiB: v.SizeMiB, Origin: a.backup.Origin},
		Send: func(ctx context.Context, base io.Reader, stream io.Writer) error {
			return a.watchStream(stream, func(w io.Writer) error { return node.Disks().SendDisk(ctx, a.id, base, w) })
		},
	})
	if errors.Is(err, chunks.ErrInvalid) {
		return nil, a.blame(a.from, err)
	}
	return &state.EndBackup{ID: a.id, Sum: saved.Sum, DataMiB: saved.DataMiB, StoredMiB: saved.StoredMiB}, a.blame(a.to, err)
}

func (a *attempt) deleteBackup(ctx context.Context) (state.Command, error) {
	if a.backup.Sum == "" && !retry.Sleep(ctx, cancelDelay, nil) {
		return nil, ctx.Err()
	}
	store, err := a.openStore()
	if err != nil {
		return nil, err
	}
	freed, err := store.Delete(ctx, a.id)
	return &state.ForgetBackup{ID: a.id, FreedMiB: freed}, a.blame(a.to, err)
}

func (a *attempt) checkBackup(ctx context.Context) error {
	store, err := a.openStore()
	if err != nil {
		return err
	}
	return a.blame(a.to, store.Check(ctx, refOf(a.backup)))
}
