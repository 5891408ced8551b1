package runio

import (
	"io"
	"sync"
	"time"
)

// An open connection doesn't mean that a run is in use, because people forget about shells and forwarded ports. A run
// counts as used once it receives inputThreshold bytes or sends outputThreshold bytes within trafficWindow.
const (
	trafficWindow = time.Minute
	// inputThreshold is above the level of SSH keepalives, which add up to less than 300 bytes a minute. Each keystroke
	// takes at least 36 bytes.
	inputThreshold = 512
	// outputThreshold is far above the few KiB a minute that a forgotten top or watch command produces.
	outputThreshold = 1 << 20
)

// traffic records when a run's connections were last used. The zero value is ready to use, and it's safe for
// concurrent use.
type traffic struct {
	mu            sync.Mutex
	windowStart   time.Time
	input, output int // bytes since windowStart or the last use
	usedAt        time.Time
}

// add counts bytes sent to and from the run, and records a use if either total reaches its threshold.
func (t *traffic) add(input, output int) {
	t.mu.Lock()
	defer t.mu.Unlock()

	now := time.Now()
	if now.Sub(t.windowStart) >= trafficWindow {
		t.windowStart = now
		t.input = 0
		t.output = 0
	}

	t.input += input
	t.output += output
	if t.input >= inputThreshold || t.output >= outputThreshold {
		t.usedAt = now
		t.input = 0
		t.output = 0
	}
}

// noteUse records activity that counts however small it is, such as a keystroke in a terminal. It adds just enough
// input to reach the threshold.
func (t *traffic) noteUse() { t.add(inputThreshold, 0) }

// isRecent reports whether the last use was within trafficWindow. That's longer than the interval between checks for
// idle runs, so no use is missed.
func (t *traffic) isRecent() bool { return time.Since(t.lastUse()) < trafficWindow }

func (t *traffic) lastUse() time.Time {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.usedAt
}

// countedInput counts a command's input as traffic. In a terminal, any input at all is a use.
type countedInput struct {
	io.Reader
	traffic  *traffic
	terminal bool
}

func (i countedInput) Read(p []byte) (int, error) {
	n, err := i.Reader.Read(p)
	if i.terminal && n > 0 {
		i.traffic.noteUse()
	} else {
		i.traffic.add(n, 0)
	}
	return n, err
}

// countedOutput counts a command's output as traffic.
type countedOutput struct {
	io.Writer
	traffic *traffic
}

func (o countedOutput) Write(p []byte) (int, error) {
	o.traffic.add(0, len(p))
	return o.Writer.Write(p)
}
