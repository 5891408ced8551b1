package transfer

import (
	"context"
	"errors"
	"io"

	"berth/backupstore"
	"berth/internal/chunks"
	"berth/model"
	"berth/state"
)

// diskFormat stores a volume as chunks, which are shared between all of that volume's backups.
type diskFormat struct{ *attempt }

// refOf returns the reference to a backup in its store, or the zero Ref if b is nil.
func refOf(b *model.Backup) backupstore.Ref {
	if b == nil {
		return backupstore.Ref{}
	}
	return backupstore.Ref{ID: b.ID, Sum: b.Head}
}

func (f diskFormat) save(ctx context.Context, objects model.ObjectStore, s *state.Source) (*state.EndBackup, error) {
	send, sizeMiB, err := f.openSource()
	if err != nil {
		return nil, f.blame(f.from, err)
	}

	saved, err := backupstore.OpenVolume(objects, f.cluster, s.ID).Save(ctx, backupstore.SaveRequest{
		ID:           f.id,
		Received:     f.received,
		Base:         refOf(f.view.Backup(f.backup.Base)),
		MaxStoredMiB: state.RoomFor(f.view, f.backup, f.to),
		Description: backupstore.Description{
			Workspace: f.slugOf(s),
			Owner:     s.Owner,
			Instance:  s.Name,
			CreatedAt: f.backup.CreatedAt,
			SizeMiB:   sizeMiB,
			Origin:    f.backup.Origin,
			Record:    f.view.EncodeBackupRecord(f.backup),
		},
		Send: func(ctx context.Context, base io.Reader, stream io.Writer) error {
			return f.watchStream(stream, func(w io.Writer) error { return send(ctx, base, w) })
		},
	})
	if errors.Is(err, chunks.ErrInvalid) {
		err = f.blame(f.from, err)
	}

	end := &state.EndBackup{
		ID:        f.id,
		Head:      saved.Sum,
		DataMiB:   saved.DataMiB,
		StoredMiB: saved.StoredMiB,
		AgeMS:     saved.Age.Milliseconds(),
	}
	return end, err
}

// openSource returns a function like DiskService.SendDisk, for the backup that is copied or else for the volume.
func (f diskFormat) openSource() (send func(context.Context, io.Reader, io.Writer) error, sizeMiB int64, err error) {
	sizeMiB = f.view.Volume(f.subject.ID).SizeMiB
	if f.read == nil {
		node, err := f.cluster.Node(f.from)
		return func(ctx context.Context, base io.Reader, w io.Writer) error {
			return node.Disks().SendDisk(ctx, f.id, base, w)
		}, sizeMiB, err
	}

	load, err := f.openDiskBackup()
	return func(ctx context.Context, base io.Reader, w io.Writer) error {
		list, err := chunks.Decode(base, sizeMiB)
		if err != nil {
			return err
		}
		return load(ctx, list, w)
	}, f.read.SizeMiB, err
}

// openDiskBackup opens the volume backup that the task restores or copies.
func (a *attempt) openDiskBackup() (source, error) {
	objects, err := a.openStore(a.read)
	return func(ctx context.Context, base *chunks.List, stream io.Writer) error {
		return backupstore.OpenVolume(objects, a.cluster, a.read.Subject.ID).Load(ctx, refOf(a.read), base, stream)
	}, err
}

func (f diskFormat) delete(ctx context.Context, objects model.ObjectStore) (int64, error) {
	return backupstore.OpenVolume(objects, f.cluster, f.subject.ID).Delete(ctx, f.id)
}

func (f diskFormat) check(ctx context.Context, objects model.ObjectStore) error {
	return backupstore.OpenVolume(objects, f.cluster, f.subject.ID).Check(ctx, refOf(f.backup))
}
