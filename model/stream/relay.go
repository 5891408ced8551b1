package stream

import (
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"io"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/coder/websocket"

	"berth/model"
)

// endTimeout is how long a client gets to receive the last bytes of a stream that the server is closing.
const endTimeout = 2 * time.Second

// Relay copies bytes between a client and a node that have completed a WebSocket handshake, until either one
// disconnects or ctx is done. It then closes both connections. If the node didn't close the WebSocket cleanly, the
// client gets a final End message with the reason.
//
// The client's bytes are read from fromClient. The node isn't trusted, so the client gets only frames of the types and
// sizes that this package's protocol allows.
func Relay(ctx context.Context, client net.Conn, fromClient io.Reader, node io.ReadWriteCloser) {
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

	frames := &frameScanner{}
	err := frames.copy(client, node)

	// An End message can't follow a close frame, or a frame that's incomplete or invalid.
	if frames.closed || frames.isMidFrame() {
		return
	}
	if err == nil {
		err = model.Errorf(model.CodeUnavailable, "lost connection to the node")
	}

	end()
	content, _ := json.Marshal(End{Error: errorFor(ctx, err)}) // strings only
	last := appendFrame(nil, finalBinary, append([]byte{byte(Ended)}, content...))
	last = appendFrame(last, finalClose, binary.BigEndian.AppendUint16(nil, uint16(websocket.StatusNormalClosure)))
	if _, err := client.Write(last); err == nil {
		receiving.Wait()
	}
}

// frameScanner tracks the frame boundaries in a byte stream, and validates each frame's header.
type frameScanner struct {
	header  []byte // the current frame's header, while it's incomplete
	missing int    // bytes of the current frame's payload that are still to come
	closed  bool   // the latest frame was a close frame
}

var errBadFrame = errors.New("received an invalid frame from the node")

func (f *frameScanner) isMidFrame() bool { return f.missing > 0 || len(f.header) > 0 }

// copy copies frames until reading fails, which it treats as the end of the stream. It returns an error only if a
// frame is invalid or a write fails.
func (f *frameScanner) copy(to io.Writer, from io.Reader) error {
	buffer := blockPool.Get().(*block)
	defer blockPool.Put(buffer)

	for {
		n, err := from.Read(buffer[:])
		if bad := f.scan(buffer[:n]); bad != nil {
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

// scan processes the next bytes of the stream. It returns errBadFrame if they contain a header that isn't allowed.
func (f *frameScanner) scan(p []byte) error {
	for len(p) > 0 {
		// Skip over the payload.
		if f.missing > 0 {
			n := min(f.missing, len(p))
			f.missing = f.missing - n
			p = p[n:]
			continue
		}

		// Collect the header one byte at a time, checking as much of it as has arrived.
		f.header = append(f.header, p[0])
		p = p[1:]
		switch header, content := frameSizes(f.header); {
		case !slices.Contains([]byte{finalBinary, finalClose, finalPing, finalPong}, f.header[0]),
			len(f.header) > 1 && f.header[1]&maskBit != 0, // only clients mask their frames
			content > maxMessage:
			return errBadFrame
		case len(f.header) == header:
			f.closed = f.header[0] == finalClose
			f.missing = content
			f.header = f.header[:0]
		}
	}
	return nil
}
