package backupstore

import (
	"bytes"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	mathrand "math/rand/v2"
	"path"
	"strings"
	"time"

	"berth/internal/chunks"
	"berth/internal/words"
	"berth/model"
	"berth/model/jobmetrics"
)

const (
	outputsDir       = "outputs"
	maxOutputObjects = 1 << 21 // per backup
)

// Outputs holds the backups that are stored as byte streams: logs, results, uploads and blobs. A stream is split into
// numbered parts, followed by a head object that describes the stream and marks it as complete.
//
// Outputs is safe for concurrent use, even by several servers, because each Save writes to a new directory.
type Outputs struct{ *sealedDir }

// OpenOutputs returns the outputs in a store. It doesn't contact the store.
func OpenOutputs(store model.ObjectStore, keys Keys) *Outputs {
	return &Outputs{newSealedDir(store, keys, outputsDir)}
}

// OutputDescription is stored with an output, so that a person can identify it even if the cluster is lost. For a log,
// it also holds the run's metrics.
type OutputDescription struct {
	Kind      model.SubjectKind   `json:"kind"`
	Of        string              `json:"of"`        // ID of what was backed up
	Workspace string              `json:"workspace"` // the workspace's slug
	Owner     string              `json:"owner"`
	Name      string              `json:"name"` // the job, instance or image name
	CreatedAt time.Time           `json:"created_at"`
	Metrics   *jobmetrics.Summary `json:"metrics,omitempty"`
	Record    []byte              `json:"record,omitempty"` // opaque data that Head.Read returns
}

// Output is the head object of a stored output. Results are stored as a tar archive, and logs with a timestamp before
// each line.
type Output struct {
	Format int `json:"format"`
	OutputDescription
	Parts int   `json:"parts"`
	Bytes int64 `json:"bytes"`
	Lines int   `json:"lines,omitempty"` // only set for logs

	ID    string `json:"-"` // same as Backup.ID
	store *Outputs
	dir   string // holds the parts and the head; relative to store
}

// OutputRequest describes an output to back up.
type OutputRequest struct {
	ID string
	OutputDescription
	MaxMiB       int64                 // limit before compression
	MaxStoredMiB int64                 // limit on the space used in the store
	Send         func(io.Writer) error // writes the content to back up
}

// StoredOutput describes the data of a complete backup.
type StoredOutput struct {
	// Folder is the directory that Save wrote to, or empty if there was nothing to store.
	Folder string

	// MiB is the space used. It's rounded down, so that a small output always fits.
	MiB int64
}

// outputSaver is the state of one Save.
type outputSaver struct {
	OutputRequest
	head        *Output
	storedBytes int64
	midLine     bool  // the last part of a log didn't end with a newline
	putErr      error // the error from storing a part, which takes precedence over Send's
}

// Save writes a durable backup. It stores nothing if the stream is empty and there are no metrics. If it fails, it
// tries to delete what it wrote.
func (o *Outputs) Save(ctx context.Context, request OutputRequest) (StoredOutput, error) {
	attemptDir := strings.ToLower(rand.Text()[:16])
	head := &Output{
		Format:            formatVersion,
		OutputDescription: request.OutputDescription,
		ID:                request.ID,
		store:             o,
		dir:               request.ID + "/" + attemptDir,
	}

	s := &outputSaver{OutputRequest: request, head: head}
	parts, err := writeParts(head.dir, request.Send, func(name string, part []byte) error {
		s.putErr = s.putPart(ctx, name, part)
		return s.putErr
	})
	head.Parts = parts
	if parts == 0 {
		// Nothing was written, so there's nothing to clean up.
		if err != nil {
			return StoredOutput{}, err
		}
		// An empty stream still gets a head if there are metrics to store.
		if request.Metrics == nil {
			return StoredOutput{}, nil
		}
	}

	if s.putErr != nil {
		err = s.putErr
	}
	if err == nil {
		err = s.putHead(ctx)
	}
	if err != nil {
		// Delete only this attempt's directory, because another server may be saving the same backup. If this fails,
		// Delete removes the rest later.
		_ = o.deleteDirs(ctx, request.ID, attemptDir)
		return StoredOutput{}, err
	}
	return StoredOutput{Folder: attemptDir, MiB: s.storedBytes >> 20}, nil
}

// putPart stores the next part of the stream, and updates the byte and line counts in the head.
func (s *outputSaver) putPart(ctx context.Context, name string, part []byte) error {
	s.head.Bytes += int64(len(part))
	maxMiB := min(s.MaxMiB, maxOutputObjects/4) // a part is 1 MiB, so this stays well below the object limit
	if s.head.Bytes>>20 > maxMiB {
		return model.Errorf(model.CodeConflict, "can't back up %s: too large (at least %s)",
			s.Kind, words.Bytes(s.head.Bytes))
	}

	if s.Kind == model.SubjectLog {
		s.head.Lines += bytes.Count(part, newline)
		s.midLine = !bytes.HasSuffix(part, newline)
	}
	return s.put(ctx, name, part)
}

