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

// seed is the seed for hashing chunks. It never leaves this process, so users can't craft collisions.
var seed = maphash.MakeSeed()

// archive reads a gzipped tar archive that's made of separately compressed chunks. It can skip chunks without
// decompressing them.
type archive struct {
	id     string // identifies the content; derived from sums
	chunks []*io.SectionReader
	// sums holds a hash of each compressed chunk. The hashes in the chunks' own headers come from the user, so they
	// can't be trusted.
	sums []uint64

	next     int           // index of the first chunk that hasn't been opened
	plain    *bufio.Reader // the rest of the open chunk, decompressed
	inflater gzip.Reader
	position int64 // number of bytes that Read has returned
}

// scan splits an archive file into chunks and hashes them.
func scan(file *os.File) (*archive, error) {
	info, err := file.Stat()
	if err != nil {
		return nil, err
	}
	if info.Size() > model.MaxUploadBytes {
		return nil, fmt.Errorf("%w: too large", ErrUnshareable)
	}

	// plain starts out empty, so the first Read opens the first chunk.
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

// isBetweenChunks reports whether the open chunk has been read completely and its checksum matched. The gzip reader
// returns io.EOF only if both are true.
func (a *archive) isBetweenChunks() bool {
	_, err := a.plain.Peek(1)
	return errors.Is(err, io.EOF)
}

// Read reads decompressed data. It never returns io.EOF: a tar archive has its own end marker, so running out of data
// means that the archive is truncated.
func (a *archive) Read(p []byte) (int, error) {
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

	n, err := a.plain.Read(p)
	if err != nil {
		return n, fmt.Errorf("%w: %s", ErrUnshareable, err.Error())
	}
	a.position += int64(n)
	return n, nil
}

// finish reads the rest of the chunk that contains tar's end marker, to verify its checksum.
func (a *archive) finish() error {
	const maxPadding = 1 << 20
	if _, err := a.plain.Discard(maxPadding); !errors.Is(err, io.EOF) {
		return fmt.Errorf("%w: invalid end", ErrUnshareable)
	}
	return nil
}
