package backupstore

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"berth/internal/chunks"
	"berth/internal/words"
	"berth/model"
)

// SaveRequest describes an open backup.
type SaveRequest struct {
	ID string
	// Base is the backup whose chunks may be shared; zero: none. Only chunks of backups with smaller ids are shared.
	Base Ref
	Description
	MaxStoredMiB int64
	// Received is shared by the attempts of a backup, so that the sender can skip what earlier ones have stored. It's optional.
	Received *chunks.List
	// Send works like DiskService.SendDisk, and must return when ctx ends. Save returns its error unchanged.
	Send func(ctx context.Context, base io.Reader, stream io.Writer) error
}

// Saved has the fields of a complete backup.
type Saved struct {
	Sum                string
	DataMiB, StoredMiB int64
	// Age is how long ago the volume had the content of the backup.
	Age time.Duration
}

const (
	maxRecordsPerChunk = 16      // a running disk is sent in rounds
	maxKeepAliveBytes  = 4 << 20 // between two records
)

// NoRoomError reports that a backup needs more than this many MiB, which is its limit.
type NoRoomError int64

func (e NoRoomError) Error() string {
	return "backup store has only " + words.Size(int64(e)) + " left"
}

// saver is the state of one Save.
type saver struct {
	volume *Volume
	SaveRequest
	sums        *chunks.List
	index       *chunkIndex
	ownChunks   int64
	storedBytes atomic.Int64
	capturedAt  time.Time
}

// Save writes a durable backup. It uses the chunks that an earlier attempt has stored. Several calls with one id don't
// disturb each other, and each result can be loaded. After an error, Delete frees the space.
func (v *Volume) Save(ctx context.Context, request SaveRequest) (Saved, error) {
	s := &saver{volume: v, SaveRequest: request, sums: &chunks.List{}, index: newChunkIndex()}
	if err := s.readBase(ctx); err != nil {
		return Saved{}, err
	}

	s.Received = cmp.Or(s.Received, &chunks.List{})
	for index, sum := range s.Received.All() {
		s.sums.Set(index, sum)
	}

	if err := s.findStoredChunks(ctx); err != nil {
		return Saved{}, err
	}
	if err := s.receiveDisk(ctx); err != nil {
		return Saved{}, err
	}
	if err := s.confirmChunks(ctx); err != nil {
		return Saved{}, err
	}
	return s.writeList(ctx)
}

func (s *saver) readBase(ctx context.Context) error {
	if s.Base.ID == "" {
		return nil
	}

	_, err := s.volume.readList(ctx, s.Base, func(e entry) {
		if e.storedBy < s.ID { // Delete relies on this order if a list is damaged
			s.sums.Set(e.index, e.sum)
			s.index.set(e.id, e.storedBy, false)
		}
	})

	if err != nil && model.CodeOf(err) != model.CodeUnavailable {
		s.sums, s.index = &chunks.List{}, newChunkIndex()
		return ctx.Err()
	}
	return err
}

// findStoredChunks adds the chunks of earlier attempts to the index, and removes missing chunks from the base.
// Chunks of an older key have other names, so they count as missing: a backup never depends on two keys.
func (s *saver) findStoredChunks(ctx context.Context) error {
	err := s.volume.listChunks(ctx, maxChunksOfVolume(s.SizeMiB), func(storedBy string, id objectID, bytes int64) error {
		if storedBy != s.ID || bytes == 0 {
			return s.index.noteListed(storedBy, id, bytes)
		}
		s.storedBytes.Add(spaceOf(bytes))
		return s.addOwnChunk(id)
	})

	for index, sum := range s.sums.All() {
		if !s.index.exists(s.volume.idOf(sum)) {
			s.sums.Set(index, chunks.Sum{})
		}
	}
	return err
}

func (s *saver) addOwnChunk(id objectID) error {
	if s.ownChunks++; s.ownChunks > maxChunksOfBackup(s.SizeMiB) {
		return fmt.Errorf("backup is more than twice the size of its volume (%s)", words.Size(s.SizeMiB))
	}
	s.index.set(id, s.ID, true)
	return nil
}

// receiveDisk runs the sender and stores its chunks. The first error stops everything.
func (s *saver) receiveDisk(ctx context.Context) error {
	group, ctx := errgroup.WithContext(ctx)
	base, baseWriter := io.Pipe()
	stream, streamWriter := io.Pipe()
	context.AfterFunc(ctx, func() { streamWriter.CloseWithError(context.Cause(ctx)) })
	encoded := make(chan struct{})
	go func() {
		defer close(encoded)
		baseWriter.CloseWithError(s.sums.Encode(baseWriter))
	}()

	group.Go(func() error {
		if err := s.Send(ctx, base, streamWriter); err != nil {
			return err
		}
		return streamWriter.Close()
	})

	group.Go(func() error {
		limited := &io.LimitedReader{R: stream, N: maxKeepAliveBytes}
		reader, err := chunks.NewReader(limited, s.sums, s.SizeMiB)
		_ = baseWriter.Close() // a hostile sender may not have read the list, which the records are going to change
		<-encoded
		if err == nil {
			err = s.storeRecords(ctx, group, reader, limited)
		}
		if err != nil {
			return err
		}
		return stream.Close()
	})
	return group.Wait()
}

