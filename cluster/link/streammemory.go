package link

import (
	"errors"
	"math"
	"net"
	"sync"
	"sync/atomic"

	"github.com/libp2p/go-yamux/v5"
)

// grownWindows is the total number of bytes by which the receive windows of all yamux streams have grown. (A window is
// how much unread data a stream may buffer.) yamux asks a MemoryManager before it grows a window, so refusing at
// maxGrownWindows bounds this process's memory use.
var grownWindows atomic.Int64

// initialWindowPriority is the priority with which yamux reserves a stream's initial window.
const initialWindowPriority = math.MaxUint8

var errManyWindows = errors.New("stream window memory limit reached")

// streamMemory implements yamux.MemoryManager for one stream.
type streamMemory struct {
	mu    sync.Mutex
	grown int64 // this stream's share of grownWindows
	ended bool  // Done has been called
}

func newStreamMemory() (yamux.MemoryManager, error) { return &streamMemory{}, nil }

// ReserveMemory decides whether the stream's window may grow by size. yamux also calls it for the initial window, which
// is always allowed.
func (m *streamMemory) ReserveMemory(size int, priority uint8) error {
	if priority == initialWindowPriority {
		return nil
	}

	m.mu.Lock()
	defer m.mu.Unlock()

	if m.ended {
		return net.ErrClosed
	}

	total := grownWindows.Add(int64(size))
	if total > maxGrownWindows {
		grownWindows.Add(int64(-size))
		return errManyWindows
	}

	m.grown += int64(size)
	return nil
}

// ReleaseMemory does nothing, because windows don't shrink.
func (m *streamMemory) ReleaseMemory(int) {}

// Done releases the stream's reservations. yamux calls it when the stream ends.
func (m *streamMemory) Done() {
	m.mu.Lock()
	defer m.mu.Unlock()
	grownWindows.Add(-m.grown)
	m.grown = 0
	m.ended = true
}
