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
	speedTestTime  = 5 * time.Second // how long the speed of the other hosts is measured before a test
	speedTestBytes = 8 << 20
	// A pull changes to the registry if the registry is this many times as fast as the other hosts. Hosts that share a
	// slow uplink to the registry measure only their part of its bandwidth, so they keep copying from each other.
	speedFactor = 2
)

var errSlowPeers = errors.New("peer download is slower than the registry")

// speedTest keeps a slow host from delaying the pulls of others. While a pull copies a blob from other hosts of the
// cluster (a peerBody), speedTest sometimes reads the next bytes from the registry instead, and compares the speeds. If the
// registry is much faster, the copy fails with errSlowPeers, and the pull continues with its next source. The zero value
// never compares.
type speedTest struct {
	// registry has the mirrors and the registry of the image, in the order of their use.
	registry []*endpoint

	mu    sync.Mutex    // locked during a test
	next  time.Time     // earliest time of the next test
	pause time.Duration // between two tests; doubles with each test
	slow  bool
}

// compare returns the next bytes of a blob from the registry if a test is due, and errSlowPeers if the
// last test found the registry faster. Otherwise the result is empty.
func (s *speedTest) compare(b *peerBody) ([]byte, error) {
	if !b.needsRegistry || b.peers.registryDown.Load() { // an imported image has no registry
		return nil, nil
	}
	if !s.mu.TryLock() { // the copy of another blob is testing
		return nil, nil
	}
	defer s.mu.Unlock()

	if s.slow {
		return nil, errSlowPeers
	}

	passed := time.Since(b.began)
	rate := float64(b.received) / passed.Seconds()
	nearlyDone := float64(b.size-b.offset) < rate*speedTestTime.Seconds()
	if passed < speedTestTime || time.Now().Before(s.next) || nearlyDone {
		return nil, nil
	}

	s.pause = 2 * max(s.pause, speedTestTime)
	s.next = time.Now().Add(s.pause)
	defer func() { b.began, b.received = time.Now(), 0 }()

	for _, e := range s.registry {
		data, registryRate, err := measureSpeed(b.ctx, e.fetcher, b)
		if err != nil && len(data) == 0 {
			continue
		}
		s.slow = registryRate > speedFactor*rate
		return data, nil
	}
	return nil, nil
}

// measureSpeed reads the next bytes of a blob from a registry. rate is in bytes per second, and is measured only on the
// second half of data, because of TCP slow start. After an error, data has what has arrived.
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

	began := time.Now()
	if n, err := io.ReadFull(body, data[half:]); err != nil {
		return data[:half+n], 0, err
	}
	return data, float64(len(data)-half) / time.Since(began).Seconds(), nil
}
