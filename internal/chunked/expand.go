package chunked

import (
	"bufio"
	"bytes"
	"errors"
	"hash/crc32"
	"io"
	"maps"
	"slices"

	"github.com/klauspost/compress/gzip"
	"github.com/zeebo/blake3"
)

// This file is the receiving side. A chunk is a gzip member whose header holds the hash of its content, and that hash
// is its ID. A reference is a header without a body, which stands for a chunk that the receiver already has. Each
// header also names a series, which is a group of files that are likely to share chunks.

// The reader from Expand can return these errors.
var (
	ErrMissing = errors.New("a reused chunk is no longer stored")
	ErrInvalid = errors.New("a chunk is corrupt, or there are too many")
)

const (
	// MaxIndexed limits the chunks in an Index. It covers about 1.5 GiB of uncompressed data.
	MaxIndexed = 1 << 15
	// maxChunks limits the number of chunks in one file, and so the work that a sender can cause.
	maxChunks = 1 << 19
)

// Index locates chunks, by ID, in files that Expand has produced.
type Index map[string]*io.SectionReader

// Add indexes the chunks of a file, and reports whether the file belongs to the series. A chunk that's already in the
// index keeps its location.
func (x Index) Add(file io.ReaderAt, series Series) bool {
	data := make([]byte, headerSize)
	offset := int64(0)
	for range MaxIndexed {
		n, _ := file.ReadAt(data, offset) // unreadable chunks are simply sent again
		h, ok := parseHeader(data[:n])
		if !ok || h.Series != series {
			break
		}

		size := int64(headerSize) + int64(h.BodySize)
		if id := h.id(); x[id] == nil && len(x) < MaxIndexed {
			x[id] = io.NewSectionReader(file, offset, size)
		}
		offset += size
	}
	return offset > 0
}

// Split divides a gzip file into parts that can be decompressed separately. A file without chunks has one part.
func Split(file io.ReaderAt, size int64) (parts []*io.SectionReader) {
	data := make([]byte, headerSize)
	for offset := int64(0); offset < size; {
		length := size - offset
		n, _ := file.ReadAt(data, offset) // the caller sees the error when it reads the part
		if h, ok := parseHeader(data[:n]); ok && len(parts) < 2*MaxIndexed {
			length = min(length, int64(headerSize)+int64(h.BodySize))
		}
		parts = append(parts, io.NewSectionReader(file, offset, length))
		offset += length
	}
	return parts
}

// IDs returns the hashes of the chunks.
func (x Index) IDs() []string { return slices.Sorted(maps.Keys(x)) }

// Expand verifies the chunks that a Writer has sent, and fills in its references. Input that doesn't start with a chunk
// passes through unchanged. find must return the stored chunk with the given ID, or nil if there is none.
func Expand(r io.Reader, find func(series Series, id string) *io.SectionReader) (io.Reader, error) {
	in := bufio.NewReader(r)
	start, err := in.Peek(headerSize)
	if err != nil && !errors.Is(err, io.EOF) {
		return nil, err
	}

	h, ok := parseHeader(start)
	if !ok {
		return in, nil
	}
	return &expander{in: in, series: h.Series, find: find, buffer: make([]byte, headerSize+maxBody)}, nil
}

// expander is the reader that Expand returns. It processes one chunk at a time.
type expander struct {
	in     io.Reader
	series Series
	find   func(Series, string) *io.SectionReader
	buffer []byte      // holds the current chunk
	unread []byte      // the part of the current chunk that Read hasn't returned yet
	count  int         // number of chunks read so far
	plain  gzip.Reader // decompresses a chunk to verify its hash
}

func (e *expander) Read(p []byte) (n int, err error) {
	if len(e.unread) == 0 {
		e.unread, err = e.next()
	}
	if errors.Is(err, io.ErrUnexpectedEOF) {
		err = ErrInvalid
	}
	n = copy(p, e.unread)
	e.unread = e.unread[n:]
	return n, err
}

// next returns the next gzip member.
func (e *expander) next() ([]byte, error) {
	if _, err := io.ReadFull(e.in, e.buffer[:headerSize]); err != nil {
		return nil, err
	}

	e.count++
	h, ok := parseHeader(e.buffer)
	if !ok || e.count > maxChunks {
		return nil, ErrInvalid
	}
	if h.BodySize == 0 { // a reference
		return e.load(h.id())
	}

	member := e.buffer[:headerSize+int(h.BodySize)]
	_, err := io.ReadFull(e.in, member[headerSize:])
	if errors.Is(err, io.EOF) {
		return nil, ErrInvalid
	}
	if err != nil {
		return nil, err
	}

	// Verify the hash. A chunk that is stored under the wrong hash would corrupt the later files that refer to it.
	if err := e.plain.Reset(bytes.NewReader(member)); err != nil {
		return nil, ErrInvalid
	}
	sum := blake3.New()
	_, err = io.CopyN(sum, &e.plain, maxChunk+1) // a valid chunk hits EOF before this limit
	if !errors.Is(err, io.EOF) || !bytes.Equal(sum.Sum(nil), h.Sum[:]) {
		return nil, ErrInvalid
	}
	return member, nil
}

// load returns the stored gzip member for a reference. A chunk that is unreadable or corrupt counts as missing.
func (e *expander) load(id string) ([]byte, error) {
	stored := e.find(e.series, id)
	if stored == nil {
		return nil, ErrMissing
	}

	member := e.buffer[:stored.Size()]
	n, _ := stored.ReadAt(member, 0) // an error shows up as a short read
	if n < len(member) {
		return nil, ErrMissing
	}

	h, ok := parseHeader(member)
	if !ok || crc32.ChecksumIEEE(member[headerSize:]) != h.BodyCRC {
		return nil, ErrMissing
	}
	return member, nil
}
