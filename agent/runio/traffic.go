package runio

import (
	"io"
	"sync"
	"time"
)

// An open connection alone is no use of a run, because people forget shells and forwarded ports. Only traffic is a use.

// The bytes of a run within trafficWindow that count as a use. The keep-alive messages of SSH have less than 300 bytes a
// minute, and each key has at least 36. The output of a forgotten top or watch has some KiB a minute.
const (
	trafficWindow = time.Minute
	usedInput     = 512
	usedOutput    = 1 << 20
)

// traffic records when users have last used the connections of a run. The zero value is ready, and all methods are safe
// for concurrent use.
type traffic struct {
	mu            sync.Mutex
	windowStart   time.Time
	input, output int // bytes since windowStart
	usedAt        time.Time
}

func (t *traffic) add(input, output int) {
	t.mu.Lock()
	defer t.mu.Unlock()

	now := time.Now()
	if now.Sub(t.windowStart) >= trafficWindow {
		t.windowStart = now
		t.input = 0
		t.output = 0
	}

	t.input = t.input + input
	t.output = t.output + output
	if t.input >= usedInput || t.output >= usedOutput {
		t.usedAt = now
		t.input = 0
		t.output = 0
	}
}

// noteUse records a use whatever its size, such as a key in a terminal.
func (t *traffic) noteUse() { t.add(usedInput, 0) }

// isRecent reports whether the last use was within trafficWindow, which is longer than the interval of the checks for idle
// runs.
func (t *traffic) isRecent() bool { return time.Since(t.lastUse()) < trafficWindow }

func (t *traffic) lastUse() time.Time {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.usedAt
}

// countedInput counts the input of a command.
type countedInput struct {
	io.Reader
	traffic    *traffic
	isTerminal bool
}

func (i countedInput) Read(p []byte) (int, error) {
	n, err := i.Reader.Read(p)
	if i.isTerminal && n > 0 {
		i.traffic.noteUse()
	} else {
		i.traffic.add(n, 0)
	}
	return n, err
}

// countedOutput counts the output of a command.
type countedOutput struct {
	io.Writer
	traffic *traffic
}

func (o countedOutput) Write(p []byte) (int, error) {
	o.traffic.add(0, len(p))
	return o.Writer.Write(p)
}
