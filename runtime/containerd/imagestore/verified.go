package imagestore

import (
	"context"
	"maps"
	"sync"
	"time"

	"github.com/containerd/containerd/v2/core/content"
	"github.com/opencontainers/go-digest"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"
)

// Reading a large layer takes many seconds, and many images can share it. So routine checks read a layer only once per
// RecheckInterval, whichever image has it. Writing a layer counts as reading it: its checksum is computed then, and a
// second read would only see the page cache.

// RecheckInterval is how long a verified layer is assumed to stay intact.
const RecheckInterval = 24 * time.Hour

// verifiedSet records when blobs or snapshots were last known to be intact. It's kept only in memory, so that nothing
// is trusted after a power cut. The zero value is an empty set.
type verifiedSet struct {
	mu sync.Mutex
	at map[string]time.Time
}

func (v *verifiedSet) add(key string, now time.Time) {
	v.mu.Lock()
	defer v.mu.Unlock()

	if v.at == nil {
		v.at = map[string]time.Time{}
	}
	maps.DeleteFunc(v.at, func(_ string, at time.Time) bool { return now.Sub(at) >= RecheckInterval })
	v.at[key] = now
}

// has reports whether key was added less than RecheckInterval ago.
func (v *verifiedSet) has(key string, now time.Time) bool {
	v.mu.Lock()
	defer v.mu.Unlock()

	at, ok := v.at[key]
	return ok && now.Sub(at) < RecheckInterval
}

func (v *verifiedSet) clear() {
	v.mu.Lock()
	defer v.mu.Unlock()
	clear(v.at)
}

// distrustLayers makes routine checks read every layer again. Call it on finding damage, since a disk that has damaged
// one layer may have damaged others.
func (s *Store) distrustLayers() {
	s.verifiedBlobs.clear()
	s.verifiedSnapshots.clear()
}

// checkLayerBlob is checkBlob for routine checks. It skips a recently verified blob, unless its file is missing or
// truncated.
func (s *Store) checkLayerBlob(ctx context.Context, blob ocispec.Descriptor) error {
	if s.verifiedBlobs.has(blob.Digest.String(), s.Now()) && s.hasLastByte(ctx, blob) {
		return nil
	}
	return s.checkBlob(ctx, blob)
}

// hasLastByte reports whether the end of a blob can be read. Looking up the blob's size wouldn't do, because containerd
// takes that from its database instead of the file.
func (s *Store) hasLastByte(ctx context.Context, blob ocispec.Descriptor) bool {
	reader, err := s.client.ContentStore().ReaderAt(ctx, blob)
	if err != nil {
		return false
	}
	defer reader.Close()

	var last [1]byte
	n, _ := reader.ReadAt(last[:], reader.Size()-1)
	return n == len(last)
}

// verifyingStore records the blobs that it writes as verified, since containerd computes their digests.
type verifyingStore struct {
	content.Store
	images *Store
}

// Writer implements content.Ingester.
func (s verifyingStore) Writer(ctx context.Context, options ...content.WriterOpt) (content.Writer, error) {
	w, err := s.Store.Writer(ctx, options...)
	if err != nil {
		return nil, err
	}
	return &verifyingWriter{Writer: w, images: s.images}, nil
}

type verifyingWriter struct {
	content.Writer
	images *Store
	wrote  bool
}

// Write implements io.Writer.
func (w *verifyingWriter) Write(p []byte) (int, error) {
	w.wrote = true
	return w.Writer.Write(p)
}

// Commit implements content.Writer.
func (w *verifyingWriter) Commit(ctx context.Context, size int64, want digest.Digest, options ...content.Opt) error {
	if err := w.Writer.Commit(ctx, size, want, options...); err != nil {
		return err
	}

	// Without a write, containerd has reused a file that it already had, and hasn't computed its digest.
	if w.wrote {
		w.images.verifiedBlobs.add(w.Digest().String(), w.images.Now())
	}
	return nil
}
