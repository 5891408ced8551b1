package code

import (
	"bufio"
	"errors"
	"fmt"
	"hash/maphash"
	"io"
	"os"

	"github.com/klauspost/compress/gzip"

	"berth/internal/chunked"
	"berth/model"
)

// seed never leaves this process, so users can't craft collisions.
var seed = maphash.MakeSeed()

// archive reads a gzipped tar archive, and can skip chunks without decompressing them.
type archive struct {
	id     string // depends only on the content
	chunks []*io.SectionReader
	sums   []uint64 // of the compressed chunks; the hashes in their headers aren't trusted

	next     int           // first chunk that hasn't been opened
	plain    *bufio.Reader // the rest of the open chunk
	inflater gzip.Reader
	position int64 // bytes that Read has returned
}

func scan(file *os.File) (*archive, error) {
	info, err := file.Stat()
	if err != nil {
		return nil, err
	}
	if info.Size() > model.MaxUploadBytes {
		return nil, fmt.Errorf("%w: too large", ErrUnshareable)
	}

	a := &archive{chunks: chunked.Split(file, info.Size()), plain: bufio.NewReader(io.MultiReader())}
	var hash maphash.Hash
	buffer := make([]byte, 64<<10)
	for _, chunk := range a.chunks {
		hash.SetSeed(seed)
		if _, err := io.CopyBuffer(&hash, io.NewSectionReader(chunk, 0, chunk.Size()), buffer); err != nil {
			return nil, err
		}
		a.sums = append(a.sums, hash.Sum64())
	}

	a.id = fmt.Sprintf("%x", a.sums)
	return a, nil
}

// isBetweenChunks reports whether the open chunk has been read completely, and its checksum matched.
func (a *archive) isBetweenChunks() bool {
	_, err := a.plain.Peek(1)
	return errors.Is(err, io.EOF)
}

// Read never returns io.EOF, because a tar archive has an end marker.
func (a *archive) Read(p []byte) (n int, err error) {
	for a.isBetweenChunks() {
		if a.next == len(a.chunks) {
			return 0, fmt.Errorf("%w: truncated", ErrUnshareable)
		}
		if err := a.inflater.Reset(a.chunks[a.next]); err != nil {
			return 0, fmt.Errorf("%w: %s", ErrUnshareable, err.Error())
		}
		a.plain.Reset(&a.inflater)
		a.next++
	}

	if n, err = a.plain.Read(p); err != nil {
		return n, fmt.Errorf("%w: %s", ErrUnshareable, err.Error())
	}

	a.position += int64(n)
	return n, nil
}

// finish verifies the chunk that has the end marker.
func (a *archive) finish() error {
	const maxPadding = 1 << 20
	if _, err := a.plain.Discard(maxPadding); !errors.Is(err, io.EOF) {
		return fmt.Errorf("%w: invalid end", ErrUnshareable)
	}
	return nil
}
