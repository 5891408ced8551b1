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

// Save backs up a volume incrementally, in 1 MiB chunks. It tells the sender (the node that has the volume) which
// chunks the store already holds, and the sender replies with a stream of records, one for each chunk that differs.
// Save uploads those chunks, and then writes the backup's list, which says where every chunk of the volume is stored.
// The list's last object, the head, marks the backup as complete.

// SaveRequest describes a volume backup to write.
type SaveRequest struct {
	ID string

	// Base is an earlier backup whose chunks can be shared, or the zero value if there is none. Only chunks stored by
	// backups with smaller IDs are shared.
	Base Ref

	Description
	MaxStoredMiB int64

	// Received, if set, collects the checksums of the chunks that arrive. Pass the same value to every attempt at a
	// backup, so that the sender can skip what earlier attempts stored.
	Received *chunks.List

	// Send is the sender. Like model.DiskService.SendDisk, it reads the checksums of the stored chunks from base, and
	// writes the changes to stream. It must return when ctx is done. Save returns Send's error unchanged.
	Send func(ctx context.Context, base io.Reader, stream io.Writer) error
}

// Saved describes a backup that Save has completed.
type Saved struct {
	Sum string // checksum of the head, for use in a Ref
	// DataMiB is the size of the volume's nonzero chunks. StoredMiB is the space that this backup added to the store.
	DataMiB, StoredMiB int64
	// Age is how long ago the volume's content was captured.
	Age time.Duration
}

const (
	maxRecordsPerChunk = 16      // a disk that's in use is sent in several rounds, so a chunk can arrive repeatedly
	maxKeepAliveBytes  = 4 << 20 // how much keepalive data the sender may write between two records
)

// NoSpaceError reports that a backup exceeded its space limit. The value is the limit in MiB.
type NoSpaceError int64

func (e NoSpaceError) Error() string {
	return "backup store has only " + words.Size(int64(e)) + " left"
}

// saver is the state of one Save.
type saver struct {
	volume *Volume
	SaveRequest
	sums        *chunks.List // the checksum at each position of the volume, updated as records arrive
	index       *chunkIndex  // where each chunk is stored
	ownChunks   int64        // number of chunks that this backup stored itself
	storedBytes atomic.Int64
	capturedAt  time.Time
}

