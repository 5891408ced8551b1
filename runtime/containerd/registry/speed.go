package registry

import (
	"context"
	"errors"
	"io"
	"sync"
	"time"

	"github.com/containerd/containerd/v2/core/remotes"
	"github.com/opencontainers/go-digest"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"
)

const (
	speedTestTime  = 5 * time.Second // how long to measure the other nodes' speed before a test
	speedTestBytes = 8 << 20         // how much a test reads from the registry

	// speedFactor is how many times faster than the other nodes the registry must be for a pull to switch to it.
	// Nodes that share a slow uplink each measure only their share of it, so they keep copying from each other.
	speedFactor = 2
)

var errSlowPeers = errors.New("peer download is slower than the registry")

// speedTest keeps a slow node from delaying other nodes' pulls. While a pull copies a blob from other nodes, speedTest
// occasionally reads the next part from the registry instead, and compares the speeds. If the registry is much faster,
// the copy fails with errSlowPeers, and the pull moves on to its next endpoint. The zero value never finds the other
// nodes slow.
type speedTest struct {
	// registry lists the image's mirrors and registry, in the order they're tried.
	registry []*endpoint

	mu    sync.Mutex    // held during a test
	next  time.Time     // earliest time of the next test
	pause time.Duration // time between tests, which doubles after each one
	slow  bool          // whether a test has found the other nodes too slow
}

// compare runs a test if one is due, and returns the part of b's blob that it read from the registry. Otherwise, it
// returns no data. It fails with errSlowPeers if an earlier test found the registry faster.
func (s *speedTest) compare(b *peerBody) ([]byte, error) {
	// Skip the test if the image didn't come from a registry, or if the registry is down.
	if !b.needsRegistry || b.peers.registryDown.Load() {
		return nil, nil
	}
	if !s.mu.TryLock() { // another blob's download is running a test
		return nil, nil
	}
	defer s.mu.Unlock()

	if s.slow {
		return nil, errSlowPeers
	}

	elapsed := time.Since(b.start)
	peerRate := float64(b.received) / elapsed.Seconds()
	tooEarly := elapsed < speedTestTime || time.Now().Before(s.next)
	nearlyDone := float64(b.size-b.offset) < peerRate*speedTestTime.Seconds()
	if tooEarly || nearlyDone {
		return nil, nil
	}

	s.pause = 2 * max(s.pause, speedTestTime)
	s.next = time.Now().Add(s.pause)

	// Restart the measurement of the other nodes after the test, so that the test's duration doesn't count against
	// them.
	defer func() {
		b.start = time.Now()
		b.received = 0
	}()

	// Test the first endpoint that sends any data.
	for _, e := range s.registry {
		data, registryRate, err := measureSpeed(b.ctx, e.fetcher, b)
		if err != nil && len(data) == 0 {
			continue
		}
		s.slow = registryRate > speedFactor*peerRate
		return data, nil
	}
	return nil, nil
}

// measureSpeed reads a blob's next part from a registry. rate is in bytes per second, and covers only the second half
// of the data, to exclude TCP slow start. After an error, data holds whatever has arrived.
func measureSpeed(ctx context.Context, fetcher remotes.Fetcher, b *peerBody) (data []byte, rate float64, err error) {
	ctx, cancel := context.WithTimeout(ctx, stallTimeout)
	defer cancel()

	body, err := fetcher.Fetch(ctx, ocispec.Descriptor{
		MediaType: ocispec.MediaTypeImageLayer,
		Digest:    digest.Digest(b.name),
		Size:      b.size,
	})
	if err != nil {
		return nil, 0, err
	}
	defer body.Close()

	if _, err := seek(body, b.offset, io.SeekStart); err != nil {
		return nil, 0, err
	}

	data = make([]byte, min(speedTestBytes, b.size-b.offset))
	half := len(data) / 2
	if n, err := io.ReadFull(body, data[:half]); err != nil {
		return data[:n], 0, err
	}

	start := time.Now()
	if n, err := io.ReadFull(body, data[half:]); err != nil {
		return data[:half+n], 0, err
	}
	return data, float64(len(data)-half) / time.Since(start).Seconds(), nil
}
