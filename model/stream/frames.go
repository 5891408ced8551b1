package stream

import (
	"encoding/binary"
	"io"
	"math"
	"net/http"
	"sync"
)

// First bytes of the websocket frames that a Session sends: each message is a single frame (RFC 6455, section 5.2).
const (
	finalBinary = 0x82
	finalClose  = 0x88
	finalPing   = 0x89
	finalPong   = 0x8a
)

// The second byte of a frame has maskBit, and either the length of the content or the size of the length that follows.
const (
	maskBit  = 0x80
	length16 = 126
	length64 = 127
)

// appendFrame appends an unmasked frame with at most 65535 bytes.
func appendFrame(to []byte, first byte, content []byte) []byte {
	if len(content) < length16 {
		to = append(to, first, byte(len(content)))
	} else {
		to = binary.BigEndian.AppendUint16(append(to, first, length16), uint16(len(content))) // #nosec G115 -- see above
	}
	return append(to, content...)
}

// frameSizes returns the size of the header of a frame, without a mask, and of its content (RFC 6455, section 5.2). Until
// p has the whole header, the content isn't known.
func frameSizes(p []byte) (header, content int) {
	header = 2
	if len(p) < header {
		return header, 0
	}

	content = int(p[1] &^ maskBit)
	switch content {
	case length16:
		header = 4
		content = 0
		if len(p) >= header {
			content = int(binary.BigEndian.Uint16(p[2:]))
		}
	case length64:
		header = 10
		content = 0
		if len(p) >= header {
			content = int(min(binary.BigEndian.Uint64(p[2:]), math.MaxInt)) // #nosec G115 -- see min
		}
	}
	return header, content
}

// coalesceWrites makes a client of a websocket send each frame with one write. The websocket library masks the frames of a
// client in pieces of 4 KiB and writes each piece, so that sending would be slower than receiving. response is the
// answer to the request that opens the websocket. Each message must have a single frame, as websocket.Conn.Write sends
// it: the library can put the frames of a longer message into the same piece.
func coalesceWrites(response *http.Response) {
	if conn, ok := response.Body.(io.ReadWriteCloser); ok && response.StatusCode == http.StatusSwitchingProtocols {
		response.Body = &frameWriter{ReadWriteCloser: conn}
	}
}

// frameWriter collects the pieces of a frame. The library writes frames one after the other, and the first
// piece has the whole header.
type frameWriter struct {
	io.ReadWriteCloser
	missing int     // bytes of the current frame
	pieces  *[]byte // nil between frames
}

const (
	maxHeader = 14 // of a frame, in bytes
	maskSize  = 4
)

var piecesPool = sync.Pool{New: func() any {
	pieces := make([]byte, 0, maxHeader+1+maxFrame)
	return &pieces
}}

func (w *frameWriter) Write(p []byte) (int, error) {
	if w.missing <= 0 {
		header, content := frameSizes(p)
		w.missing = header + maskSize + content
	}

	w.missing -= len(p)
	if w.pieces == nil && w.missing <= 0 {
		return w.ReadWriteCloser.Write(p)
	}

	if w.pieces == nil {
		w.pieces = piecesPool.Get().(*[]byte)
	}

	*w.pieces = append(*w.pieces, p...)
	if w.missing > 0 {
		return len(p), nil
	}

	_, err := w.ReadWriteCloser.Write(*w.pieces)
	*w.pieces = (*w.pieces)[:0]
	piecesPool.Put(w.pieces)
	w.pieces = nil
	return len(p), err
}
