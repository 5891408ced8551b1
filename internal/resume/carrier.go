package resume

import (
	"context"
	"encoding/binary"
	"errors"
	"io"
	"sync"
	"time"

	"github.com/klauspost/compress/s2"
)

// A Conn survives outages by running over a series of network connections, called wires. A carrier exchanges frames
// with the peer over one wire. Each side keeps the bytes it has sent until the peer reports that its application has
// read them, so the next carrier can resend whatever was lost. The window limits how many bytes can be unread.
//
// The Conn keeps those sent bytes in its out queue, and the received but unread bytes in its in queue. A queue's start
// and end are offsets in the whole stream, so in.end counts all bytes received, and in.start all bytes read.

// header starts each frame. A carrier's first frame, the greeting, has no data and tells the peer where to continue.
type header struct {
	// Received is the total number of bytes that the frame's sender has received.
	Received int64
	// Read is how many of the received bytes the application has read. Reading them frees space in the window.
	Read int64
	// Mbit is the sender's bandwidth limit, which the receiver stores in Config.PeerLimit.
	Mbit uint32
	// Length is the size of the data that follows. The data is compressed, because volumes and tar archives contain
	// many zeros.
	Length uint32
	// IsLast means that the sender has closed the Conn, or is confirming the peer's close.
	IsLast bool
}

const (
	// ackBytes is how much the application may read before a frame is sent just to acknowledge it.
	ackBytes = 2 * blockSize
	// pingsPerTimeout is how many pings are sent per Config.Timeout, so that an idle wire doesn't appear dead.
	pingsPerTimeout = 4
)

// maxFrame is the maximum size of a frame's compressed data.
var maxFrame = s2.MaxEncodedLen(blockSize)

var errProtocol = errors.New("peer sent an invalid frame")

// carrier moves a Conn's bytes over one network connection.
type carrier struct {
	conn    *Conn
	wire    io.ReadWriteCloser
	silence *time.Timer // ends the carrier if nothing arrives for Config.Timeout; nil if there's no timeout

	// The fields below are guarded by conn.mu.
	greeted      bool  // the peer's greeting has arrived
	pingDue      bool  // a frame must be sent even if there's no data
	sent         int64 // offset in conn.out of the next byte to send
	acknowledged int64 // the value of header.Read that was last sent
}

// run moves data until the wire fails or both ends have sent their last frame. It closes the wire.
func (k *carrier) run() {
	ctx, cancel := context.WithCancel(k.conn.ctx)
	defer cancel()

	context.AfterFunc(ctx, func() {
		k.conn.update(func() {}) // wake the sending goroutine, so that it sees that ctx is done
		k.wire.Close()
	})

	if timeout := k.conn.config.Timeout; timeout > 0 {
		k.silence = time.AfterFunc(timeout, cancel)
		defer k.silence.Stop()
		go k.ping(ctx, time.Tick(timeout/pingsPerTimeout))
	}

	var greeting header
	k.conn.update(func() { greeting = k.newHeader() })

	// A failure in either direction only ends this carrier. The Conn continues on the next one.
	var sender sync.WaitGroup
	sender.Go(func() {
		if err := k.send(ctx, greeting); err != nil {
			cancel()
		}
	})
	if err := k.receive(); err != nil {
		cancel()
	}
	sender.Wait()
}

func (k *carrier) ping(ctx context.Context, tick <-chan time.Time) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick:
			k.conn.update(func() { k.pingDue = true })
		}
	}
}

// newHeader returns a header that acknowledges everything read so far. The caller must hold conn.mu.
func (k *carrier) newHeader() header {
	k.acknowledged = k.conn.in.start
	k.pingDue = false
	return header{Received: k.conn.in.end, Read: k.conn.in.start, Mbit: uint32(k.conn.config.Limit.Mbit())}
}

