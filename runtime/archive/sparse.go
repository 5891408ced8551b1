package archive

import (
	"bytes"
	"os"
)

// blockSize is the usual filesystem block size. Smaller holes save no space.
const blockSize = 4096

var zeroBlock = make([]byte, blockSize)

// sparseWriter writes to a new file, leaving holes in place of blocks of zeros. The caller must set the file's size
// afterward.
type sparseWriter struct {
	file   *os.File
	offset int64 // position in the file of the next byte passed to Write
	end    int64 // offset at which the written data ends; only holes follow
}

func (w *sparseWriter) Write(p []byte) (written int, err error) {
	for written < len(p) {
		rest := p[written:]

		// Skip over zeros. If there are none, write the data up to the next block of zeros.
		n := w.countBlockBytes(rest, zeroBlocks)
		if n == 0 {
			dataLen := w.countBlockBytes(rest, dataBlocks)
			n, err = w.file.WriteAt(rest[:dataLen], w.offset)
			if err != nil {
				return written + n, err
			}
			w.end = w.offset + int64(n)
		}

		w.offset += int64(n)
		written += n
	}
	return written, nil
}

// Values for the wantZeros argument of countBlockBytes.
const (
	zeroBlocks = true
	dataBlocks = false
)

// countBlockBytes returns the length in bytes of the consecutive all-zero blocks at the start of p. If wantZeros is
// false, it measures the blocks that contain data instead. p starts at w.offset in the file.
func (w *sparseWriter) countBlockBytes(p []byte, wantZeros bool) (n int) {
	for n < len(p) {
		offsetInBlock := int((w.offset + int64(n)) % blockSize)
		end := min(len(p), n+blockSize-offsetInBlock)
		allZeros := bytes.Equal(p[n:end], zeroBlock[:end-n])
		if allZeros != wantZeros {
			break
		}
		n = end
	}
	return n
}
