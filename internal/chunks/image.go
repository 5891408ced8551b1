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
	readAhead = 6 // chunks that are read and hashed at the same time
	// KeepAliveInterval is the time between two calls of Writer.KeepAlive by a sender that makes progress.
	KeepAliveInterval = 5 * time.Second
)

// Image reads the chunks of an image file, without the page cache if the file system allows that. It is safe for concurrent use.
type Image struct {
	Chunks int64

	file *os.File
}

// OpenImage opens an image file. The error is ErrInvalid if the file ends inside a chunk.
func OpenImage(path string) (*Image, error) {
	file, err := os.OpenFile(path, os.O_RDONLY|unix.O_DIRECT, 0)
	if errors.Is(err, unix.EINVAL) {
		file, err = os.Open(path)
	}
	if err != nil {
		return nil, err
	}

	size, err := file.Seek(0, io.SeekEnd)
	if err == nil && size%Size != 0 {
		err = fmt.Errorf("size of %s (%d bytes) isn't a multiple of 1 MiB: %w", path, size, ErrInvalid)
	}
	if err != nil {
		return nil, errors.Join(err, file.Close())
	}
	return &Image{size / Size, file}, nil
}

// Close closes the file.
func (m *Image) Close() error { return m.file.Close() }

// Read reads a chunk. The buffer must begin at a page of memory, as the result of make([]byte, Size) does.
func (m *Image) Read(index int64, buffer []byte) error {
	_, err := m.file.ReadAt(buffer[:Size], index*Size)
	return unexpectedEnd(err)
}

// List reads the whole image and returns its list.
func (m *Image) List(ctx context.Context) (*List, error) {
	list := &List{}
	return list, m.Scan(ctx, m.allIndexes, func(index int64, sum Sum, _ []byte) error {
		list.Set(index, sum)
		return nil
	})
}

// Send writes a whole stream, which changes base into the list of the image.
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

// sendChunks reads some chunks, and sends those that the receiver lacks. The indexes must ascend.
func (m *Image) sendChunks(ctx context.Context, w *Writer, indexes iter.Seq[int64]) error {
	last := time.Now()
	return m.Scan(ctx, indexes, func(index int64, sum Sum, data []byte) error {
		if err := w.Put(index, sum, data); err != nil || time.Since(last) < KeepAliveInterval {
			return err
		}
		last = time.Now()
		return w.KeepAlive()
	})
}

func (m *Image) allIndexes(yield func(int64) bool) {
	for index := int64(0); index < m.Chunks && yield(index); {
		index++
	}
}

// pendingRead is a chunk that a goroutine reads and hashes.
type pendingRead struct {
	index int64
	sum   Sum
	data  []byte
	done  chan error
}

// Scan calls visit for each index, in the goroutine of the caller. The indexes must ascend, and the chunks with data come
// in that order. data is valid only during the call, and is nil for a hole.
func (m *Image) Scan(ctx context.Context, indexes iter.Seq[int64], visit func(index int64, sum Sum, data []byte) error) (err error) {
	var queue []*pendingRead
	finishOldest := func() (buffer []byte) {
		r := queue[0]
		queue = queue[1:]
		if readErr := <-r.done; err == nil {
			err = readErr
		}
		if err == nil {
			err = visit(r.index, r.sum, r.data)
		}
		return r.data
	}

	nextData := int64(-1)
	for index := range indexes {
		if index > nextData {
			nextData = m.findData(index)
		}

		switch {
		case ctx.Err() != nil:
			err = context.Cause(ctx)
		case index < nextData:
			err = visit(index, Sum{}, nil)
		case len(queue) < readAhead:
			queue = append(queue, m.startRead(index, make([]byte, Size)))
		default:
			buffer := finishOldest()
			queue = append(queue, m.startRead(index, buffer))
		}

		if err != nil {
			break
		}
	}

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

// findData returns the first chunk from an index on that may have data. It skips holes, and space that is only reserved.
func (m *Image) findData(from int64) int64 {
	offset, err := m.file.Seek(from*Size, unix.SEEK_DATA)
	switch {
	case errors.Is(err, unix.ENXIO):
		return m.Chunks
	case err != nil:
		return from
	}
	return offset / Size
}