// storeRecords reads the stream to its end, and starts the uploads in a group.
func (s *saver) storeRecords(ctx context.Context, uploads *errgroup.Group, reader *chunks.Reader, limited *io.LimitedReader) error {
	s.SizeMiB = reader.Chunks
	if err := s.put(ctx, listName(s.ID, markerName), []byte(markerName)); err != nil {
		return err
	}

	buffers := make(chan []byte, parallelRequests)
	for range parallelRequests {
		buffers <- make([]byte, chunks.Size)
	}

	for range maxRecordsPerChunk * maxChunksOfBackup(s.SizeMiB) {
		buffer := <-buffers
		limited.N = maxKeepAliveBytes + chunks.Size
		index, sum, err := reader.Next(buffer)
		if errors.Is(err, io.EOF) {
			s.capturedAt = cmp.Or(reader.CapturedAt, time.Now())
			return nil
		}
		if err != nil {
			return fmt.Errorf("read volume: %w", err)
		}

		s.Received.Set(index, sum)
		id := s.volume.idOf(sum)
		if sum == (chunks.Sum{}) || s.index.exists(id) {
			buffers <- buffer
			continue
		}
		if err := s.addOwnChunk(id); err != nil {
			return err
		}

		uploads.Go(func() error {
			defer func() { buffers <- buffer }()
			return s.put(ctx, chunkName(s.ID, id), buffer)
		})
	}
	return fmt.Errorf("volume stream has no end marker: %w", chunks.ErrInvalid)
}

func (s *saver) put(ctx context.Context, name string, data []byte) error {
	object := s.volume.seal(name, data)
	if toMiB(s.storedBytes.Add(spaceOf(int64(len(object))))) > s.MaxStoredMiB {
		return NoRoomError(s.MaxStoredMiB)
	}
	return s.volume.store.Put(ctx, s.volume.prefix+name, object)
}

// confirmChunks checks that the chunks are durable, and that neither a power failure nor a Delete has taken any meanwhile.
func (s *saver) confirmChunks(ctx context.Context) error {
	if err := s.volume.store.Sync(ctx); err != nil {
		return err
	}

	s.index.forgetListing()
	if err := s.volume.listChunks(ctx, maxChunksOfVolume(s.SizeMiB), s.index.noteListed); err != nil {
		return err
	}

	_, err := s.volume.get(ctx, listName(s.ID, markerName))
	lost := errors.Is(err, ErrDamaged)
	for _, sum := range s.sums.All() {
		lost = lost || !s.index.exists(s.volume.idOf(sum))
	}

	if lost {
		return errors.New("backup store lost part of the backup during upload")
	}
	return err
}

// writeList writes the head last, so a backup with a head is complete.
func (s *saver) writeList(ctx context.Context) (Saved, error) {
	h := &head{
		Format:      formatVersion,
		KeyID:       s.volume.names.Newest().ID,
		Description: s.Description,
		CapturedAt:  s.capturedAt.UTC().Truncate(time.Second),
		CompletedAt: time.Now().UTC().Truncate(time.Second),
		Parts:       []string{},
	}
	if err := s.writeParts(ctx, h); err != nil {
		return Saved{}, err
	}
	data, err := json.Marshal(h)
	if err != nil {
		return Saved{}, err
	}
	sum := fmt.Sprintf("%x", sha256.Sum256(data))
	if err := s.put(ctx, listName(s.ID, headPrefix+sum), data); err != nil {
		return Saved{}, err
	}
	if err := s.volume.store.Sync(ctx); err != nil {
		return Saved{}, err
	}

	return Saved{
		Sum:       sum,
		DataMiB:   h.DataMiB,
		StoredMiB: toMiB(s.storedBytes.Load()),
		Age:       time.Since(s.capturedAt),
	}, nil
}

func (s *saver) writeParts(ctx context.Context, h *head) error {
	var part []byte
	putPart := func() error {
		name := partPrefix + s.volume.idOf(sha256.Sum256(part)).String()
		h.Parts = append(h.Parts, name)
		return s.put(ctx, listName(s.ID, name), part)
	}

	for index, sum := range s.sums.All() {
		if index >= s.SizeMiB {
			return fmt.Errorf("volume is smaller than its last backup: %w", chunks.ErrInvalid)
		}

		part = entry{index: index, sum: sum, storedBy: s.index.storedBy(s.volume.idOf(sum))}.appendTo(part)
		if h.DataMiB++; h.DataMiB%entriesPerPart == 0 {
			if err := putPart(); err != nil {
				return err
			}
			part = part[:0]
		}
	}

	if len(part) == 0 {
		return nil
	}
	return putPart()
}
