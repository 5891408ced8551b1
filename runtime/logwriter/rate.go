package logwriter

import (
	"bytes"
	"io"
	"time"

	"golang.org/x/time/rate"

	"berth/runtime/crilog"
)

// Limits of the output of a container. The logger runs outside of the container's limits, so
// without these limits a program that writes without end would use the processor and the disk of
// the host.
const (
	outputRate  = 1 << 20 // bytes per second after a burst
	outputBurst = 16 << 20
	// readInterval is the minimum time between two reads, so that the logger gets many small writes in one read. The
	// first readBurst reads have no delay: the lines of standard output and standard error stay in their order.
	readInterval = 5 * time.Millisecond
	readBurst    = 1000
)

const rateNote = "berth: output exceeds 1 MiB/s and is being throttled, which slows the process. Write large data to files instead"

// outputLimiter limits the output of a container to outputRate, and the reads of the output to one
// per readInterval. The container isn't told to wait: its pipe is full until the next read.
type outputLimiter struct{ bytes, reads *rate.Limiter }

func newOutputLimiter() *outputLimiter {
	return &outputLimiter{rate.NewLimiter(outputRate, outputBurst), rate.NewLimiter(rate.Every(readInterval), readBurst)}
}

// delay counts a read of n bytes and returns how long the logger must wait before the next read, and
// whether the reason is the amount of output.
func (l *outputLimiter) delay(n int, now time.Time) (delay time.Duration, tooMuch bool) {
	forBytes := l.bytes.ReserveN(now, n).DelayFrom(now)
	forRead := l.reads.ReserveN(now, 1).DelayFrom(now)
	return max(forBytes, forRead), forBytes > 0
}

// copyOutput copies a stream of the container to its log until the end of the stream.
func (l *outputLimiter) copyOutput(log *CappedFile, name string, stream io.Reader) {
	buffer := make([]byte, max(1, min(logChunkSize, log.Limit-int64(crilog.HeaderSize)-1)))
	for {
		n, err := stream.Read(buffer)
		if err != nil {
			return
		}

		log.record(name, buffer[:n])
		lines := bytes.Count(buffer[:n], []byte("\n"))
		pause, tooMuch := l.delay(n+lines*crilog.HeaderSize, time.Now()) // each line needs a header in the log
		if tooMuch {
			log.writeRateNote()
		}
		time.Sleep(pause)
	}
}
