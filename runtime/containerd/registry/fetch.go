package registry

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"

	"github.com/containerd/containerd/v2/core/content"
	"github.com/containerd/containerd/v2/core/remotes"
	remoteerrors "github.com/containerd/containerd/v2/core/remotes/errors"
	"github.com/containerd/errdefs"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"

	"berth/runtime"
)

// ParallelFetches is how many calls of Image.Fetch should run at a time. The same number of idle connections per host
// stays open for later calls.
const ParallelFetches = 4

// Fetch fetches a blob into the content store of this host, which checks the digest. Fetch calls progress with the number
// of stored bytes. The error is a *runtime.PullError, an error of the store, or the cause of the end of ctx.
func (m *Image) Fetch(ctx context.Context, store content.Store, d ocispec.Descriptor, progress func(done int64)) error {
	d = PlainDescriptor(d)
	var furthest int64 // starting over isn't progress
	return m.tryEndpoints(ctx, func(e *endpoint) error {
		advance := func(done int64) {
			if done > furthest {
				furthest = done
				e.progress.Note()
			}
			progress(done)
		}

		retry, err := e.fetch(ctx, store, d, advance)
		if retry {
			_, err = e.fetch(ctx, store, d, advance)
		}
		return err
	})
}

// fetch fetches a blob, or the missing rest of a blob, from the endpoint. Wrong content is deleted. retry reports that a
// second call, which starts at the first byte, may succeed: the existing part may have been wrong, or the endpoint may be
// unable to send only the rest.
func (e *endpoint) fetch(ctx context.Context, store content.Store, d ocispec.Descriptor, progress func(done int64)) (retry bool, err error) {
	source := &progressFetcher{fetcher: e.fetcher, progress: progress}
	err = remotes.Fetch(ctx, store, source, d)
	if err == nil || errdefs.IsAlreadyExists(err) {
		progress(d.Size)
		return false, nil
	}
	if ctx.Err() != nil {
		return false, err
	}

	tooShort := source.err == nil && errors.Is(err, io.ErrUnexpectedEOF) // although the answer was complete
	isWrongContent := errdefs.IsFailedPrecondition(err) || errdefs.IsInvalidArgument(err) || tooShort
	if isWrongContent || isRangeRefused(err) {
		_ = store.Abort(ctx, remotes.MakeRefKey(ctx, d)) // fails if there is no partial blob
		retry = source.resumed || !source.requested
	}

	switch {
	case isWrongContent:
		return retry, fmt.Errorf("%w: %s returned the wrong content for blob %s (%d bytes)", runtime.ErrInvalid, e.name(), d.Digest, d.Size)
	case source.err != nil:
		return retry, source.err
	}
	return false, &storeError{err}
}

func isRangeRefused(err error) bool {
	status, ok := errors.AsType[remoteerrors.ErrUnexpectedStatus](err)
	return ok && status.StatusCode == http.StatusRequestedRangeNotSatisfiable
}

// progressFetcher fetches one blob and reports the progress. progressFetcher also stores errors of the endpoint, to
// distinguish these errors from errors of the content store.
type progressFetcher struct {
	io.ReadCloser       // the body of the blob, after Fetch
	offset        int64 // in the blob

	fetcher   remotes.Fetcher
	progress  func(done int64)
	requested bool  // false: the store had all bytes already
	resumed   bool  // the fetch began after the first byte
	err       error // of the endpoint
}

// Fetch implements remotes.Fetcher.
func (f *progressFetcher) Fetch(ctx context.Context, d ocispec.Descriptor) (io.ReadCloser, error) {
	f.requested = true
	if f.ReadCloser, f.err = f.fetcher.Fetch(ctx, d); f.err != nil {
		return nil, f.err
	}
	return f, nil
}

func (f *progressFetcher) Read(p []byte) (int, error) {
	n, err := f.ReadCloser.Read(p)
	f.offset += int64(n)
	f.progress(f.offset)
	if err != nil && err != io.EOF {
		f.err = err
	}
	return n, err
}

// Seek is called before the rest of a partial blob is read.
func (f *progressFetcher) Seek(offset int64, whence int) (int64, error) {
	at, err := seek(f.ReadCloser, offset, whence)
	f.offset = at
	f.resumed = at > 0
	return at, err
}

// seek sets the position in the body of a blob, if the fetcher supports that.
func seek(body io.Reader, offset int64, whence int) (int64, error) {
	if seeker, ok := body.(io.Seeker); ok {
		return seeker.Seek(offset, whence)
	}
	return 0, errors.ErrUnsupported
}
