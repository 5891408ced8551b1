package imagestore

import (
	"sync"
	"time"

	"github.com/opencontainers/go-digest"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"

	"berth/model/oci"
)

// progressInterval is how often a pull reports its progress.
const progressInterval = 250 * time.Millisecond

// progressMeter measures the progress of a pull.
type progressMeter struct {
	mu        sync.Mutex
	blobs     map[digest.Digest]*blobProgress
	unpacking bool
}

type blobProgress struct {
	done, size int64 // in bytes
	isLayer    bool
}

// reportProgress periodically calls report with the progress of the pull of the image fullName, until stop is called.
//
// Pulls of the same image run one at a time. While the caller waits for another pull, report receives that pull's
// meter. The last call to report, which stop triggers, always receives own, the caller's meter.
func (s *Store) reportProgress(fullName string, own *progressMeter, report func(*progressMeter)) (stop func()) {
	stopping := make(chan struct{})
	ticks := time.Tick(progressInterval)
	var reporting sync.WaitGroup
	reporting.Go(func() {
		for {
			select {
			case <-stopping:
				report(own)
				return
			case <-ticks:
				if running, ok := s.pullMeters.Load(fullName); ok {
					report(running.(*progressMeter))
				}
			}
		}
	})

	return func() {
		close(stopping)
		reporting.Wait()
	}
}

// progress returns the current progress. reference is the image name that the caller asked for.
func (m *progressMeter) progress(reference string) oci.PullProgress {
	m.mu.Lock()
	defer m.mu.Unlock()

	p := oci.PullProgress{Reference: reference, Unpacking: m.unpacking}
	for _, blob := range m.blobs {
		p.TotalBytes += blob.size
		p.DoneBytes += blob.done
		if blob.isLayer {
			p.Layers++
			if blob.done == blob.size {
				p.LayersDone++
			}
		}
	}
	return p
}

// addLayer adds a layer to the total.
func (m *progressMeter) addLayer(d ocispec.Descriptor) { m.addBlob(d, true) }

// addDocument adds an index, a manifest or a config to the total.
func (m *progressMeter) addDocument(d ocispec.Descriptor) { m.addBlob(d, false) }

// addBlob adds a blob to the total, unless it's already included.
func (m *progressMeter) addBlob(d ocispec.Descriptor, isLayer bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.blobs[d.Digest] == nil {
		m.blobs[d.Digest] = &blobProgress{size: d.Size, isLayer: isLayer}
	}
}

// setDone sets how many bytes of a blob are stored.
func (m *progressMeter) setDone(name digest.Digest, done int64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if blob := m.blobs[name]; blob != nil {
		blob.done = min(done, blob.size)
	}
}

// setUnpacking records that all layers are downloaded, and only unpacking remains.
func (m *progressMeter) setUnpacking() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.unpacking = true
}
