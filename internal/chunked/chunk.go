// Package chunked lets a sender skip the parts of a gzip file that the receiver already has in earlier files.
//
// A Writer cuts its input at content-defined boundaries, so an edit changes only the chunks around it. Each chunk is a
// gzip member whose extra field (RFC 1952, section 2.3.1.1) holds its length and hash. If the receiver already has a
// chunk, only the header is sent, as a reference that Expand fills in. The result is an ordinary, self-contained gzip
// file that also serves as its own index.
package chunked

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
)

const (
	// minChunk and maxChunk bound a chunk's uncompressed size in bytes.
	minChunk = 16 << 10
	maxChunk = 256 << 10
	// maxBody limits a chunk's body, which is its compressed data and the gzip trailer.
	maxBody = 2 * maxChunk

	// magic is the fixed start of every chunk: a gzip header that declares one extra field, "BC", of 0x30 bytes.
	// The field's content is an encoded header struct.
	magic      = "\x1f\x8b\x08\x04\x00\x00\x00\x00\x00\xff\x34\x00BC\x30\x00"
	headerSize = len(magic) + 0x30
)

// Series identifies files that are likely to share chunks.
type Series [8]byte

// SeriesOf returns the series with the given name.
func SeriesOf(name string) Series {
	sum := sha256.Sum256([]byte(name))
	return Series(sum[:])
}

// header is the extra field of a chunk's gzip member.
type header struct {
	Series Series
	// Sum is the BLAKE3 hash of the uncompressed chunk. SHA-256 is several times slower on many CPUs.
	Sum [32]byte
	// BodySize is the length of the rest of the gzip member, or 0 for a reference.
	BodySize uint32
	// BodyCRC detects corruption on disk without decompressing the body.
	BodyCRC uint32
}

func (h *header) id() string { return hex.EncodeToString(h.Sum[:]) }

func (h *header) encode() []byte {
	data, _ := binary.Append([]byte(magic), binary.LittleEndian, h) // all fields have a fixed size
	return data
}

// parseHeader decodes the chunk header at the start of data. ok is false if data doesn't start with a valid one.
func parseHeader(data []byte) (h header, ok bool) {
	fields, ok := bytes.CutPrefix(data, []byte(magic))
	_, err := binary.Decode(fields, binary.LittleEndian, &h)
	return h, ok && err == nil && h.BodySize <= maxBody
}
