package chunks

import (
	"encoding/binary"
	"fmt"
	"io"
	"time"
)

// A stream updates the receiver's copy of a disk image by sending only the chunks that differ. Both sides start from
// the same base, which is the List of chunk hashes that describes the receiver's copy.
//
// The stream starts with the image's chunk count (8 bytes, big-endian). Each record after that is an entry (a chunk's
// index and hash), followed by the chunk's data unless it's all zeros. A later record for the same chunk replaces an
// earlier one. The last entry has the index endIndex and holds the Sum of the resulting list, so the receiver can
// detect a missing record or a sender that assumed a different base.

// These entries are signals that carry no chunk. They also have the index endIndex, but their special Sum values tell
// them apart from the last entry.
var (
	keepAliveEntry = entry{Index: endIndex}
	capturedEntry  = entry{Index: endIndex, Sum: Sum{1}}
)

// Writer writes a stream. It isn't safe for concurrent use.
type Writer struct {
	to   io.Writer
	list *List // what the receiver has after the records sent so far
}

// NewWriter starts a stream for an image with the given number of chunks. base lists what the receiver already has,
// and the Writer updates it with each record.
func NewWriter(to io.Writer, base *List, chunks int64) (*Writer, error) {
	return &Writer{to, base}, binary.Write(to, binary.BigEndian, chunks)
}

// Put sends a chunk, unless the receiver already has it. sum must be SumOf(data).
func (w *Writer) Put(index int64, sum Sum, data []byte) error {
	if w.list.Get(index) == sum {
		return nil
	}
	w.list.Set(index, sum)

	if err := (entry{index, sum}).write(w.to); err != nil {
		return err
	}
	if sum == (Sum{}) {
		return nil // a chunk of zeros needs no data
	}
	_, err := w.to.Write(data)
	return err
}

// KeepAlive tells the receiver that the sender is still working, even though it has had nothing to send for a while.
func (w *Writer) KeepAlive() error { return keepAliveEntry.write(w.to) }

// Captured tells the receiver that the stream represents the image as it is now. The sender reads the remaining chunks
// from a copy, so later changes to the image don't affect them.
func (w *Writer) Captured() error { return capturedEntry.write(w.to) }

// Finish tells the receiver that it now has the whole image.
func (w *Writer) Finish() error { return entry{endIndex, w.list.Sum()}.write(w.to) }

// Reader reads and checks a stream.
type Reader struct {
	// Chunks is the number of chunks in the image.
	Chunks int64
	// CapturedAt is when the Reader received the marker from Writer.Captured, or zero if it hasn't.
	CapturedAt time.Time

	from io.Reader
	list *List // the base, updated with the records read so far
}

// NewReader starts reading a stream for an image with at most maxChunks chunks. The Reader updates base with each
// record.
func NewReader(from io.Reader, base *List, maxChunks int64) (*Reader, error) {
	r := &Reader{from: from, list: base}
	if err := binary.Read(from, binary.BigEndian, &r.Chunks); err != nil {
		return nil, noEOF(err)
	}
	if r.Chunks < 1 || r.Chunks > maxChunks {
		return nil, fmt.Errorf("volume has %d chunks (max %d): %w", r.Chunks, maxChunks, ErrInvalid)
	}
	return r, nil
}

// Next reads the next chunk into buffer, which must hold Size bytes. For a chunk of zeros, sum is zero and buffer is
// left unchanged. Next returns io.EOF only after a complete, valid stream, and io.ErrUnexpectedEOF if it was truncated.
func (r *Reader) Next(buffer []byte) (index int64, sum Sum, err error) {
	e, err := readEntry(r.from, r.Chunks)
	for err == nil && (e == keepAliveEntry || e == capturedEntry) {
		if e == capturedEntry {
			r.CapturedAt = time.Now()
		}
		e, err = readEntry(r.from, r.Chunks)
	}
	if err != nil {
		return 0, sum, err
	}

	// The last entry holds the checksum of the whole list.
	if e.Index == endIndex {
		if e.Sum != r.list.Sum() {
			return 0, sum, fmt.Errorf("volume checksum mismatch: %w", ErrInvalid)
		}
		return 0, sum, io.EOF
	}

	// The chunk's data follows, unless it's all zeros.
	if e.Sum != (Sum{}) {
		if _, err := io.ReadFull(r.from, buffer[:Size]); err != nil {
			return 0, sum, noEOF(err)
		}
		if SumOf(buffer[:Size]) != e.Sum {
			return 0, sum, fmt.Errorf("checksum mismatch in chunk %d: %w", e.Index, ErrInvalid)
		}
	}

	r.list.Set(e.Index, e.Sum)
	return e.Index, e.Sum, nil
}