// Save writes a durable backup, reusing any chunks that an earlier attempt stored. Calls with the same ID don't
// interfere with each other, and each of their results can be loaded. If Save fails, call Delete to free the space.
func (v *Volume) Save(ctx context.Context, request SaveRequest) (Saved, error) {
	s := &saver{volume: v, SaveRequest: request, sums: &chunks.List{}, index: newChunkIndex()}
	if err := s.readBase(ctx); err != nil {
		return Saved{}, err
	}

	// Apply what earlier attempts received on top of the base.
	if s.Received == nil {
		s.Received = &chunks.List{}
	}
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

// readBase loads the chunk list of the base backup, if there is one.
func (s *saver) readBase(ctx context.Context) error {
	if s.Base.ID == "" {
		return nil
	}

	_, err := s.volume.readList(ctx, s.Base, func(e entry) {
		// Only reuse chunks from backups with smaller IDs. Delete relies on that when it can't read a list.
		if e.storedBy < s.ID {
			s.sums.Set(e.index, e.sum)
			s.index.set(e.id, e.storedBy, false) // findStoredChunks checks whether it exists
		}
	})
	if err == nil || model.CodeOf(err) == model.CodeUnavailable {
		return err
	}

	// The store is available, but the base is unusable. Discard what was read, and make a full backup instead.
	s.sums = &chunks.List{}
	s.index = newChunkIndex()
	return ctx.Err()
}

// findStoredChunks lists the store to learn which chunks exist, including those that earlier attempts uploaded. It
// clears the checksums of missing chunks in s.sums, so that the sender sends them again. Chunks written with an older
// key have different names and count as missing, so a backup never depends on two keys.
func (s *saver) findStoredChunks(ctx context.Context) error {
	limit := maxChunksOfVolume(s.SizeMiB)
	err := s.volume.listChunks(ctx, limit, func(storedBy string, id objectID, bytes int64) error {
		fromEarlierAttempt := storedBy == s.ID && bytes != 0
		if !fromEarlierAttempt {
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

// addOwnChunk records a chunk that this backup stores itself, as opposed to one that it shares.
func (s *saver) addOwnChunk(id objectID) error {
	s.ownChunks++
	if s.ownChunks > maxChunksOfBackup(s.SizeMiB) {
		return fmt.Errorf("backup is more than twice the size of its volume (%s)", words.Size(s.SizeMiB))
	}
	s.index.set(id, s.ID, true)
	return nil
}

// receiveDisk runs the sender and stores its chunks. The first error stops everything.
func (s *saver) receiveDisk(ctx context.Context) error {
	group, ctx := errgroup.WithContext(ctx)
	base, baseWriter := io.Pipe()     // checksums, from this function to the sender
	stream, streamWriter := io.Pipe() // records, from the sender to this function
	context.AfterFunc(ctx, func() { streamWriter.CloseWithError(context.Cause(ctx)) })

	// Tell the sender which chunks the store already has.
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

	// Read the sender's stream and upload its chunks.
	group.Go(func() error {
		limited := &io.LimitedReader{R: stream, N: maxKeepAliveBytes}
		reader, err := chunks.NewReader(limited, s.sums, s.SizeMiB)

		// Reading records modifies s.sums, so stop the encoder first. A hostile sender may never have read the list.
		_ = baseWriter.Close()
		<-encoded
		if err != nil {
			return err
		}

		if err := s.storeRecords(ctx, group, reader, limited); err != nil {
			return err
		}
		return stream.Close()
	})
	return group.Wait()
}

// storeRecords reads the whole stream, and starts an upload in the uploads group for each new chunk. limited is the
// source that reader reads from. Its limit is reset for each record, so that a sender can't send keepalives forever.
func (s *saver) storeRecords(
	ctx context.Context, uploads *errgroup.Group, reader *chunks.Reader, limited *io.LimitedReader,
) error {
	s.SizeMiB = reader.Chunks // the volume's actual size; the request only gave an upper limit

	// Write the marker object before any chunk. It tells a concurrent Delete that this backup is in progress, so that
	// its chunks are kept.
	if err := s.put(ctx, listName(s.ID, markerName), []byte(markerName)); err != nil {
		return err
	}

	// The fixed pool of buffers limits the number of concurrent uploads.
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
		allZeros := sum == (chunks.Sum{})
		if allZeros || s.index.exists(id) {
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

// put compresses, encrypts and stores an object, unless that would exceed MaxStoredMiB.
func (s *saver) put(ctx context.Context, name string, data []byte) error {
	object := s.volume.seal(name, data)

	storedBytes := s.storedBytes.Add(spaceOf(int64(len(object))))
	if toMiB(storedBytes) > s.MaxStoredMiB {
		return NoSpaceError(s.MaxStoredMiB)
	}
	return s.volume.store.Put(ctx, s.volume.prefix+name, object)
}

// confirmChunks checks that the chunks are durable, and that none was lost to a power failure or a concurrent Delete.
func (s *saver) confirmChunks(ctx context.Context) error {
	if err := s.volume.store.Sync(ctx); err != nil {
		return err
	}

	s.index.forgetListing()
	if err := s.volume.listChunks(ctx, maxChunksOfVolume(s.SizeMiB), s.index.noteListed); err != nil {
		return err
	}

	// If the marker is gone, a concurrent Delete no longer knows to keep this backup's chunks.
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

// writeList stores the backup's chunk list. It writes the head last, so a backup that has a head is complete.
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

// writeParts stores the list's entries in parts of entriesPerPart each, and sets h.Parts and h.DataMiB.
func (s *saver) writeParts(ctx context.Context, h *head) error {
	var part []byte
	putPart := func() error {
		id := s.volume.idOf(sha256.Sum256(part))
		name := partPrefix + id.String()
		h.Parts = append(h.Parts, name)
		return s.put(ctx, listName(s.ID, name), part)
	}

	for index, sum := range s.sums.All() {
		if index >= s.SizeMiB {
			return fmt.Errorf("volume is smaller than its last backup: %w", chunks.ErrInvalid)
		}

		storedBy := s.index.storedBy(s.volume.idOf(sum))
		part = entry{index: index, sum: sum, storedBy: storedBy}.appendTo(part)
		h.DataMiB++ // a chunk is 1 MiB
		if h.DataMiB%entriesPerPart == 0 {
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
