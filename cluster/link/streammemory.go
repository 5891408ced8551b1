package link

import (
	"errors"
	"math"
	"net"
	"sync"
	"sync/atomic"

	"github.com/libp2p/go-yamux/v5"
)

// grownWindows is the sum of the bytes by which the receive windows of all yamux streams have grown. yamux asks a
// MemoryManager before it enlarges a window. Refusals at maxGrownWindows bound the memory of this process.
var grownWindows atomic.Int64

var errManyWindows = errors.New("stream window memory limit reached")

// streamMemory implements yamux.MemoryManager for one stream.
type streamMemory struct {
	mu    sync.Mutex
	grown int64
	ended bool
}

func newStreamMemory() (yamux.MemoryManager, error) { return &streamMemory{}, nil }

// ReserveMemory is called with the highest priority for the first window of the stream, which is always allowed, and
// then each time the window shall grow.
func (m *streamMemory) ReserveMemory(size int, priority uint8) error {
	if priority == math.MaxUint8 {
		return nil
	}

	m.mu.Lock()
	defer m.mu.Unlock()

	if m.ended {
		return net.ErrClosed
	}
	if grownWindows.Add(int64(size)) > maxGrownWindows {
		grownWindows.Add(int64(-size))
		return errManyWindows
	}

	m.grown += int64(size)
	return nil
}

// ReleaseMemory does nothing, because windows don't shrink.
func (m *streamMemory) ReleaseMemory(int) {}

// Done is called at the end of the stream.
func (m *streamMemory) Done() {
	m.mu.Lock()
	defer m.mu.Unlock()
	grownWindows.Add(-m.grown)
	m.grown = 0
	m.ended = true
}
