package transfer

import (
	"bufio"
	"bytes"
	"context"
	"fmt"
	"io"

	"berth/backupstore"
	"berth/internal/words"
	"berth/model"
	"berth/runtime/archive"
	"berth/state"
)

// streamFormat is the backup format for everything except volumes: logs, job results, uploads and image blobs. It
// stores the data as a single stream, which a server can read without mounting anything.
//
// The embedded attempt is one try at a transfer task. Its blame method attributes an error to one end of the transfer.
type streamFormat struct{ *attempt }

// open opens an existing backup for reading.
func (f streamFormat) open(ctx context.Context, b *model.Backup) (*backupstore.Output, error) {
	objects, err := f.openStore(b)
	if err != nil {
		return nil, err
	}
	saved, err := backupstore.OpenOutputs(objects, f.cluster).Open(ctx, b.ID, b.Head)
	return saved, f.blame(b.Target, err)
}

// save writes the task's backup to objects, and returns the Raft command that records the result.
func (f streamFormat) save(ctx context.Context, objects model.ObjectStore, s *state.Source) (*state.EndBackup, error) {
	data, err := f.openSource(ctx)
	if err != nil {
		return nil, f.blame(f.from, err)
	}

	// Don't send gigabytes on every retry, only to run out of space near the end.
	freeMiB := state.SpaceForBackup(f.view, f.backup, f.to)
	if data.storedMiB > freeMiB {
		return nil, fmt.Errorf("%w, but %s is needed", backupstore.NoSpaceError(freeMiB), words.Size(data.storedMiB))
	}

	var start archiveStart
	stored, err := backupstore.OpenOutputs(objects, f.cluster).Save(ctx, backupstore.OutputRequest{
		ID:           f.id,
		MaxStoredMiB: freeMiB,
		MaxMiB:       2 * s.SizeMiB, // sparse files and hard links make an archive larger than its volume
		OutputDescription: backupstore.OutputDescription{
			Kind:      s.Kind,
			Of:        s.ID,
			Workspace: f.slugOf(s),
			Owner:     s.Owner,
			Name:      s.Name,
			CreatedAt: f.backup.CreatedAt,
			Metrics:   data.metrics,
			Record:    f.view.EncodeBackupRecord(f.backup),
		},
		Send: func(w io.Writer) error { return f.watchStream(io.MultiWriter(w, &start), data.send) },
	})

	end := &state.EndBackup{ID: f.id, Head: stored.Folder, StoredMiB: stored.MiB, HasMetrics: data.metrics != nil}
	if s.Kind == model.SubjectResults {
		end.LeftOut = start.missing()
	}
	return end, err
}

// archiveStart keeps the first bytes that are written to it. For results, they say what the archive lacks.
type archiveStart struct{ kept bytes.Buffer }

func (s *archiveStart) Write(p []byte) (int, error) {
	const maxMarkBytes = 1 << 20 // the limit on a tar header
	s.kept.Write(p[:min(len(p), maxMarkBytes-s.kept.Len())])
	return len(p), nil
}

// missing returns archive.Mark.Missing. A mark that can't be read is left for the backup's readers to report.
func (s *archiveStart) missing() string {
	mark, err := archive.ReadMark(bufio.NewReader(&s.kept))
	if err != nil || mark == nil {
		return ""
	}
	return mark.Missing
}

// openSource opens the data to back up: the existing backup if the task copies one, and otherwise the original on its
// node.
func (f streamFormat) openSource(ctx context.Context) (original, error) {
	if f.backupToRead != nil {
		saved, err := f.open(ctx, f.backupToRead)
		if err != nil {
			return original{}, err
		}
		send := func(w io.Writer) error { return saved.Load(ctx, w) }
		return original{metrics: saved.Metrics, send: send, storedMiB: f.backupToRead.StoredMiB}, nil
	}

	node, err := f.cluster.Node(f.from)
	if err != nil {
		return original{}, err
	}
	openOriginal := originals[f.subject.Kind] // each kind of data has its own way to be read from a node
	return openOriginal(f.attempt, ctx, node)
}

func (f streamFormat) delete(ctx context.Context, objects model.ObjectStore) (int64, error) {
	return 0, backupstore.OpenOutputs(objects, f.cluster).Delete(ctx, f.id)
}

func (f streamFormat) check(ctx context.Context, _ model.ObjectStore) error {
	saved, err := f.open(ctx, f.backup)
	if err != nil {
		return err
	}
	return saved.Check(ctx)
}
