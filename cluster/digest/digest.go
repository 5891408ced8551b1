// Package digest detects state divergence between servers, whether from nondeterminism or memory corruption. Each
// server checksums its entire state at the same log index, and the leader compares the results. This also catches
// corruption in rows that are never written.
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

// Digest is the SHA-256 of a server's state after the entry with an index.
type Digest struct {
	Index uint64 `json:"index"`
	Sum   string `json:"sum"`
}

const (
	maxDigests  = 16 // kept by a Digester
	timeDivisor = 64 // computing digests takes at most 1/64 of the time
)

// Digester computes the digests of one server. It computes a digest after the first entry in
// each interval, by the times in the entries, so that all servers choose the same entries. If computing is slow, the
// interval is doubled as often as needed. The longer interval is a multiple of the shorter one, so slow and fast
// servers still have digests of some common entries.
type Digester struct {
	minInterval time.Duration
	log         *slog.Logger
	tasks       sync.WaitGroup
	stopped     atomic.Bool
	enabled     atomic.Bool

	lastEntry int64 // time of the latest entry in ns; used only by IsDue

	mu       sync.Mutex
	interval time.Duration // minInterval times a power of two
	busy     bool
	digests  []Digest // the newest last
}

// NewDigester returns a disabled Digester: a single server has no state to compare with.
func NewDigester(minInterval time.Duration, log *slog.Logger) *Digester {
	return &Digester{minInterval: minInterval, interval: minInterval, log: log}
}

// Enable makes the Digester compute digests from the next entry on.
func (d *Digester) Enable() { d.enabled.Store(true) }

// Stop cancels the present digest. No entry may be applied any more.
func (d *Digester) Stop() {
	d.stopped.Store(true)
	d.Wait()
}

// Wait returns when no digest is being computed.
func (d *Digester) Wait() { d.tasks.Wait() }

// IsDue reports whether Start has to be called after the entry with this time. The
// goroutine that applies entries calls IsDue for each entry.
func (d *Digester) IsDue(entryTime time.Time) bool {
	if !d.enabled.Load() {
		return false
	}
	before := d.lastEntry
	now := entryTime.UnixNano()
	d.lastEntry = now
	d.mu.Lock()
	defer d.mu.Unlock()
	return !d.busy && before/int64(d.interval) != now/int64(d.interval)
}

// Start computes a digest of the present state in the background.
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
	err := snapshot.Write(stoppableWriter{sum, &d.stopped})
	took := time.Since(start)
	if err != nil && !errors.Is(err, errStopped) {
		d.log.Error("failed to compute state digest", "index", index, "error", err)
	}

	d.mu.Lock()
	defer d.mu.Unlock()

	d.busy = false
	d.interval = intervalFor(d.minInterval, took)
	if err == nil {
		d.digests = append(d.digests, Digest{index, hex.EncodeToString(sum.Sum(nil))})
		d.digests = d.digests[max(0, len(d.digests)-maxDigests):]
	}
}

// intervalFor doubles an interval until a digest takes at most 1/timeDivisor of the interval.
func intervalFor(interval, took time.Duration) time.Duration {
	for interval < took*timeDivisor {
		interval *= 2
	}
	return interval
}

// Latest returns the latest digests, the newest last.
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

// Difference is an index with different states on the servers. The zero value means that all
// states are equal.
type Difference struct {
	Index    uint64
	Majority string   // sum on more than half of all servers; empty: there is none
	Servers  []string // ids of the servers with a different sum; with a majority, their state is wrong
}

// FindDifference compares the digests of servers by server id. servers is the number of all
// servers in the cluster. Of several differences, FindDifference prefers a difference with a
// majority, and then the newest.
func FindDifference(digests map[string][]Digest, servers int) (found Difference) {
	sums := map[uint64]map[string][]string{} // server ids by index and sum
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
			continue
		}

		d := Difference{Index: index}
		for sum, ids := range idsBySum {
			if 2*len(ids) > servers {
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
