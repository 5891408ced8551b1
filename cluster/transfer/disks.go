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

// diskFormat is the backup format for volumes. It stores a volume as chunks, which are shared between all of that
// volume's backups. A new backup transfers only the chunks that differ from its base, an earlier backup.
type diskFormat struct{ *attempt }

// refOf returns the reference to a backup in its store, or the zero Ref if b is nil.
func refOf(b *model.Backup) backupstore.Ref {
	if b == nil {
		return backupstore.Ref{}
	}
	return backupstore.Ref{ID: b.ID, Sum: b.Head}
}

// save writes the task's backup to objects, and returns the Raft command that records the result.
func (f diskFormat) save(ctx context.Context, objects model.ObjectStore, s *state.Source) (*state.EndBackup, error) {
	send, sizeMiB, err := f.openSource()
	if err != nil {
		return nil, f.blame(f.from, err)
	}

	saved, err := backupstore.OpenVolume(objects, f.cluster, s.ID).Save(ctx, backupstore.SaveRequest{
		ID:           f.id,
		Received:     f.received,
		Base:         refOf(f.view.Backup(f.backup.Base)),
		MaxStoredMiB: state.SpaceForBackup(f.view, f.backup, f.to),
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
		err = f.blame(f.from, err) // the source sent invalid data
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

// sendFunc works like DiskService.SendDisk. It reads from base an encoded list of the chunks that the receiver already
// has, and writes the chunks that differ to stream.
type sendFunc func(ctx context.Context, base io.Reader, stream io.Writer) error

// openSource opens the data to back up and returns its size. The source is the existing backup if the task copies one,
// and otherwise the volume itself.
func (f diskFormat) openSource() (_ sendFunc, sizeMiB int64, _ error) {
	if f.backupToRead == nil {
		node, err := f.cluster.Node(f.from)
		if err != nil {
			return nil, 0, err
		}
		send := func(ctx context.Context, base io.Reader, w io.Writer) error {
			return node.Disks().SendDisk(ctx, f.id, base, w)
		}
		return send, f.view.Volume(f.subject.ID).SizeMiB, nil
	}

	load, err := f.openDiskBackup()
	if err != nil {
		return nil, 0, err
	}
	send := func(ctx context.Context, base io.Reader, w io.Writer) error {
		list, err := chunks.Decode(base, f.backupToRead.SizeMiB)
		if err != nil {
			return err
		}
		return load(ctx, list, w)
	}
	return send, f.backupToRead.SizeMiB, nil
}

// openDiskBackup opens the volume backup that the task restores or copies, and returns a function that streams it.
func (a *attempt) openDiskBackup() (volumeSource, error) {
	objects, err := a.openStore(a.backupToRead)
	if err != nil {
		return nil, err
	}
	return func(ctx context.Context, base *chunks.List, stream io.Writer) error {
		volume := backupstore.OpenVolume(objects, a.cluster, a.backupToRead.Subject.ID)
		return volume.Load(ctx, refOf(a.backupToRead), base, stream)
	}, nil
}

func (f diskFormat) delete(ctx context.Context, objects model.ObjectStore) (int64, error) {
	return backupstore.OpenVolume(objects, f.cluster, f.subject.ID).Delete(ctx, f.id)
}

func (f diskFormat) check(ctx context.Context, objects model.ObjectStore) error {
	return backupstore.OpenVolume(objects, f.cluster, f.subject.ID).Check(ctx, refOf(f.backup))
}
