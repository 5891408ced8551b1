package logwriter

import (
	"bytes"
	"io"
	"time"

	"golang.org/x/time/rate"

	"berth/runtime/crilog"
)

// Limits on a container's output. The log writer runs outside the container's resource limits, so without these, a
// process that writes endlessly would use up the host's CPU and disk.
const (
	outputRate  = 1 << 20  // bytes per second, once the burst is used up
	outputBurst = 16 << 20 // bytes

	// readInterval is the minimum time between reads, so that one read picks up many small writes. The first readBurst
	// reads aren't delayed, which keeps stdout and stderr lines in their original order.
	readInterval = 5 * time.Millisecond
	readBurst    = 1000
)

// rateNote is added to the log when a container's output is throttled.
const rateNote = "berth: output exceeds 1 MiB/s and is being throttled, which slows the process. Write large data to files instead"

// outputLimiter limits a container's output to outputRate, and reads it at most once per readInterval. It slows the
// container down through backpressure: a write to a full pipe blocks until the next read.
type outputLimiter struct{ bytes, reads *rate.Limiter }

func newOutputLimiter() *outputLimiter {
	return &outputLimiter{
		bytes: rate.NewLimiter(outputRate, outputBurst),
		reads: rate.NewLimiter(rate.Every(readInterval), readBurst),
	}
}

// delay accounts for a read of n bytes and returns how long to wait before the next one. tooMuch reports whether the
// output has exceeded outputRate.
func (l *outputLimiter) delay(n int, now time.Time) (delay time.Duration, tooMuch bool) {
	forBytes := l.bytes.ReserveN(now, n).DelayFrom(now)
	forRead := l.reads.ReserveN(now, 1).DelayFrom(now)
	return max(forBytes, forRead), forBytes > 0
}

// copyOutput copies one of the container's streams to log until the stream ends. name is the stream's name in the log.
func (l *outputLimiter) copyOutput(log *CappedFile, name string, stream io.Reader) {
	// Limit the size of a read, so that a single record, with its header and newline, always fits in the log file.
	maxText := log.Limit - int64(crilog.HeaderSize) - 1
	buffer := make([]byte, max(1, min(logChunkSize, maxText)))

	for {
		n, err := stream.Read(buffer)
		if err != nil {
			return
		}
		log.record(name, buffer[:n])

		// Record headers take disk space too, so they count toward the rate.
		lines := bytes.Count(buffer[:n], []byte("\n"))
		pause, tooMuch := l.delay(n+lines*crilog.HeaderSize, time.Now())
		if tooMuch {
			log.writeRateNote()
		}
		time.Sleep(pause)
	}
}
