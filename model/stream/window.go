package stream

import (
	"cmp"
	"errors"
	"io"
	"sync"
	"sync/atomic"
)

// Each channel of a Session has flow control as in HTTP/2. The sender may send only as many bytes as its sendWindow has
// left. The receiver buffers them in a receiveWindow, and gives credit back (WindowUpdate) as they are read.

// block is a pooled buffer. It holds either unread bytes, or a frame's channel byte and up to blockSize of payload.
type block [1 + blockSize]byte

const blockSize = 64 << 10

var blockPool = sync.Pool{New: func() any { return new(block) }}

// extraWindows is the total number of bytes by which this process's receive windows have grown. Capping it at
// maxExtraWindows bounds the memory that users can tie up with many fast connections.
var extraWindows atomic.Int64

const maxExtraWindows = 128 << 20

// receiveWindow buffers up to size unread bytes of a channel. The session fills it, and a single reader drains it.
type receiveWindow struct {
	mu             sync.Mutex
	wake           sync.Cond
	size           int
	blocks         []*block
	start, end     int // the unread bytes run from start in the first block to end in the last
	unread         int
	unacknowledged int  // bytes read since the last WindowUpdate
	filling        bool // fill is writing to the last block, past end
	ended          bool
	err            error // returned after the last byte, in place of io.EOF if it's set
}

func newReceiveWindow() *receiveWindow {
	w := &receiveWindow{size: Window}
	w.wake.L = &w.mu
	return w
}

// fill reads all of r into the window.
func (w *receiveWindow) fill(r io.Reader) error {
	defer w.stopFilling()
	for {
		n, readErr := r.Read(w.space())
		if err := w.add(n); err != nil {
			return err
		}
		if errors.Is(readErr, io.EOF) {
			return nil
		}
		if readErr != nil {
			return readErr //nolint:wrapcheck // the caller knows what r is
		}
	}
}

// space returns the free part of the last block, adding a block if necessary.
func (w *receiveWindow) space() []byte {
	w.mu.Lock()
	defer w.mu.Unlock()
	if len(w.blocks) == 0 || w.end == blockSize {
		w.blocks = append(w.blocks, blockPool.Get().(*block))
		w.end = 0
	}
	w.filling = true
	return w.blocks[len(w.blocks)-1][w.end:blockSize]
}

// add makes the n bytes that fill has just written available to the reader.
func (w *receiveWindow) add(n int) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.unread+n > w.size {
		return errors.New("peer exceeded the flow control window")
	}
	if !w.ended {
		w.end += n
		w.unread += n
		w.wake.Broadcast()
	}
	return nil
}

func (w *receiveWindow) stopFilling() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.filling = false
	w.freeBlocks()
}

// freeBlocks returns fully read blocks to the pool, so that an idle channel uses no memory.
func (w *receiveWindow) freeBlocks() {
	for len(w.blocks) > 0 {
		inUse := w.start < blockSize
		if len(w.blocks) == 1 {
			// The last block may be only partly full, and fill may still be writing to it.
			inUse = w.filling || w.unread > 0
		}
		if inUse {
			return
		}

		blockPool.Put(w.blocks[0])
		w.blocks = w.blocks[1:]
		w.start = 0
	}
	w.blocks = nil
	w.end = 0
}

// next waits for unread bytes and returns those in the first block. The slice is valid until advance is called.
func (w *receiveWindow) next() ([]byte, error) {
	w.mu.Lock()
	defer w.mu.Unlock()

	for w.unread == 0 && !w.ended {
		w.wake.Wait()
	}
	if w.unread == 0 {
		return nil, cmp.Or(w.err, io.EOF)
	}

	if w.start == blockSize { // fill was using the block when its last byte was read
		w.freeBlocks()
	}
	return w.blocks[0][w.start:min(blockSize, w.start+w.unread)], nil
}

// advance consumes the first n bytes. If it returns a nonzero credit, which happens a few times per window, the caller
// must send that to the peer in a WindowUpdate.
func (w *receiveWindow) advance(n int) (credit int) {
	w.mu.Lock()
	defer w.mu.Unlock()

	w.start += n
	w.unread -= n
	w.freeBlocks()

	w.unacknowledged += n
	if w.unacknowledged < w.size/4 || w.ended {
		return 0
	}

	credit = w.unacknowledged
	w.unacknowledged = 0
	return credit + w.grow()
}

// grow doubles the window if the reader is keeping up with the sender, because a small window limits throughput on a
// high-latency connection. It returns the number of bytes added.
func (w *receiveWindow) grow() int {
	more := w.size
	if w.unread > 0 || w.size+more > MaxWindow {
		return 0
	}
	total := extraWindows.Add(int64(more))
	if total > maxExtraWindows {
		extraWindows.Add(int64(-more))
		return 0
	}
	w.size += more
	return more
}

func (w *receiveWindow) close(err error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if !w.ended {
		w.ended = true
		w.err = err
		extraWindows.Add(int64(Window - w.size)) // give back whatever grow added
		w.wake.Broadcast()
	}
}

// sendWindow counts how many bytes of a channel may still be sent.
type sendWindow struct {
	mu   sync.Mutex
	wake sync.Cond
	left int
	err  error
}

func newSendWindow() *sendWindow {
	w := &sendWindow{left: Window}
	w.wake.L = &w.mu
	return w
}

// reserve waits until at least one byte may be sent, and returns how many bytes the caller may
// send, up to limit.
func (w *sendWindow) reserve(limit int) (int, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for w.left == 0 && w.err == nil {
		w.wake.Wait()
	}
	if w.err != nil {
		return 0, w.err
	}
	n := min(limit, w.left)
	w.left -= n
	return n, nil
}

func (w *sendWindow) add(n int) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.left += n
	w.wake.Broadcast()
}

func (w *sendWindow) close(err error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.err = cmp.Or(w.err, err, io.ErrClosedPipe)
	w.wake.Broadcast()
}
