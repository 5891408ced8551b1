package chunked

import (
	"bufio"
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"hash/crc32"
	"io"
	"sync"

	"github.com/klauspost/compress/flate"
	"github.com/zeebo/blake3"
)

// boundaryBits is how many leading bits of the rolling hash must be zero to end a chunk. With 15, the average chunk is
// 32 KiB longer than minChunk.
const boundaryBits = 15

// Writer cuts its input into chunks and compresses each one as a separate gzip member. For a chunk that the receiver
// already has, it writes only the header, called a reference. A rolling hash of the content decides where chunks end,
// so the output doesn't depend on the sizes of the writes.
type Writer struct {
	// out has a small buffer, so that the receiver can expand references while later ones are being computed.
	out *bufio.Writer

	series        Series
	known         map[string]bool // IDs of the chunks that the receiver already has
	gear          [256]uint64     // table for the rolling hash: a pseudorandom number for each byte value
	rolling       uint64          // rolling (gear) hash of the last 64 bytes
	chunk         []byte          // the chunk being filled, uncompressed
	inSmallRecord bool            // the current record (see StartRecord) is too small for the rolling hash to split
	pending       []chan []byte   // chunks that are being encoded, in order
}

// NewWriter returns a Writer that sends only references for the known chunks, which come from Index.IDs.
func NewWriter(out io.Writer, series Series, known []string) *Writer {
	w := &Writer{
		out:    bufio.NewWriterSize(out, 4<<10),
		series: series,
		known:  map[string]bool{},
		chunk:  newChunk(),
	}
	for _, id := range known {
		w.known[id] = true
	}
	for i := range w.gear {
		sum := sha256.Sum256([]byte{byte(i)})
		w.gear[i] = binary.LittleEndian.Uint64(sum[:])
	}
	return w
}

// StartRecord announces the next record of the input, such as a tar entry. Chunks then end between records where
// possible, so that a reader can skip the records it already has.
func (w *Writer) StartRecord(name string, size int64) error {
	const (
		averageChunk   = minChunk + 1<<boundaryBits
		recordOverhead = 512 // added to a record's size, so that even an empty one can start a chunk
	)

	// A chunk always ends after a large record, or if the next record would nearly fill it. Otherwise, the record
	// starts a new chunk with a probability proportional to its size. The pseudorandom draw depends only on the
	// record's name, so an edit to an earlier record doesn't shift later boundaries.
	sum := sha256.Sum256([]byte(name))
	draw := int64(binary.LittleEndian.Uint32(sum[:]) % averageChunk)
	chosen := draw < size+recordOverhead
	afterLargeRecord := !w.inSmallRecord
	chunkFull := int64(len(w.chunk))+size > maxChunk-minChunk
	isBoundary := afterLargeRecord || chosen || chunkFull

	w.inSmallRecord = size < averageChunk
	if !isBoundary || len(w.chunk) == 0 {
		return nil
	}
	return w.writeChunk()
}

func (w *Writer) Write(p []byte) (written int, err error) {
	for written < len(p) && err == nil {
		n, isBoundary := w.scan(p[written:])
		w.chunk = append(w.chunk, p[written:written+n]...)
		written += n
		if isBoundary {
			err = w.writeChunk()
		}
	}
	return written, err
}

// scan returns how many bytes of p belong to the current chunk, and whether they complete it.
func (w *Writer) scan(p []byte) (n int, isBoundary bool) {
	p = p[:min(len(p), maxChunk-len(w.chunk))]

	// Look for a boundary, but not within the chunk's first minChunk bytes, and not inside a small record.
	rolling := w.rolling
	start := max(0, minChunk-len(w.chunk))
	for i := start; i < len(p) && !w.inSmallRecord; i++ {
		rolling = rolling<<1 + w.gear[p[i]]
		if rolling>>(64-boundaryBits) == 0 {
			return i + 1, true
		}
	}
	w.rolling = rolling
	return len(p), len(w.chunk)+len(p) == maxChunk
}

// maxPending is how many chunks are hashed and compressed in parallel.
const maxPending = 8

var (
	buffers   = sync.Pool{New: func() any { return new([maxChunk]byte) }}
	deflaters = sync.Pool{New: func() any {
		w, _ := flate.NewWriter(nil, flate.BestSpeed) // the level is valid
		return w
	}}
)

func newChunk() []byte { return buffers.Get().(*[maxChunk]byte)[:0] }

// writeChunk encodes the current chunk in the background and starts a new one.
func (w *Writer) writeChunk() error {
	chunk := w.chunk
	member := make(chan []byte, 1)
	go func() {
		member <- w.encode(chunk)
		buffers.Put((*[maxChunk]byte)(chunk[:maxChunk]))
	}()

	w.chunk = newChunk()
	w.rolling = 0
	w.pending = append(w.pending, member)
	return w.drainTo(maxPending)
}

// drainTo writes out the oldest pending chunks until at most limit remain.
func (w *Writer) drainTo(limit int) (err error) {
	for len(w.pending) > limit {
		member := <-w.pending[0]
		w.pending = w.pending[1:]
		_, err = w.out.Write(member) // bufio errors are sticky, so the last write reports any earlier failure
	}
	return err
}

// encode returns a chunk's gzip member, or only a reference if the receiver already has the chunk.
func (w *Writer) encode(chunk []byte) []byte {
	h := header{Series: w.series, Sum: blake3.Sum256(chunk)}
	if w.known[h.id()] {
		return h.encode()
	}

	var compressed bytes.Buffer
	deflater := deflaters.Get().(*flate.Writer)
	defer deflaters.Put(deflater)

	deflater.Reset(&compressed)
	_, _ = deflater.Write(chunk) // writes to a buffer can't fail
	_ = deflater.Close()

	// The gzip trailer is the CRC and length of the uncompressed data.
	body := binary.LittleEndian.AppendUint32(compressed.Bytes(), crc32.ChecksumIEEE(chunk))
	body = binary.LittleEndian.AppendUint32(body, uint32(len(chunk))) // #nosec G115 -- at most maxChunk

	h.BodySize = uint32(len(body)) // #nosec G115 -- at most maxBody
	h.BodyCRC = crc32.ChecksumIEEE(body)
	return append(h.encode(), body...)
}

// Close writes the last chunk and flushes the output.
func (w *Writer) Close() error {
	// Wait for the background encoders even after a failure.
	writeErr := w.writeChunk()
	drainErr := w.drainTo(0)
	if writeErr != nil {
		return writeErr
	}
	if drainErr != nil {
		return drainErr
	}
	return w.out.Flush()
}
