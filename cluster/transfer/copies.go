package transfer

import (
	"cmp"
	"context"
	"errors"
	"io"
	"time"

	"berth/internal/chunks"
	"berth/internal/copystore"
	"berth/internal/retry"
	"berth/model"
	"berth/state"
)

// cancelDelay lets the last writes of a canceled copy arrive before its deletion, so that they leave no garbage.
const cancelDelay = 5 * time.Second

func refOf(c *model.Copy) copystore.Ref { return copystore.Ref{ID: c.ID, Sum: c.Sum} }

// openStore returns the store that has the copy of the task.
func (a *attempt) openStore() (*copystore.Volume, error) {
	if a.view.Copy(a.copy.ID) == nil { // the cluster may have another bucket now
		return nil, errOutdated
	}
	objects, err := copystore.OpenStore(a.cluster, a.view.Cluster().Bucket, a.copy.Keeper)
	return copystore.OpenVolume(objects, a.cluster, a.copy.Volume), a.blame(a.copy.Keeper, err)
}

func (a *attempt) saveCopy(ctx context.Context) (state.Command, error) {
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
	saved, err := store.Save(ctx, copystore.SaveRequest{
		ID: a.id, Base: refOf(cmp.Or(a.view.Copy(a.copy.Base), &model.Copy{})), MaxStoredMiB: state.CopyRoom(a.view, a.to),
		Description: copystore.Description{Workspace: cmp.Or(a.view.Workspace(v.Workspace), &model.Workspace{}).Slug,
			Owner: v.Owner, Instance: v.Name, CreatedAt: a.copy.CreatedAt, SizeMiB: v.SizeMiB, Origin: a.copy.Origin},
		Send: func(ctx context.Context, base io.Reader, stream io.Writer) error {
			return a.watchStream(stream, func(w io.Writer) error { return node.Disks().SendDisk(ctx, a.id, base, w) })
		},
	})
	if errors.Is(err, chunks.ErrInvalid) {
		return nil, a.blame(a.from, err)
	}
	return &state.EndCopy{ID: a.id, Sum: saved.Sum, DataMiB: saved.DataMiB, StoredMiB: saved.StoredMiB}, a.blame(a.to, err)
}

func (a *attempt) deleteCopy(ctx context.Context) (state.Command, error) {
	if a.copy.Sum == "" && !retry.Sleep(ctx, cancelDelay, nil) {
		return nil, ctx.Err()
	}
	store, err := a.openStore()
	if err != nil {
		return nil, err
	}
	freed, err := store.Delete(ctx, a.id)
	return &state.ForgetCopy{ID: a.id, FreedMiB: freed}, a.blame(a.to, err)
}

func (a *attempt) checkCopy(ctx context.Context) error {
	store, err := a.openStore()
	if err != nil {
		return err
	}
	return a.blame(a.to, store.Check(ctx, refOf(a.copy)))
}