// send writes the greeting h, and then each frame as it becomes due, until it has written the last one.
func (k *carrier) send(ctx context.Context, h header) error {
	var frame, data []byte
	compressed := make([]byte, maxFrame)
	takeNextFrame := func() (due bool) {
		h, data, due = k.nextFrame()
		return due
	}

	for {
		k.conn.config.Limit.WaitToSend(ctx, len(data))
		k.conn.config.PeerLimit.WaitToSend(ctx, len(data))
		if len(data) > 0 {
			// Hold the lock while reading data. A hostile peer could acknowledge it early, which would free its block
			// for reuse.
			k.conn.mu.Lock()
			data = s2.Encode(compressed, data)
			k.conn.mu.Unlock()
		}

		h.Length = uint32(len(data))
		frame, _ = binary.Append(frame[:0], binary.BigEndian, h) // header has a fixed size
		frame = append(frame, data...)
		if _, err := k.wire.Write(frame); err != nil {
			return err
		}
		if h.IsLast {
			return nil
		}

		if !k.conn.await(ctx, takeNextFrame) {
			return ctx.Err()
		}
	}
}

// nextFrame returns the next frame to send, if one is due. The caller must hold conn.mu.
func (k *carrier) nextFrame() (h header, data []byte, due bool) {
	c := k.conn
	if !k.greeted {
		return h, nil, false
	}

	// A client drops its unsent data when it's closed, but a server sends all of it first.
	clientClosed := c.isClient && c.closed
	allSent := c.outComplete && k.sent == c.out.end
	isLast := c.peerClosed || clientClosed || allSent
	if !isLast {
		data = c.out.at(k.sent)
		data = c.config.Limit.Burst(data)
		data = c.config.PeerLimit.Burst(data)
	}

	ackDue := c.in.start-k.acknowledged >= ackBytes
	due = len(data) > 0 || isLast || k.pingDue || ackDue
	if !due {
		return h, nil, false
	}

	k.sent += int64(len(data))
	h = k.newHeader()
	h.IsLast = isLast
	return h, data, true
}

// Read reads from the wire. Any byte counts as a sign of life, because a whole frame can take a long time on a slow
// link.
func (k *carrier) Read(p []byte) (int, error) {
	if k.silence != nil {
		k.silence.Reset(k.conn.config.Timeout)
	}
	return k.wire.Read(p)
}

// receive reads frames until the last one. It never waits for the application, so data that has crossed the network
// isn't lost when the wire fails.
func (k *carrier) receive() error {
	buffer := make([]byte, maxFrame+blockSize)
	for {
		h, data, err := readFrame(k, buffer)
		if err == nil {
			k.conn.update(func() { err = k.apply(h, data) })
		}
		if errors.Is(err, errProtocol) {
			k.conn.abort(err)
		}
		if err != nil || h.IsLast {
			return err
		}
	}
}

// readFrame reads and decompresses a frame. buffer must hold maxFrame+blockSize bytes.
func readFrame(r io.Reader, buffer []byte) (h header, data []byte, err error) {
	if err := binary.Read(r, binary.BigEndian, &h); err != nil {
		return h, nil, err
	}
	if h.Length == 0 {
		return h, nil, nil
	}
	if h.Length > uint32(maxFrame) {
		return h, nil, errProtocol
	}

	compressed := buffer[:h.Length]
	if _, err := io.ReadFull(r, compressed); err != nil {
		return h, nil, err
	}

	if n, err := s2.DecodedLen(compressed); err != nil || n > blockSize {
		return h, nil, errProtocol
	}
	data, err = s2.Decode(buffer[maxFrame:], compressed)
	if err != nil {
		return h, nil, errProtocol
	}
	return h, data, nil
}

// apply validates a frame from the untrusted peer and applies it to the Conn. The caller must hold conn.mu.
func (k *carrier) apply(h header, data []byte) error {
	c := k.conn
	// The greeting says where to continue: after the last byte that the peer received over an earlier wire.
	sent := k.sent
	if !k.greeted {
		sent = h.Received
	}

	// The peer can't take back an acknowledgment, or claim bytes that were never sent.
	offsetsValid := c.out.start <= h.Read && h.Read <= sent && sent <= c.out.end
	fitsWindow := c.in.size()+int64(len(data)) <= window
	if !offsetsValid || !fitsWindow {
		return errProtocol
	}

	k.sent = sent
	k.greeted = true
	c.peerClosed = h.IsLast
	c.in.add(data)
	c.out.dropBefore(h.Read)
	c.config.PeerLimit.Set(int64(h.Mbit))
	return nil
}
