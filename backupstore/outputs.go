package backupstore

import (
	"bytes"
	"cmp"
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
	outputsFolder    = "outputs"
	maxOutputObjects = 1 << 21 // of one backup
)

// Outputs has the streams in a store: logs, results, uploads and blobs. It is safe for concurrent use, also by several servers, because each
// Save writes a new folder.
type Outputs struct{ *sealedFolder }

// OpenOutputs sends no request.
func OpenOutputs(store model.ObjectStore, keys Keys) *Outputs {
	return &Outputs{newSealedFolder(store, keys, outputsFolder)}
}

// OutputDescription has the metrics of a log's run, and lets a person find an output without the cluster.
type OutputDescription struct {
	Kind      model.SubjectKind   `json:"kind"`
	Of        string              `json:"of"`        // the id of the subject
	Workspace string              `json:"workspace"` // the slug
	Owner     string              `json:"owner"`
	Name      string              `json:"name"` // of the job, instance or image
	CreatedAt time.Time           `json:"created_at"`
	Metrics   *jobmetrics.Summary `json:"metrics,omitempty"`
	Record    []byte              `json:"record,omitempty"` // see Head.Read
}

// Output is the head of a stored output. The stream of results is a tar archive, and that of a log has a time before each line.
type Output struct {
	Format int `json:"format"`
	OutputDescription
	Parts int   `json:"parts"`
	Bytes int64 `json:"bytes"`
	Lines int   `json:"lines,omitempty"` // of a log

	ID     string `json:"-"` // Backup.ID
	store  *Outputs
	folder string
}

// OutputRequest describes an open backup of an output.
type OutputRequest struct {
	ID string
	OutputDescription
	MaxMiB       int64 // of the stream
	MaxStoredMiB int64
	Send         func(io.Writer) error
}

// StoredOutput describes the data of a complete backup.
type StoredOutput struct {
	Folder string // empty: there was nothing to store
	MiB    int64  // rounded down, so a small output always finds room
}

// outputSaver is the state of one Save.
type outputSaver struct {
	OutputRequest
	head        *Output
	storedBytes int64
	isMidLine   bool
	putErr      error // a sender may report it as its own error
}

// Save writes a durable backup. Without a stream and metrics, it stores nothing. After an error, it frees the space if it can.
func (o *Outputs) Save(ctx context.Context, request OutputRequest) (StoredOutput, error) {
	name := strings.ToLower(rand.Text()[:16])
	head := &Output{
		Format:            formatVersion,
		OutputDescription: request.OutputDescription,
		ID:                request.ID,
		store:             o,
		folder:            request.ID + "/" + name,
	}

	s := &outputSaver{OutputRequest: request, head: head}
	parts, err := writeParts(head.folder, request.Send, func(name string, part []byte) error {
		s.putErr = s.putPart(ctx, name, part)
		return s.putErr
	})

	if head.Parts = parts; parts == 0 && (err != nil || request.Metrics == nil) {
		return StoredOutput{}, err
	}

	if err = cmp.Or(s.putErr, err); err == nil {
		err = s.putHead(ctx)
	}

	if err != nil {
		_ = o.deleteFolders(ctx, request.ID, name) // Delete removes the rest
		return StoredOutput{}, err
	}
	return StoredOutput{Folder: name, MiB: s.storedBytes >> 20}, nil
}

func (s *outputSaver) putPart(ctx context.Context, name string, part []byte) error {
	if s.head.Bytes += int64(len(part)); s.head.Bytes>>20 > min(s.MaxMiB, maxOutputObjects/4) {
		return model.Errorf(model.CodeConflict, "can't back up %s: too large (at least %s)", s.Kind, words.Bytes(s.head.Bytes))
	}
	if s.Kind == model.SubjectLog {
		s.head.Lines, s.isMidLine = s.head.Lines+bytes.Count(part, newline), !bytes.HasSuffix(part, newline)
	}
	return s.put(ctx, name, part)
}

func (s *outputSaver) put(ctx context.Context, name string, data []byte) error {
	folder := s.head.store
	object := folder.seal(name, data)
	if s.storedBytes += spaceOf(int64(len(object))); s.storedBytes>>20 > s.MaxStoredMiB {
		return NoRoomError(max(1, s.MaxStoredMiB))
	}
	return folder.store.Put(ctx, folder.prefix+name, object)
}

