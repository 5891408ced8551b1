package stream

import (
	"cmp"
	"errors"
	"io"
	"sync"
	"sync/atomic"
)

// Each channel of a Session has flow control as in HTTP/2. The sender may send only as many bytes as its sendWindow has
// left. The receiver buffers those bytes in a receiveWindow. As they're read, it sends the sender credit, which is
// permission to send that many more bytes, in a WindowUpdate frame.

// blockSize is how many bytes of a channel's data a block holds.
const blockSize = 64 << 10

// block is a pooled buffer. A receiveWindow keeps unread bytes in the first blockSize bytes. The extra byte lets a
// block also hold a frame: the channel byte, followed by the payload.
type block [1 + blockSize]byte

var blockPool = sync.Pool{New: func() any { return new(block) }}

// extraWindows is the total number of bytes by which this process's receive windows have grown. Capping it at
// maxExtraWindows bounds the memory that users can tie up with many fast connections.
var extraWindows atomic.Int64

const maxExtraWindows = 128 << 20

// receiveWindow buffers up to size unread bytes of a channel. The session appends to it with fill, and a single reader
// drains it with next and advance.
//
// The bytes are kept in a queue of blocks, all of which are full except the last. With a blockSize of 4, start = 2,
// end = 1 and unread = 7 would look like this:
//
//	[. . a b] [c d e f] [g . . .]
type receiveWindow struct {
	mu             sync.Mutex
	wake           sync.Cond // signaled when bytes arrive or the window is closed
	size           int       // current window size in bytes
	blocks         []*block
	start, end     int   // the unread bytes run from start in the first block to end in the last
	unread         int   // number of buffered bytes
	unacknowledged int   // bytes read since the last WindowUpdate
	filling        bool  // fill is writing to the last block, past end
	ended          bool  // close has been called
	err            error // if set, returned instead of io.EOF after the last byte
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

// space returns the free part of the last block, adding a block if necessary. The caller writes to it without holding
// the lock, so space sets filling to keep the block from being freed until stopFilling is called.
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

// add makes the n bytes that fill has just written available to the reader. They're dropped if the window is closed.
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

// freeBlocks returns fully read blocks to the pool, so that an idle channel uses no memory. w.mu must be held.
func (w *receiveWindow) freeBlocks() {
	for len(w.blocks) > 0 {
		if w.isFirstBlockInUse() {
			return
		}

		blockPool.Put(w.blocks[0])
		w.blocks = w.blocks[1:]
		w.start = 0
	}
	w.blocks = nil
	w.end = 0
}

// isFirstBlockInUse reports whether the reader or fill still needs the first block. w.mu must be held.
func (w *receiveWindow) isFirstBlockInUse() bool {
	if isAlsoLast := len(w.blocks) == 1; isAlsoLast {
		return w.filling || w.unread > 0
	}
	return w.start < blockSize // the block is full, and the reader hasn't reached its end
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

	// The first block may be fully read but not yet freed, if fill was still using it when its last byte was read.
	if w.start == blockSize {
		w.freeBlocks()
	}
	return w.blocks[0][w.start:min(blockSize, w.start+w.unread)], nil
}

// advance consumes the first n bytes. If it returns a nonzero credit, the caller must send that credit to the peer in a
// WindowUpdate.
func (w *receiveWindow) advance(n int) (credit int) {
	w.mu.Lock()
	defer w.mu.Unlock()

	w.start += n
	w.unread -= n
	w.freeBlocks()

	// To limit the number of updates, hold the credit back until it amounts to a quarter of the window.
	w.unacknowledged += n
	if w.unacknowledged < w.size/4 || w.ended {
		return 0
	}

	credit = w.unacknowledged
	w.unacknowledged = 0
	return credit + w.grow()
}

// grow doubles the window if the reader is keeping up with the sender, because a small window limits throughput on a
// high-latency connection. It returns the number of bytes added. w.mu must be held.
func (w *receiveWindow) grow() int {
	growth := w.size
	readerIsBehind := w.unread > 0
	if readerIsBehind || w.size+growth > MaxWindow {
		return 0
	}

	// Claim the memory from the process-wide budget, and back out if that exceeds it.
	total := extraWindows.Add(int64(growth))
	if total > maxExtraWindows {
		extraWindows.Add(int64(-growth))
		return 0
	}

	w.size += growth
	return growth
}

// close stops accepting bytes. Once the reader has drained the buffer, it gets err, or io.EOF if err is nil. Only the
// first call has any effect.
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
	wake sync.Cond // signaled when left or err changes
	left int
	err  error // set by close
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

// add allows n more bytes to be sent.
func (w *sendWindow) add(n int) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.left += n
	w.wake.Broadcast()
}

// close makes reserve fail with err, or with io.ErrClosedPipe if err is nil. The first error wins.
func (w *sendWindow) close(err error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.err = cmp.Or(w.err, err, io.ErrClosedPipe)
	w.wake.Broadcast()
}
