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

// Relay runs on a server, between a client and the node that hosts the client's container. It copies bytes in both
// directions, starting after the WebSocket handshake, until either side disconnects or ctx is done. It then closes both
// connections. If the node didn't close the WebSocket cleanly, the client receives a final End message with the reason.
//
// The client's bytes are read from fromClient instead of client. The node isn't trusted, so Relay stops if it sends a
// frame with a type or size that this package's protocol doesn't allow.
func Relay(ctx context.Context, client net.Conn, fromClient io.Reader, node io.ReadWriteCloser) {
	var clientReader sync.WaitGroup
	defer clientReader.Wait()
	defer client.Close()

	// shutDown unblocks the copies in both directions. Its calls can fail if a side is already gone, which is fine.
	shutDown := func() {
		_ = client.SetDeadline(time.Now().Add(endTimeout))
		_ = node.Close()
	}
	defer shutDown()
	stop := context.AfterFunc(ctx, shutDown)
	defer stop()

	// Copy from the client to the node in the background.
	clientReader.Go(func() {
		_, _ = io.Copy(node, fromClient) // the relay is over whether or not this fails
		shutDown()

		// Closing a socket that has unread data sends a TCP reset, which would drop the last of the output.
		_, _ = io.Copy(io.Discard, fromClient)
	})

	// Copy from the node to the client.
	frames := &frameScanner{}
	err := frames.copy(client, node)

	// An End message can't follow a close frame, or a frame that's incomplete or invalid.
	if frames.closed || frames.isMidFrame() {
		return
	}
	if err == nil {
		err = model.Errorf(model.CodeUnavailable, "lost connection to the node")
	}
	shutDown()

	// Send the End message and the close frame that the node didn't send.
	content, _ := json.Marshal(End{Error: errorFor(ctx, err)}) // strings and numbers always encode
	endMessage := append([]byte{byte(Ended)}, content...)
	closeStatus := binary.BigEndian.AppendUint16(nil, uint16(websocket.StatusNormalClosure))
	finalFrames := appendFrame(nil, finalBinary, endMessage)
	finalFrames = appendFrame(finalFrames, finalClose, closeStatus)
	if _, err := client.Write(finalFrames); err != nil {
		return // the client is gone
	}

	// Wait for the client to hang up first, so that it has a chance to read those frames.
	clientReader.Wait()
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
		n, readErr := from.Read(buffer[:])
		if err := f.scan(buffer[:n]); err != nil {
			return err
		}
		if _, err := to.Write(buffer[:n]); err != nil {
			return err
		}
		if readErr != nil {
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
			f.missing -= n
			p = p[n:]
			continue
		}

		// Collect the header one byte at a time, checking as much of it as has arrived.
		f.header = append(f.header, p[0])
		p = p[1:]
		headerSize, contentSize := frameSizes(f.header)
		knownType := slices.Contains([]byte{finalBinary, finalClose, finalPing, finalPong}, f.header[0])
		masked := len(f.header) > 1 && f.header[1]&maskBit != 0 // only clients may mask their frames
		if !knownType || masked || contentSize > maxMessage {
			return errBadFrame
		}

		if len(f.header) == headerSize {
			f.closed = f.header[0] == finalClose
			f.missing = contentSize
			f.header = f.header[:0]
		}
	}
	return nil
}