// put compresses, encrypts and stores an object, unless that would exceed MaxStoredMiB.
func (s *outputSaver) put(ctx context.Context, name string, data []byte) error {
	outputs := s.head.store
	object := outputs.seal(name, data)

	s.storedBytes += spaceOf(int64(len(object)))
	if s.storedBytes>>20 > s.MaxStoredMiB {
		return NoSpaceError(max(1, s.MaxStoredMiB))
	}
	return outputs.store.Put(ctx, outputs.prefix+name, object)
}

// putHead completes the backup by writing its head, and then verifies it.
func (s *outputSaver) putHead(ctx context.Context) error {
	if s.midLine {
		s.head.Lines++
	}

	// The metrics are what can make a head too large, or impossible to encode.
	data, err := json.Marshal(s.head)
	if err != nil || len(data) > chunks.Size {
		return errors.New("invalid metrics summary")
	}
	if err := s.put(ctx, s.head.dir+"/"+streamHead, data); err != nil {
		return err
	}
	if err := s.head.store.store.Sync(ctx); err != nil {
		return err
	}

	// The store may have lost parts in the meantime, for example in a power failure.
	err = s.head.Check(ctx)
	if errors.Is(err, ErrDamaged) {
		return errors.New("backup store lost part of the backup during upload")
	}
	return err
}

// Open reads the head of a complete backup. dir is StoredOutput.Folder. The result is never nil, even on error.
func (o *Outputs) Open(ctx context.Context, id, dir string) (*Output, error) {
	head := &Output{ID: id, store: o, dir: id + "/" + dir}
	data, err := o.get(ctx, head.dir+"/"+streamHead)
	if err != nil {
		return head, err
	}
	if err := json.Unmarshal(data, head); err != nil || head.Format != formatVersion {
		return head, formatError(id, head.Format)
	}
	return head, nil
}

// Find is like Open, for callers that don't know the directory because they have no cluster. It returns nil if there's
// no complete backup with that ID.
func (o *Outputs) Find(ctx context.Context, id string) (*Output, error) {
	completeDir := ""
	err := o.list(ctx, id, maxOutputObjects, func(dir, name string, _ int64) error {
		if name == streamHead {
			completeDir = dir
		}
		return nil
	})
	if err != nil || completeDir == "" {
		return nil, err
	}
	return o.Open(ctx, id, completeDir)
}

// Load writes the output's content to a writer.
func (o *Output) Load(ctx context.Context, to io.Writer) error {
	return o.store.readParts(ctx, o.dir, o.Parts, to)
}

// ReadAt returns an output's content from offset to the end of the part that contains offset.
func (o *Outputs) ReadAt(ctx context.Context, id, dir string, offset int64) ([]byte, error) {
	number := int(offset / chunks.Size)
	part, err := o.get(ctx, streamPart(id+"/"+dir, number))
	if err != nil {
		return nil, err
	}

	start := min(len(part), int(offset%chunks.Size))
	return part[start:], nil
}

// Check makes sure that all parts exist, and reads a random one.
func (o *Output) Check(ctx context.Context) error {
	listed := make([]bool, o.Parts)
	err := o.store.list(ctx, o.ID, maxOutputObjects, func(dir, name string, _ int64) error {
		if dir != path.Base(o.dir) {
			return nil
		}

		var number int
		_, err := fmt.Sscanf(name, partPrefix+"%d", &number)
		if err == nil && number >= 0 && number < o.Parts {
			listed[number] = true
		}
		return nil
	})
	if err != nil {
		return err
	}
	if o.Parts == 0 {
		return nil
	}

	// Read the sample. Also read any part that's missing from the listing, instead of declaring it lost, because the
	// listing itself may be faulty.
	sample := mathrand.IntN(o.Parts)
	for number := range o.Parts {
		if number != sample && listed[number] {
			continue
		}
		if _, err := o.store.get(ctx, streamPart(o.dir, number)); err != nil {
			return err
		}
	}
	return nil
}

// Delete removes a backup, complete or not. It's safe to call again.
func (o *Outputs) Delete(ctx context.Context, id string) error { return o.deleteDirs(ctx, id, "") }

// deleteDirs deletes a backup's directories whose names start with prefix. Heads go first, so a half-deleted
// backup doesn't look complete.
func (o *Outputs) deleteDirs(ctx context.Context, id, prefix string) error {
	var heads, parts []string
	listErr := o.list(ctx, id, maxOutputObjects, func(dir, name string, _ int64) error {
		if !strings.HasPrefix(dir, prefix) {
			return nil
		}

		object := o.prefix + path.Join(id, dir, name)
		if name == streamHead {
			heads = append(heads, object)
		} else {
			parts = append(parts, object)
		}

		if len(heads)+len(parts) == maxDeletedParts {
			return errLongListing
		}
		return nil
	})
	if listErr != nil && !errors.Is(listErr, errLongListing) {
		return listErr
	}

	// If the listing was cut short, delete what it found and return its error, so that the caller tries again.
	if err := o.deleteInOrder(ctx, heads, parts); err != nil {
		return err
	}
	return listErr
}

// maxDeletedParts limits how much memory Delete uses. Deleting a larger output takes several calls.
const maxDeletedParts = 1 << 16
