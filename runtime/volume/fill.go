package volume

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sys/unix"

	"berth/internal/chunks"
	"berth/internal/words"
	"berth/runtime"
)

// This file writes the data of a volume that's arriving from another node. The data comes as a stream of 1 MiB chunks,
// and goes into the volume's "part": an incomplete image file, which finishPart later turns into the volume.

const (
	// queuedChunks is the number of chunks that are buffered between the network and the disk.
	queuedChunks = 6

	// chunksPerSync is the number of chunks to write between syncs. It limits the amount of unflushed data, which would
	// delay syncs of the Raft log on the same disk.
	chunksPerSync = 256

	// maxFillReserve is the number of bytes that a transfer leaves free, or a tenth of the disk if that's less. With
	// less free space, a node may refuse to start workloads (see agent/hostcheck).
	maxFillReserve = 2 << 30
)

type chunk struct {
	index int64
	data  []byte // nil if the chunk is all zeros
}

// fillPart writes the chunks in a stream to a volume's part. base lists the chunks that the part already has. Reading
// and verifying chunks overlaps with writing earlier ones.
func (v *Volumes) fillPart(
	ctx context.Context, spec runtime.VolumeSpec, base *chunks.List, stream io.Reader, progress func(int64),
) error {
	reader, err := chunks.NewReader(stream, base, spec.SizeMiB)
	if err != nil {
		return err
	}

	part, err := v.images.OpenFile(spec.ID+partSuffix, os.O_WRONLY|os.O_CREATE, 0o600)
	if err != nil {
		return err
	}
	defer part.Close()

	// Bypass the page cache if the filesystem allows it.
	_, _ = unix.FcntlInt(part.Fd(), unix.F_SETFL, unix.O_DIRECT)

	if err := part.Truncate(reader.Chunks * chunks.Size); err != nil {
		return err
	}

	queue := make(chan chunk, queuedChunks)
	group, ctx := errgroup.WithContext(ctx)
	group.Go(func() error { return v.writeChunks(part, queue, progress) })
	group.Go(func() error { return readChunks(ctx, reader, queue) })
	return group.Wait()
}

// readChunks feeds the chunks of a stream into queue, and closes it when it's done.
func readChunks(ctx context.Context, reader *chunks.Reader, queue chan<- chunk) error {
	defer close(queue)

	// Buffers are reused in rotation. Besides the queued ones, one is being read and one is being written.
	const buffers = queuedChunks + 2
	ring := make([]byte, buffers*chunks.Size)

	for count := 0; ctx.Err() == nil; count++ {
		start := (count % buffers) * chunks.Size
		data := ring[start : start+chunks.Size]

		index, sum, err := reader.Next(data)
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return err
		}
		if sum == (chunks.Sum{}) { // the zero Sum stands for a chunk of zeros
			data = nil
		}

		select {
		case queue <- chunk{index, data}:
		case <-ctx.Done():
		}
	}
	return context.Cause(ctx)
}

// writeChunks writes the chunks from queue to a part. It reports the part's disk usage, in MiB, as its progress.
func (v *Volumes) writeChunks(part *os.File, queue <-chan chunk, progress func(int64)) error {
	for count := 1; ; count++ {
		var stat unix.Stat_t
		if err := unix.Fstat(int(part.Fd()), &stat); err == nil {
			progress(stat.Blocks * sectorSize / mebibyte)
		}

		next, ok := <-queue
		if !ok {
			return part.Sync()
		}

		if err := v.writeChunk(part, next); err != nil {
			return err
		}
		if count%chunksPerSync == 0 {
			if err := part.Sync(); err != nil {
				return err
			}
		}
	}
}

func (v *Volumes) writeChunk(part *os.File, c chunk) error {
	// A chunk of zeros becomes a hole, if the filesystem supports that.
	if c.data == nil {
		err := unix.Fallocate(int(part.Fd()), punchHole, c.index*chunks.Size, chunks.Size)
		if !errors.Is(err, unix.EOPNOTSUPP) {
			return err
		}
		c.data = make([]byte, chunks.Size)
	}

	// If the disk is full, delete the temporary copies of backups in progress. Those backups are retried later.
	err := v.checkSpaceForChunk()
	if errors.Is(err, runtime.ErrNoSpace) {
		v.live.EvictStaged()
		err = v.checkSpaceForChunk()
	}
	if err != nil {
		return err
	}

	_, err = part.WriteAt(c.data, c.index*chunks.Size)
	return err
}

// checkSpaceForChunk returns ErrNoSpace if writing one more chunk would leave less free space than fillReserve.
func (v *Volumes) checkSpaceForChunk() error {
	free, total, err := diskSpace(v.dir)
	if err != nil {
		return err
	}

	reserve := v.fillReserve(total)
	if free-chunks.Size < reserve {
		return fmt.Errorf("%s is full (%s must stay free): %w", v.dir, words.Bytes(reserve), runtime.ErrNoSpace)
	}
	return nil
}

// fillReserve returns how many bytes a transfer must leave free on a disk whose size is total bytes.
func (v *Volumes) fillReserve(total int64) int64 {
	return max(v.reserveMiB*mebibyte, min(maxFillReserve, total/10))
}
