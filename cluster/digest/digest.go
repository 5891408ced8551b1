// Package digest detects state divergence between servers, whether from nondeterminism or memory corruption. Each
// server checksums its entire state at the same log index, and the leader compares the results. This also catches
// corruption in rows that are never written.
//
// The checksum leaves out prose (see package prose), because servers that applied an entry with different builds store
// different words for it.
package digest

import (
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"io"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"berth/state"
)

// Digest is the SHA-256 of a server's state after it applied the log entry at Index.
type Digest struct {
	Index uint64 `json:"index"`
	Sum   string `json:"sum"`
}

const (
	maxDigests  = 16 // how many recent digests a Digester keeps
	timeDivisor = 64 // at most 1/64 of the time is spent computing digests
)

// Digester computes one server's digests. It divides time into intervals, and computes a digest after the first log
// entry in each. The intervals are based on the entries' timestamps, so all servers choose the same entries.
//
// If computing a digest is slow, the interval doubles as often as needed. Longer intervals are multiples of shorter
// ones, so slow and fast servers still have some digests in common.
type Digester struct {
	minInterval time.Duration
	log         *slog.Logger
	tasks       sync.WaitGroup
	stopped     atomic.Bool
	enabled     atomic.Bool

	lastEntry int64 // timestamp of the latest entry in Unix nanoseconds; only IsDue uses it

	mu       sync.Mutex
	interval time.Duration // minInterval times a power of two
	busy     bool          // a digest is being computed
	digests  []Digest      // oldest first
}

// NewDigester returns a Digester that starts out disabled, because a single server has nothing to compare with.
func NewDigester(minInterval time.Duration, log *slog.Logger) *Digester {
	return &Digester{minInterval: minInterval, interval: minInterval, log: log}
}

// Enable makes the Digester compute digests from the next entry on.
func (d *Digester) Enable() { d.enabled.Store(true) }

// Stop cancels the digest in progress and waits for it. No entries may be applied afterward.
func (d *Digester) Stop() {
	d.stopped.Store(true)
	d.Wait()
}

// Wait blocks until no digest is being computed.
func (d *Digester) Wait() { d.tasks.Wait() }

// IsDue reports whether to call Start after applying the entry with this timestamp. The goroutine that applies
// entries must call it for each one.
func (d *Digester) IsDue(entryTime time.Time) bool {
	if !d.enabled.Load() {
		return false
	}

	previous := d.lastEntry
	current := entryTime.UnixNano()
	d.lastEntry = current

	d.mu.Lock()
	defer d.mu.Unlock()

	startsInterval := previous/int64(d.interval) != current/int64(d.interval)
	return !d.busy && startsInterval
}

// Start computes a digest of the current state in the background.
func (d *Digester) Start(s *state.Store) {
	d.mu.Lock()
	defer d.mu.Unlock()

	d.busy = true
	snapshot := s.Snapshot()
	index := s.View().Index()
	d.tasks.Go(func() { d.compute(snapshot, index) })
}

func (d *Digester) compute(snapshot *state.Snapshot, index uint64) {
	start := time.Now()
	sum := sha256.New()
	err := snapshot.WriteWithoutProse(stoppableWriter{sum, &d.stopped})
	took := time.Since(start)
	if err != nil && !errors.Is(err, errStopped) {
		d.log.Error("failed to compute state digest", "index", index, "error", err)
	}

	d.mu.Lock()
	defer d.mu.Unlock()

	d.busy = false
	d.interval = intervalFor(d.minInterval, took)
	if err != nil {
		return
	}

	d.digests = append(d.digests, Digest{index, hex.EncodeToString(sum.Sum(nil))})
	if extra := len(d.digests) - maxDigests; extra > 0 {
		d.digests = d.digests[extra:]
	}
}

// intervalFor doubles interval until took is at most 1/timeDivisor of it.
func intervalFor(interval, took time.Duration) time.Duration {
	for interval < took*timeDivisor {
		interval *= 2
	}
	return interval
}

// Latest returns the most recent digests, oldest first.
func (d *Digester) Latest() []Digest {
	d.mu.Lock()
	defer d.mu.Unlock()
	return slices.Clone(d.digests)
}

var errStopped = errors.New("server is shutting down")

// stoppableWriter fails once stopped is true.
type stoppableWriter struct {
	io.Writer
	stopped *atomic.Bool
}

func (w stoppableWriter) Write(p []byte) (int, error) {
	if w.stopped.Load() {
		return 0, errStopped
	}
	return w.Writer.Write(p)
}

// Difference describes a log index at which the servers' states differ. The zero value means that they all agree.
type Difference struct {
	Index uint64
	// Majority is the checksum that more than half of all servers share, or empty if there is none.
	Majority string
	// Servers lists the IDs of the servers with any other checksum. If there is a majority, their state is wrong.
	Servers []string
}

// FindDifference compares the servers' digests, which are keyed by server ID. serverCount is the total number of
// servers in the cluster. If there are several differences, it prefers one with a majority, and then the newest.
func FindDifference(digests map[string][]Digest, serverCount int) (found Difference) {
	sums := map[uint64]map[string][]string{} // server IDs, keyed by log index and then by checksum
	for _, id := range slices.Sorted(maps.Keys(digests)) {
		for _, d := range digests[id] {
			if sums[d.Index] == nil {
				sums[d.Index] = map[string][]string{}
			}
			sums[d.Index][d.Sum] = append(sums[d.Index][d.Sum], id)
		}
	}

	for index, idsBySum := range sums {
		if len(idsBySum) == 1 {
			continue // the servers agree
		}

		d := Difference{Index: index}
		for sum, ids := range idsBySum {
			if 2*len(ids) > serverCount {
				d.Majority = sum
			} else {
				d.Servers = append(d.Servers, ids...)
			}
		}

		slices.Sort(d.Servers)
		if found.Index == 0 || d.isPreferredTo(&found) {
			found = d
		}
	}
	return found
}

func (d *Difference) hasMajority() bool { return d.Majority != "" }

func (d *Difference) isPreferredTo(other *Difference) bool {
	if d.hasMajority() != other.hasMajority() {
		return d.hasMajority()
	}
	return d.Index > other.Index
}
