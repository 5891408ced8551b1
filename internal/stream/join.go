package stream

import (
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"io"
	"math"
	"net"
	"net/http"
	"slices"
	"sync"
	"time"

	"berth/model"
)

// endTimeout is how long a client may take to receive the last bytes of a stream that a server ends.
const endTimeout = 2 * time.Second

// Join passes all bytes on between a client and a node that have agreed on a websocket, until one of them closes its
// connection, or ctx ends. Then Join closes both connections. If the node hasn't closed the websocket properly, the
// client gets an End with the reason. fromClient has the bytes that the client sends. The node may be hostile: the
// client gets only frames that a Session accepts.
func Join(ctx context.Context, client net.Conn, fromClient io.Reader, node io.ReadWriteCloser) {
	var receiving sync.WaitGroup
	defer receiving.Wait()
	defer client.Close()
	end := func() {
		_ = client.SetDeadline(time.Now().Add(endTimeout)) // fails if the client is gone
		_ = node.Close()
	}
	defer end()
	defer context.AfterFunc(ctx, end)()
	receiving.Go(func() {
		_, _ = io.Copy(node, fromClient)
		end()
		_, _ = io.Copy(io.Discard, fromClient) // closing with unread bytes sends a TCP reset, which drops the last output
	})
	frames := &frameFollower{}
	err := frames.copy(client, node)
	if frames.isClosed || frames.isMidFrame() {
		return
	}
	if err == nil {
		err = model.Errorf(model.CodeUnavailable, "the connection to the node broke")
	}
	end()
	content, _ := json.Marshal(End{Error: errorFor(ctx, err)}) // strings only
	last := appendFrame(nil, finalBinary, append([]byte{byte(Ended)}, content...))
	last = appendFrame(last, finalClose, []byte{3, 232}) // status 1000: a normal end
	if _, err := client.Write(last); err == nil {
		receiving.Wait()
	}
}

// First bytes of the frames that a Session sends: each message is a single frame (RFC 6455, section 5.2).
const (
	finalBinary = 0x82
	finalClose  = 0x88
	finalPing   = 0x89
	finalPong   = 0x8a
)

// appendFrame appends an unmasked frame with at most 65535 bytes.
func appendFrame(to []byte, first byte, content []byte) []byte {
	if len(content) < 126 {
		to = append(to, first, byte(len(content)))
	} else {
		to = binary.BigEndian.AppendUint16(append(to, first, 126), uint16(len(content))) // #nosec G115 -- see above
	}
	return append(to, content...)
}

// frameFollower reads the headers of the frames in a stream of bytes.
type frameFollower struct {
	header   []byte // of the current frame, incomplete
	missing  int    // bytes of the current frame's content
	isClosed bool   // the last frame ends the websocket
}

var errBadFrame = errors.New("the node has sent a frame that isn't part of the protocol")

func (f *frameFollower) isMidFrame() bool { return f.missing > 0 || len(f.header) > 0 }

// copy copies whole frames until the end of from.
func (f *frameFollower) copy(to io.Writer, from io.Reader) error {
	buffer := blockPool.Get().(*block)
	defer blockPool.Put(buffer)
	for {
		n, err := from.Read(buffer[:])
		if bad := f.follow(buffer[:n]); bad != nil {
			return bad
		}
		if _, failed := to.Write(buffer[:n]); failed != nil {
			return failed
		}
		if err != nil {
			return nil
		}
	}
}

func (f *frameFollower) follow(p []byte) error {
	for len(p) > 0 {
		if f.missing > 0 {
			n := min(f.missing, len(p))
			f.missing, p = f.missing-n, p[n:]
			continue
		}
		f.header, p = append(f.header, p[0]), p[1:]
		switch header, content := frameSizes(f.header); {
		case !slices.Contains([]byte{finalBinary, finalClose, finalPing, finalPong}, f.header[0]),
			len(f.header) > 1 && f.header[1]&0x80 != 0, // only clients mask their frames
			content > maxMessage:
			return errBadFrame
		case len(f.header) == header:
			f.isClosed = f.header[0] == finalClose
			f.missing, f.header = content, f.header[:0]
		}
	}
	return nil
}

// joinWrites makes a client of a websocket send each frame with one write. The websocket library masks the frames of a
// client in pieces of 4 KiB and writes each piece, so that sending would be slower than receiving. response is the
// answer to the request that opens the websocket. Each message must have a single frame, as websocket.Conn.Write sends
// it: the library can put the frames of a longer message into the same piece.
func joinWrites(response *http.Response) {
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

// frameSizes returns the size of the header of a frame, without a mask, and of its content (RFC 6455, section 5.2). Until
// p has the whole header, the content isn't known.
func frameSizes(p []byte) (header, content int) {
	header = 2
	if len(p) < header {
		return header, 0
	}
	content = int(p[1] & 0x7f)
	switch content {
	case 126:
		header, content = 4, 0
		if len(p) >= header {
			content = int(binary.BigEndian.Uint16(p[2:]))
		}
	case 127:
		header, content = 10, 0
		if len(p) >= header {
			content = int(min(binary.BigEndian.Uint64(p[2:]), math.MaxInt)) // #nosec G115 -- see min
		}
	}
	return header, content
}
