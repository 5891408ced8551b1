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

const (
	queuedChunks  = 6   // between the network and the disk
	chunksPerSync = 256 // limits the unwritten data, behind which a sync of the Raft log would wait
	// A part leaves 2 GiB free, or a tenth of a small disk. With less, a node may refuse runs (agent/hostcheck).
	maxFillReserve = 2 << 30
)

type chunk struct {
	index int64
	data  []byte // nil: zeros
}

// fillPart applies a stream to the part whose list is base. It reads and checks chunks while it writes earlier chunks.
func (v *Volumes) fillPart(ctx context.Context, spec runtime.VolumeSpec, base *chunks.List, stream io.Reader, progress func(int64)) error {
	reader, err := chunks.NewReader(stream, base, spec.SizeMiB)
	if err != nil {
		return err
	}

	part, err := v.images.OpenFile(spec.ID+partSuffix, os.O_WRONLY|os.O_CREATE, 0o600)
	if err != nil {
		return err
	}
	defer part.Close()

	_, _ = unix.FcntlInt(part.Fd(), unix.F_SETFL, unix.O_DIRECT) // spares the page cache, if the file system can
	if err := part.Truncate(reader.Chunks * chunks.Size); err != nil {
		return err
	}

	queue := make(chan chunk, queuedChunks)
	group, ctx := errgroup.WithContext(ctx)
	group.Go(func() error { return v.writeChunks(part, queue, progress) })
	group.Go(func() error { return readChunks(ctx, reader, queue) })
	return group.Wait()
}

func readChunks(ctx context.Context, reader *chunks.Reader, queue chan<- chunk) error {
	defer close(queue)
	const buffers = queuedChunks + 2 // one is being read, and one is being written
	ring := make([]byte, buffers*chunks.Size)
	for n := 0; ctx.Err() == nil; n++ {
		data := ring[n%buffers*chunks.Size:][:chunks.Size]
		index, sum, err := reader.Next(data)
		switch {
		case errors.Is(err, io.EOF):
			return nil
		case err != nil:
			return err
		case sum == chunks.Sum{}:
			data = nil
		}

		select {
		case queue <- chunk{index, data}:
		case <-ctx.Done():
		}
	}
	return context.Cause(ctx)
}

func (v *Volumes) writeChunks(part *os.File, queue <-chan chunk, progress func(int64)) error {
	for n := 1; ; n++ {
		var stat unix.Stat_t
		if unix.Fstat(int(part.Fd()), &stat) == nil {
			progress(stat.Blocks * sectorSize / mebibyte)
		}

		next, ok := <-queue
		if !ok {
			return part.Sync()
		}

		err := v.writeChunk(part, next)
		if err == nil && n%chunksPerSync == 0 {
			err = part.Sync()
		}
		if err != nil {
			return err
		}
	}
}

func (v *Volumes) writeChunk(part *os.File, c chunk) error {
	if c.data == nil {
		err := unix.Fallocate(int(part.Fd()), unix.FALLOC_FL_PUNCH_HOLE|unix.FALLOC_FL_KEEP_SIZE, c.index*chunks.Size, chunks.Size)
		if !errors.Is(err, unix.EOPNOTSUPP) {
			return err
		}
		c.data = make([]byte, chunks.Size)
	}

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

func (v *Volumes) checkSpaceForChunk() error {
	free, total, err := diskSpace(v.dir)
	if err != nil {
		return err
	}
	if reserve := v.fillReserve(total); free-chunks.Size < reserve {
		return fmt.Errorf("%s is full (%s must stay free): %w", v.dir, words.Bytes(reserve), runtime.ErrNoSpace)
	}
	return nil
}

// fillReserve returns the bytes that a transfer leaves free on a disk of this many bytes.
func (v *Volumes) fillReserve(total int64) int64 {
	return max(v.reserveMiB*mebibyte, min(maxFillReserve, total/10))
}
