package stream

import (
	"encoding/binary"
	"io"
	"math"
	"net/http"
	"sync"
)

// This file works with raw WebSocket frames, below the level of the WebSocket library. Relay needs that to inspect and
// inject frames, and clients need it to combine the library's small writes.

// The possible first bytes of the WebSocket frames that a Session sends. Every message is a single frame, so they all
// have the FIN bit set (RFC 6455, section 5.2).
const (
	finalBinary = 0x82
	finalClose  = 0x88
	finalPing   = 0x89
	finalPong   = 0x8a
)

// A frame's second byte holds maskBit and the payload length. The lengths length16 and length64 mean that the real
// length follows as a 16-bit or 64-bit number.
const (
	maskBit  = 0x80
	length16 = 126
	length64 = 127
)

// appendFrame appends an unmasked frame to dst. firstByte is one of the final constants, such as finalBinary. content
// must be at most 65535 bytes long.
func appendFrame(dst []byte, firstByte byte, content []byte) []byte {
	if len(content) < length16 {
		dst = append(dst, firstByte, byte(len(content)))
	} else {
		dst = append(dst, firstByte, length16)
		dst = binary.BigEndian.AppendUint16(dst, uint16(len(content))) // #nosec G115 -- see above
	}
	return append(dst, content...)
}

// frameSizes returns the header size and payload size of the frame at the start of p (RFC 6455, section 5.2). The
// header size doesn't include any masking key. If p doesn't contain the whole header yet, content is 0.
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

// coalesceWrites makes a WebSocket client send each frame in a single write. The WebSocket library masks a client's
// frames in 4 KiB pieces and writes each piece separately, which would make sending slower than receiving.
//
// response is the response to the opening handshake. Every message must be a single frame, as sent by
// websocket.Conn.Write. If a message had several frames, the library could put more than one in the same piece.
func coalesceWrites(response *http.Response) {
	conn, ok := response.Body.(io.ReadWriteCloser)
	if ok && response.StatusCode == http.StatusSwitchingProtocols {
		response.Body = &frameWriter{ReadWriteCloser: conn}
	}
}

// frameWriter buffers the pieces of a frame until it's complete. It relies on the library writing one frame at a time,
// with the whole header in the first piece.
type frameWriter struct {
	io.ReadWriteCloser
	missing int     // bytes of the current frame that are still to come
	pieces  *[]byte // the current frame so far, or nil between frames
}

const (
	maxHeader = 14 // the largest frame header, in bytes
	maskSize  = 4
)

var piecesPool = sync.Pool{New: func() any {
	pieces := make([]byte, 0, maxHeader+1+maxFrame) // the 1 is for the channel byte
	return &pieces
}}

func (w *frameWriter) Write(p []byte) (int, error) {
	if w.missing <= 0 { // p starts a new frame
		header, content := frameSizes(p)
		w.missing = header + maskSize + content
	}
	w.missing -= len(p)

	// A frame that arrives in one piece needs no buffering.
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

	// The frame is complete. Send it and release the buffer.
	_, err := w.ReadWriteCloser.Write(*w.pieces)
	*w.pieces = (*w.pieces)[:0]
	piecesPool.Put(w.pieces)
	w.pieces = nil
	return len(p), err
}
