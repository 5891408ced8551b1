// Package chunks describes a volume's disk image as a list of BLAKE3 chunk hashes, and implements a stream format that
// carries only the chunks that differ between two images. Volume moves, backups and restores all use it.
package chunks

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"iter"
	"maps"
	"slices"

	"github.com/zeebo/blake3"
)

// Size is the size of a chunk in bytes. It's 1 MiB, so a size in MiB is also a number of chunks.
const Size = 1 << 20

// ErrInvalid means that a list or stream is corrupt, or larger than allowed.
var ErrInvalid = errors.New("data is corrupt")

// Sum is the BLAKE3 hash of a chunk. The zero value stands for a chunk of zeros. BLAKE3 was chosen because SHA-256
// would take a third of a volume move's CPU time on processors without SHA instructions.
type Sum [32]byte

var zeros [Size]byte

// SumOf returns the sum of a chunk. Empty data stands for a chunk of zeros.
func SumOf(data []byte) Sum {
	if len(data) == 0 || bytes.Equal(data, zeros[:]) {
		return Sum{}
	}
	return blake3.Sum256(data)
}

// pageLength is how many sums a List allocates at a time.
const pageLength = 256

// List holds a Sum for each chunk of an image. It uses 32 MiB of memory per TiB of data, and none for empty regions.
// The zero value describes an image that is all zeros. A List isn't safe for concurrent use.
type List struct {
	pages map[int64]*[pageLength]Sum
}

// Get returns the sum of a chunk.
func (l *List) Get(index int64) Sum {
	if page := l.pages[index/pageLength]; page != nil {
		return page[index%pageLength]
	}
	return Sum{}
}

// Set changes the sum of a chunk.
func (l *List) Set(index int64, sum Sum) {
	if l.Get(index) == sum {
		return
	}
	if l.pages == nil {
		l.pages = map[int64]*[pageLength]Sum{}
	}

	pageIndex := index / pageLength
	if l.pages[pageIndex] == nil {
		l.pages[pageIndex] = new([pageLength]Sum)
	}
	l.pages[pageIndex][index%pageLength] = sum
}

// All yields the index and sum of each chunk that contains data, in ascending order.
func (l *List) All() iter.Seq2[int64, Sum] {
	return func(yield func(int64, Sum) bool) {
		for _, pageIndex := range slices.Sorted(maps.Keys(l.pages)) {
			for i, sum := range l.pages[pageIndex] {
				if sum == (Sum{}) {
					continue
				}
				if !yield(pageIndex*pageLength+int64(i), sum) {
					return
				}
			}
		}
	}
}

// entry is an element of an encoded list, and the header of a record in a stream. Index is encoded as big-endian.
type entry struct {
	Index int64
	Sum   Sum
}

// endIndex marks the last entry of a list or stream.
const endIndex = -1

func (e entry) write(w io.Writer) error { return binary.Write(w, binary.BigEndian, e) }

// readEntry reads an entry and checks that its index is valid for an image with the given number of chunks.
func readEntry(r io.Reader, chunks int64) (e entry, err error) {
	if err := binary.Read(r, binary.BigEndian, &e); err != nil {
		return e, noEOF(err)
	}
	if e.Index < endIndex || e.Index >= chunks {
		return e, fmt.Errorf("chunk %d is out of range (volume has %d): %w", e.Index, chunks, ErrInvalid)
	}
	return e, nil
}

func noEOF(err error) error {
	if errors.Is(err, io.EOF) {
		return io.ErrUnexpectedEOF
	}
	return err
}

// Encode writes an entry for each chunk that contains data, followed by an end marker.
func (l *List) Encode(w io.Writer) error {
	out := bufio.NewWriterSize(w, 64<<10)
	for index, sum := range l.All() {
		if err := (entry{index, sum}).write(out); err != nil {
			return err
		}
	}
	return errors.Join(entry{Index: endIndex}.write(out), out.Flush())
}

// Sum returns the BLAKE3 sum of the encoded list, which identifies the content of the image.
func (l *List) Sum() Sum {
	h := blake3.New()
	_ = l.Encode(h) // a hash never fails
	return Sum(h.Sum(nil))
}

// Decode reads the encoded list of an image with at most maxChunks chunks. It may read beyond the end of the list.
func Decode(r io.Reader, maxChunks int64) (*List, error) {
	l := &List{}
	in := bufio.NewReaderSize(r, 64<<10)
	next := int64(0)
	for {
		e, err := readEntry(in, maxChunks)
		if err != nil {
			return nil, err
		}
		if e.Index == endIndex {
			return l, nil
		}
		if e.Index < next {
			return nil, fmt.Errorf("chunk %d is out of order: %w", e.Index, ErrInvalid)
		}

		l.Set(e.Index, e.Sum)
		next = e.Index + 1
	}
}
