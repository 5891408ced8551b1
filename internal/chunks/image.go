//go:build linux

package chunks

import (
	"context"
	"errors"
	"fmt"
	"io"
	"iter"
	"os"
	"time"

	"golang.org/x/sys/unix"
)

const (
	// readAhead is how many chunks are read and hashed concurrently.
	readAhead = 6
	// KeepAliveInterval is how often a sender that is making progress calls Writer.KeepAlive.
	KeepAliveInterval = 5 * time.Second
)

// Image reads a volume's image file in chunks of Size bytes, bypassing the page cache if the filesystem allows it.
// It's safe for concurrent use.
type Image struct {
	// Chunks is the number of chunks in the file.
	Chunks int64

	file *os.File
}

// OpenImage opens an image file. It returns ErrInvalid if the file isn't a whole number of chunks.
func OpenImage(path string) (*Image, error) {
	file, err := os.OpenFile(path, os.O_RDONLY|unix.O_DIRECT, 0)
	if errors.Is(err, unix.EINVAL) { // the filesystem doesn't support O_DIRECT
		file, err = os.Open(path)
	}
	if err != nil {
		return nil, err
	}

	size, err := file.Seek(0, io.SeekEnd)
	if err != nil {
		return nil, errors.Join(err, file.Close())
	}
	if size%Size != 0 {
		err := fmt.Errorf("size of %s (%d bytes) isn't a multiple of 1 MiB: %w", path, size, ErrInvalid)
		return nil, errors.Join(err, file.Close())
	}
	return &Image{Chunks: size / Size, file: file}, nil
}

// Close closes the file.
func (m *Image) Close() error { return m.file.Close() }

// Read reads the chunk at index. The buffer must be page-aligned, as the result of make([]byte, Size) is.
func (m *Image) Read(index int64, buffer []byte) error {
	_, err := m.file.ReadAt(buffer[:Size], index*Size)
	return noEOF(err)
}

// List reads the whole image and returns the hashes of its chunks.
func (m *Image) List(ctx context.Context) (*List, error) {
	list := &List{}
	return list, m.Scan(ctx, m.allIndexes, func(index int64, sum Sum, _ []byte) error {
		list.Set(index, sum)
		return nil
	})
}

// Send writes a complete stream of the chunks that the receiver lacks. base lists the chunks that it already has.
func (m *Image) Send(ctx context.Context, base *List, to io.Writer) error {
	w, err := NewWriter(to, base, m.Chunks)
	if err != nil {
		return err
	}
	if err := m.sendChunks(ctx, w, m.allIndexes); err != nil {
		return err
	}
	return w.Finish()
}

// sendChunks reads the chunks at indexes, which must be in ascending order, and sends those that the receiver lacks.
func (m *Image) sendChunks(ctx context.Context, w *Writer, indexes iter.Seq[int64]) error {
	lastKeepAlive := time.Now()
	return m.Scan(ctx, indexes, func(index int64, sum Sum, data []byte) error {
		if err := w.Put(index, sum, data); err != nil {
			return err
		}

		if time.Since(lastKeepAlive) < KeepAliveInterval {
			return nil
		}
		lastKeepAlive = time.Now()
		return w.KeepAlive()
	})
}

func (m *Image) allIndexes(yield func(int64) bool) {
	for index := range m.Chunks {
		if !yield(index) {
			return
		}
	}
}

// pendingRead is a chunk that a goroutine reads and hashes.
type pendingRead struct {
	index int64
	sum   Sum
	data  []byte
	done  chan error
}

// Scan calls visit for each index, on the caller's goroutine. The indexes must be in ascending order. Chunks with data
// are visited in that order, but holes may be visited early. data is nil for a hole, and is valid only during the call.
func (m *Image) Scan(
	ctx context.Context, indexes iter.Seq[int64], visit func(index int64, sum Sum, data []byte) error,
) (err error) {
	var queue []*pendingRead // reads in progress, oldest first

	// finishOldest waits for the oldest read, visits it unless the scan has failed, and returns its buffer for reuse.
	finishOldest := func() (buffer []byte) {
		r := queue[0]
		queue = queue[1:]

		readErr := <-r.done
		if err == nil {
			err = readErr
		}
		if err == nil {
			err = visit(r.index, r.sum, r.data)
		}
		return r.data
	}

	nextData := int64(-1) // index of the next chunk that may contain data
	for index := range indexes {
		if index > nextData {
			nextData = m.findData(index)
		}

		switch {
		case ctx.Err() != nil:
			err = context.Cause(ctx)
		case index < nextData: // a hole
			err = visit(index, Sum{}, nil)
		case len(queue) < readAhead:
			queue = append(queue, m.startRead(index, make([]byte, Size)))
		default: // the queue is full
			buffer := finishOldest()
			queue = append(queue, m.startRead(index, buffer))
		}

		if err != nil {
			break
		}
	}

	// Wait for the remaining reads, even after an error.
	for len(queue) > 0 {
		finishOldest()
	}
	return err
}

func (m *Image) startRead(index int64, buffer []byte) *pendingRead {
	r := &pendingRead{index: index, data: buffer, done: make(chan error, 1)}
	go func() {
		err := m.Read(index, buffer)
		r.sum = SumOf(buffer)
		r.done <- err
	}()
	return r
}

// findData returns the index of the first chunk at or after from that may contain data. It skips holes and
// preallocated space.
func (m *Image) findData(from int64) int64 {
	offset, err := m.file.Seek(from*Size, unix.SEEK_DATA)
	switch {
	case errors.Is(err, unix.ENXIO): // the rest of the file has no data
		return m.Chunks
	case err != nil: // assume that the chunk has data
		return from
	}
	return offset / Size
}
