package chunks

import (
	"encoding/binary"
	"fmt"
	"io"
	"time"
)

// A stream begins with the number of chunks of the image (8 bytes, big-endian). Each record is an entry, followed by the
// chunk unless it has only zeros. A later record of a chunk replaces an earlier one. The last entry has the Sum of the
// resulting list, so the receiver notices a missing record, and a sender that has assumed another base.

// These entries carry no chunk, and don't end the stream.
var (
	keepAliveEntry = entry{Index: endIndex}
	capturedEntry  = entry{Index: endIndex, Sum: Sum{1}}
)

// Writer writes a stream. It isn't safe for concurrent use.
type Writer struct {
	to   io.Writer
	list *List
}

// NewWriter begins the stream of an image with a number of chunks. base is the list that the receiver has; the Writer
// changes base with each record.
func NewWriter(to io.Writer, base *List, chunks int64) (*Writer, error) {
	return &Writer{to, base}, binary.Write(to, binary.BigEndian, chunks)
}

// Put sends a chunk, unless the receiver has it. sum is SumOf(data).
func (w *Writer) Put(index int64, sum Sum, data []byte) error {
	if w.list.Get(index) == sum {
		return nil
	}
	w.list.Set(index, sum)
	err := entry{index, sum}.write(w.to)
	if err == nil && sum != (Sum{}) {
		_, err = w.to.Write(data)
	}
	return err
}

// KeepAlive shows the receiver that the sender works, although it has found no change for some time.
func (w *Writer) KeepAlive() error { return keepAliveEntry.write(w.to) }

// Captured states that the stream has the image as it is now. The remaining records come from a copy, so the image may
// change while they're sent.
func (w *Writer) Captured() error { return capturedEntry.write(w.to) }

// Finish states that the receiver has the whole image now.
func (w *Writer) Finish() error { return entry{endIndex, w.list.Sum()}.write(w.to) }

// Reader reads and checks a stream.
type Reader struct {
	Chunks int64 // of the image
	// CapturedAt is when the Reader got the sender's call of Writer.Captured. It's zero if there was none.
	CapturedAt time.Time

	from io.Reader
	list *List
}

// NewReader begins to read the stream of an image with at most maxChunks chunks. The Reader changes base with each record.
func NewReader(from io.Reader, base *List, maxChunks int64) (*Reader, error) {
	r := &Reader{from: from, list: base}
	if err := binary.Read(from, binary.BigEndian, &r.Chunks); err != nil {
		return nil, unexpectedEnd(err)
	}
	if r.Chunks < 1 || r.Chunks > maxChunks {
		return nil, fmt.Errorf("volume has %d chunks (max %d): %w", r.Chunks, maxChunks, ErrInvalid)
	}
	return r, nil
}

// Next reads a chunk into a buffer of Size bytes. For a chunk of zeros, sum is zero and the buffer stays unchanged. The
// error is io.EOF only after a complete and correct stream, and io.ErrUnexpectedEOF if the stream was cut.
func (r *Reader) Next(buffer []byte) (index int64, sum Sum, err error) {
	e, err := readEntry(r.from, r.Chunks)
	for err == nil && (e == keepAliveEntry || e == capturedEntry) {
		if e == capturedEntry {
			r.CapturedAt = time.Now()
		}
		e, err = readEntry(r.from, r.Chunks)
	}

	switch {
	case err != nil:
		return 0, sum, err
	case e.Index == endIndex && e.Sum == r.list.Sum():
		return 0, sum, io.EOF
	case e.Index == endIndex:
		return 0, sum, fmt.Errorf("volume checksum mismatch: %w", ErrInvalid)
	case e.Sum != Sum{}:
		if _, err := io.ReadFull(r.from, buffer[:Size]); err != nil {
			return 0, sum, unexpectedEnd(err)
		}
		if SumOf(buffer[:Size]) != e.Sum {
			return 0, sum, fmt.Errorf("checksum mismatch in chunk %d: %w", e.Index, ErrInvalid)
		}
	}
	r.list.Set(e.Index, e.Sum)
	return e.Index, e.Sum, nil
}
