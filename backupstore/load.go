package backupstore

import (
	"context"
	"io"
	"math/rand/v2"
	"os"
	"sync"

	"berth/internal/chunks"
)

// Load restores a volume from the backup ref. base lists the checksums of the 1 MiB chunks that are already on the
// receiver's disk, and Load writes only the chunks that differ to stream, in the format of package chunks. It
// modifies base.
func (v *Volume) Load(ctx context.Context, ref Ref, base *chunks.List, stream io.Writer) error {
	h, err := v.readHead(ctx, ref)
	if err != nil {
		return err
	}

	out, err := chunks.NewWriter(stream, base, h.SizeMiB)
	if err != nil {
		return err
	}

	// Send the chunks that differ from the receiver's, and note which positions in the backup hold data.
	hasData := make([]bool, h.SizeMiB) // indexed by chunk
	isNeeded := func(e entry) bool {
		hasData[e.index] = true
		return base.Get(e.index) != e.sum
	}

	if err := v.readChunks(ctx, ref.ID, h, isNeeded, out.Put); err != nil {
		return err
	}

	// Zero the receiver's chunks wherever the backup has no data.
	for index := range base.All() {
		if index >= h.SizeMiB || !hasData[index] {
			if err := out.Put(index, chunks.Sum{}, nil); err != nil {
				return err
			}
		}
	}
	return out.Finish()
}

// Extract writes a backup to image, which must be an empty file. Chunks that are all zeros become holes.
func (v *Volume) Extract(ctx context.Context, ref Ref, image *os.File) error {
	h, err := v.readHead(ctx, ref)
	if err != nil {
		return err
	}
	if err := image.Truncate(h.SizeMiB * chunks.Size); err != nil {
		return err
	}

	everyChunk := func(entry) bool { return true }
	return v.readChunks(ctx, ref.ID, h, everyChunk, func(index int64, _ chunks.Sum, data []byte) error {
		_, err := image.WriteAt(data, index*chunks.Size)
		return err
	})
}

// download is a chunk that's being fetched from the store.
type download struct {
	entry
	done sync.WaitGroup
	data []byte
	err  error
}

// readChunks downloads the chunks of a backup for which isNeeded returns true, in parallel, and passes them to visit.
// Both callbacks run in index order, in the caller's goroutine.
func (v *Volume) readChunks(
	ctx context.Context, backupID string, h *head,
	isNeeded func(entry) bool, visit func(int64, chunks.Sum, []byte) error,
) error {
	ctx, cancel := context.WithCancel(ctx)
	var queue []*download // started but not yet visited, oldest first
	defer func() {
		cancel()
		for _, d := range queue {
			d.done.Wait()
		}
	}()

	// shortenQueue waits for the oldest downloads and visits them, until at most length remain.
	shortenQueue := func(length int) error {
		for len(queue) > length {
			d := queue[0]
			queue = queue[1:]

			d.done.Wait()
			if d.err != nil {
				return d.err
			}
			if err := visit(d.index, d.sum, d.data); err != nil {
				return err
			}
		}
		return nil
	}

	err := v.readEntries(ctx, backupID, h, func(e entry) error {
		if isNeeded(e) {
			d := &download{entry: e}
			d.done.Go(func() { d.data, d.err = v.get(ctx, chunkName(e.storedBy, e.id)) })
			queue = append(queue, d)
		}
		return shortenQueue(parallelRequests - 1)
	})
	if err != nil {
		return err
	}
	return shortenQueue(0)
}

// checkedChunks is the number of chunks that Check reads.
const checkedChunks = 16

// Check verifies a backup without downloading all of it. It reads the backup's list of chunks, makes sure that they all
// exist, and reads a few random ones.
func (v *Volume) Check(ctx context.Context, ref Ref) error {
	index := newChunkIndex()
	// Each chunk starts out as missing, until the listing below finds it.
	h, err := v.readList(ctx, ref, func(e entry) { index.set(e.id, e.storedBy, false) })
	if err != nil {
		return err
	}
	if err := v.listChunks(ctx, maxChunksOfVolume(h.SizeMiB), index.noteListed); err != nil {
		return err
	}

	// Pick a uniform sample in one pass, by choosing each chunk with a probability of wanted/left.
	wanted := checkedChunks
	left := len(index.places)
	for id := range index.places {
		// Also read any chunk that's missing from the listing, so that a faulty listing can't fail a good backup.
		if rand.IntN(left) < wanted || !index.exists(id) {
			if _, err := v.get(ctx, chunkName(index.storedBy(id), id)); err != nil {
				return err
			}
			wanted--
		}
		left--
	}
	return nil
}