func (s *outputSaver) putHead(ctx context.Context) error {
	if s.isMidLine {
		s.head.Lines++
	}

	data, err := json.Marshal(s.head)
	if err != nil || len(data) > chunks.Size {
		return errors.New("invalid metrics summary")
	}
	if err := s.put(ctx, s.head.folder+"/"+streamHead, data); err != nil {
		return err
	}
	if err := s.head.store.store.Sync(ctx); err != nil {
		return err
	}

	if err = s.head.Check(ctx); errors.Is(err, ErrDamaged) { // as after a power failure
		return errors.New("backup store lost part of the backup during upload")
	}
	return err
}

// Open reads the head of a complete backup. folder is StoredOutput.Folder.
func (o *Outputs) Open(ctx context.Context, id, folder string) (*Output, error) {
	head := &Output{ID: id, store: o, folder: id + "/" + folder}
	data, err := o.get(ctx, head.folder+"/"+streamHead)
	if err == nil && (json.Unmarshal(data, head) != nil || head.Format != formatVersion) {
		err = formatError(id, head.Format)
	}
	return head, err
}

// Find is Open for somebody who has no cluster. The result is nil if there is no such complete backup.
func (o *Outputs) Find(ctx context.Context, id string) (*Output, error) {
	complete := ""
	err := o.list(ctx, id, maxOutputObjects, func(folder, name string, _ int64) error {
		if name == streamHead {
			complete = folder
		}
		return nil
	})
	if err != nil || complete == "" {
		return nil, err
	}
	return o.Open(ctx, id, complete)
}

// Load writes the stream.
func (o *Output) Load(ctx context.Context, to io.Writer) error {
	return o.store.readParts(ctx, o.folder, o.Parts, to)
}

// ReadAt returns the bytes of a stream from an offset within it to the end of that part.
func (o *Outputs) ReadAt(ctx context.Context, id, folder string, offset int64) ([]byte, error) {
	part, err := o.get(ctx, streamPart(id+"/"+folder, int(offset/chunks.Size)))
	if err != nil {
		return nil, err
	}
	return part[min(len(part), int(offset%chunks.Size)):], nil
}

// Check makes sure that all parts exist, and reads a random one.
func (o *Output) Check(ctx context.Context) error {
	isListed := make([]bool, o.Parts)
	err := o.store.list(ctx, o.ID, maxOutputObjects, func(folder, name string, _ int64) error {
		var number int
		if _, err := fmt.Sscanf(name, partPrefix+"%d", &number); err == nil && folder == path.Base(o.folder) && number >= 0 && number < o.Parts {
			isListed[number] = true
		}
		return nil
	})

	sample := mathrand.IntN(max(1, o.Parts))
	for number := 0; number < o.Parts && err == nil; number++ {
		if number == sample || !isListed[number] {
			_, err = o.store.get(ctx, streamPart(o.folder, number))
		}
	}
	return err
}

// Delete removes a backup, complete or not. It can be repeated.
func (o *Outputs) Delete(ctx context.Context, id string) error { return o.deleteFolders(ctx, id, "") }

// deleteFolders deletes the folders of a backup whose names have a prefix. The heads go first.
func (o *Outputs) deleteFolders(ctx context.Context, id, prefix string) error {
	var heads, parts []string
	err := o.list(ctx, id, maxOutputObjects, func(folder, name string, _ int64) error {
		switch object := o.prefix + path.Join(id, folder, name); {
		case !strings.HasPrefix(folder, prefix):
		case name == streamHead:
			heads = append(heads, object)
		default:
			parts = append(parts, object)
		}

		if len(heads)+len(parts) == maxDeletedParts {
			return errLongListing
		}
		return nil
	})

	if err != nil && !errors.Is(err, errLongListing) {
		return err
	}
	return cmp.Or(o.deleteInOrder(ctx, heads, parts), err)
}

// maxDeletedParts limits the memory of a Delete. A larger output needs several calls.
const maxDeletedParts = 1 << 16
