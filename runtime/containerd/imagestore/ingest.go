package imagestore

import (
	"context"
	"slices"

	"github.com/containerd/containerd/v2/core/content"
	"github.com/containerd/errdefs"

	"berth/runtime/containerd/connection"
)

// maxWrite is how many bytes of a blob are sent to containerd at a time. gRPC allocates new memory for each message of
// 1 MiB or more, which costs more CPU time than the rest of the transfer combined.
const maxWrite = 512 << 10

// contentStore returns containerd's content store, wrapped for writing blobs.
func (s *Store) contentStore() content.Store {
	verifying := verifyingStore{Store: splittingStore{s.client.ContentStore()}, images: s}
	return replacingStore{Store: verifying, images: s}
}

// replacingStore lets a write replace a damaged blob. Without it, containerd would refuse the write because the blob
// is already stored.
type replacingStore struct {
	content.Store
	images *Store
}

// Writer implements content.Ingester.
func (s replacingStore) Writer(ctx context.Context, options ...content.WriterOpt) (content.Writer, error) {
	w, err := s.Store.Writer(ctx, options...)
	if !errdefs.IsAlreadyExists(err) {
		return w, err
	}

	var wanted content.WriterOpts
	for _, apply := range options {
		_ = apply(&wanted) // the call above already accepted these options
	}

	// checkBlob deletes the existing blob if it's damaged, and then reports it as not found. Retry only in that case.
	checkErr := s.images.checkBlob(ctx, wanted.Desc)
	if !connection.IsNotFound(checkErr) {
		return nil, err // the original "already exists" error
	}
	return s.Store.Writer(ctx, options...)
}

// splittingStore splits writes to containerd into messages of at most maxWrite bytes.
type splittingStore struct{ content.Store }

// Writer implements content.Ingester.
func (s splittingStore) Writer(ctx context.Context, options ...content.WriterOpt) (content.Writer, error) {
	w, err := s.Store.Writer(ctx, options...)
	if err != nil {
		return nil, err
	}
	return splittingWriter{w}, nil
}

type splittingWriter struct{ content.Writer }

// Write implements io.Writer.
func (w splittingWriter) Write(p []byte) (written int, err error) {
	for part := range slices.Chunk(p, maxWrite) {
		n, err := w.Writer.Write(part)
		written += n
		if err != nil {
			return written, err
		}
	}
	return written, nil
}
