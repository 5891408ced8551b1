package chunked

import (
	"bufio"
	"bytes"
	"cmp"
	"crypto/sha256"
	"encoding/binary"
	"hash/crc32"
	"io"

	"github.com/klauspost/compress/flate"
)

// boundaryBits makes chunks 32 KiB longer than minChunk on average.
const boundaryBits = 15

// Writer compresses its input in chunks. The output doesn't depend on the sizes of the writes.
type Writer struct {
	out     *bufio.Writer
	series  Series
	known   map[string]bool
	gear    [256]uint64 // a random number for each byte value
	rolling uint64      // gear hash of the last 64 bytes
	chunk   []byte
	body    bytes.Buffer
	deflate *flate.Writer
}

// NewWriter returns a Writer that sends only references for the known chunks, which come from Index.IDs.
func NewWriter(out io.Writer, series Series, known []string) *Writer {
	w := &Writer{out: bufio.NewWriterSize(out, maxChunk), series: series, known: map[string]bool{}}
	w.deflate, _ = flate.NewWriter(nil, flate.BestSpeed) // the level is valid
	for _, id := range known {
		w.known[id] = true
	}
	for i := range w.gear {
		sum := sha256.Sum256([]byte{byte(i)})
		w.gear[i] = binary.LittleEndian.Uint64(sum[:])
	}
	return w
}

func (w *Writer) Write(p []byte) (written int, err error) {
	for written < len(p) && err == nil {
		n, isBoundary := w.scan(p[written:])
		w.chunk = append(w.chunk, p[written:written+n]...)
		if written += n; isBoundary {
			err = w.writeChunk()
		}
	}
	return written, err
}

// scan returns how many bytes of p belong to the current chunk, and whether they complete it.
func (w *Writer) scan(p []byte) (n int, isBoundary bool) {
	p = p[:min(len(p), maxChunk-len(w.chunk))]
	rolling := w.rolling
	for i := max(0, minChunk-len(w.chunk)); i < len(p); i++ {
		if rolling = rolling<<1 + w.gear[p[i]]; rolling>>(64-boundaryBits) == 0 {
			return i + 1, true
		}
	}
	w.rolling = rolling
	return len(p), len(w.chunk)+len(p) == maxChunk
}

func (w *Writer) writeChunk() error {
	h := header{Series: w.series, Sum: sha256.Sum256(w.chunk)}
	w.body.Reset()
	if !w.known[h.id()] {
		w.deflate.Reset(&w.body)
		_, err := w.deflate.Write(w.chunk)
		trailer := []uint32{crc32.ChecksumIEEE(w.chunk), uint32(len(w.chunk))} // #nosec G115 -- at most maxChunk
		if err := cmp.Or(err, w.deflate.Close(), binary.Write(&w.body, binary.LittleEndian, trailer)); err != nil {
			return err
		}
		h.BodySize, h.BodyCRC = uint32(w.body.Len()), crc32.ChecksumIEEE(w.body.Bytes()) // #nosec G115 -- at most maxBody
	}
	w.chunk, w.rolling = w.chunk[:0], 0
	_, _ = w.out.Write(h.encode()) // the next write returns the same error
	_, err := w.out.Write(w.body.Bytes())
	return err
}

// Close writes the last chunk.
func (w *Writer) Close() error { return cmp.Or(w.writeChunk(), w.out.Flush()) }
