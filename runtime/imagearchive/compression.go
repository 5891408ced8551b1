package imagearchive

import (
	"bufio"
	"bytes"
	"compress/gzip"
	"fmt"
	"io"
	"strings"

	"github.com/klauspost/compress/zstd"
	"github.com/mikelolasagasti/xz"
)

// maxWindow is how many bytes of its output a decompressor may keep in memory. "xz -9" needs 64 MiB, and
// "zstd --ultra -22" needs 128 MiB.
const maxWindow = 128 << 20

// compression is a compression format, written as a media type suffix.
type compression string

const (
	uncompressed   compression = ""
	gzipCompressed compression = "+gzip"
	zstdCompressed compression = "+zstd"
	xzCompressed   compression = "+xz"
)

// detectCompression identifies a stream's compression format by its magic number, without consuming any input.
func detectCompression(stream *bufio.Reader) compression {
	const longestMagic = 6
	head, _ := stream.Peek(longestMagic) // a stream that's too short or unreadable fails later, when it's parsed
	switch {
	case strings.HasPrefix(string(head), "\x1f\x8b"):
		return gzipCompressed
	case strings.HasPrefix(string(head), "\x28\xb5\x2f\xfd"):
		return zstdCompressed
	case strings.HasPrefix(string(head), "\xfd7zXZ\x00"):
		return xzCompressed
	}
	return uncompressed
}

// IsCompressed reports whether a stream that starts with head is compressed.
func IsCompressed(head []byte) bool {
	return detectCompression(bufio.NewReader(bytes.NewReader(head))) != uncompressed
}

// Decompress returns a reader for the decompressed contents of stream, which may also be uncompressed. The caller must
// call closePlain when it's done.
func Decompress(stream io.Reader) (plain io.Reader, closePlain func(), err error) {
	buffered := bufio.NewReader(stream)
	closePlain = func() {}
	switch detectCompression(buffered) {
	case uncompressed:
		return buffered, closePlain, nil
	case gzipCompressed:
		plain, err = gzip.NewReader(buffered)
	case xzCompressed:
		plain, err = xz.NewReader(buffered, maxWindow)
	case zstdCompressed:
		var decoder *zstd.Decoder
		decoder, err = zstd.NewReader(buffered, zstd.WithDecoderConcurrency(1), zstd.WithDecoderMaxWindow(maxWindow))
		if err == nil {
			plain = decoder
			closePlain = decoder.Close
		}
	}

	if err != nil {
		return nil, nil, fmt.Errorf("%w: can't decompress archive: %w", ErrInvalid, err)
	}
	return plain, closePlain, nil
}
