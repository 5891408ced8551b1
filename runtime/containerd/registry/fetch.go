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

// ParallelFetches is how many calls to Image.Fetch should run at once. The same number of idle connections per host
// is kept open for later calls.
const ParallelFetches = 4

// Fetch downloads a blob into this node's content store, which verifies the digest. It tries the image's endpoints
// (other nodes, mirrors and the registry) in order, and calls progress with the number of bytes stored so far. The
// error is a *runtime.PullError, an error from the store, or ctx's cause if ctx is done.
func (m *Image) Fetch(ctx context.Context, store content.Store, d ocispec.Descriptor, progress func(done int64)) error {
	d = PlainDescriptor(d)
	var furthest int64 // the highest offset reached, so that starting over doesn't count as progress
	return m.tryEndpoints(ctx, func(e *endpoint) error {
		advance := func(done int64) {
			if done > furthest {
				furthest = done
				e.progress.Note() // the endpoint is working, so an interruption is worth retrying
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

// fetch downloads a blob from the endpoint, resuming a partial download if there is one. It deletes content that turns
// out to be wrong. retry reports whether a second call, which starts from the first byte, might succeed. That's the
// case if the earlier partial download may have been corrupt, or the endpoint can't resume it.
func (e *endpoint) fetch(
	ctx context.Context, store content.Store, d ocispec.Descriptor, progress func(done int64),
) (retry bool, err error) {
	source := &progressFetcher{fetcher: e.fetcher, progress: progress}
	err = remotes.Fetch(ctx, store, source, d)
	if err == nil || errdefs.IsAlreadyExists(err) {
		progress(d.Size)
		return false, nil
	}
	if ctx.Err() != nil {
		return false, err
	}

	// An unexpected EOF without a transfer error means that the endpoint's blob is shorter than it should be.
	tooShort := source.err == nil && errors.Is(err, io.ErrUnexpectedEOF)
	wrongContent := errdefs.IsFailedPrecondition(err) || errdefs.IsInvalidArgument(err) || tooShort
	if wrongContent || isRangeRefused(err) {
		_ = store.Abort(ctx, remotes.MakeRefKey(ctx, d)) // fails if there is no partial blob

		// Starting over can only help if this attempt relied on bytes from an earlier one. Either it resumed partway
		// through, or the store already had every byte and nothing was requested.
		retry = source.resumed || !source.requested
	}

	switch {
	case wrongContent:
		return retry, fmt.Errorf("%w: %s returned the wrong content for blob %s (%d bytes)",
			runtime.ErrInvalid, e.name(), d.Digest, d.Size)
	case source.err != nil:
		return retry, source.err
	}
	return false, &storeError{err}
}

// isRangeRefused reports whether err means that the endpoint refused to resume a download at the requested offset.
func isRangeRefused(err error) bool {
	status, ok := errors.AsType[remoteerrors.ErrUnexpectedStatus](err)
	return ok && status.StatusCode == http.StatusRequestedRangeNotSatisfiable
}

// progressFetcher fetches one blob and reports its progress. It also records the endpoint's errors, so that they can
// be told apart from the content store's.
type progressFetcher struct {
	io.ReadCloser       // the blob's body, set by Fetch
	offset        int64 // current position in the blob

	fetcher   remotes.Fetcher
	progress  func(done int64)
	requested bool  // whether Fetch was called; containerd skips it if the store already has every byte
	resumed   bool  // whether the download started partway through the blob
	err       error // the last error from the endpoint
}

// Fetch implements remotes.Fetcher.
func (f *progressFetcher) Fetch(ctx context.Context, d ocispec.Descriptor) (io.ReadCloser, error) {
	f.requested = true
	f.ReadCloser, f.err = f.fetcher.Fetch(ctx, d)
	if f.err != nil {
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

// Seek implements io.Seeker. containerd calls it to resume a partial download.
func (f *progressFetcher) Seek(offset int64, whence int) (int64, error) {
	at, err := seek(f.ReadCloser, offset, whence)
	f.offset = at
	f.resumed = at > 0
	return at, err
}

// seek sets the position in a blob's body, or returns errors.ErrUnsupported if the body can't seek.
func seek(body io.Reader, offset int64, whence int) (int64, error) {
	if seeker, ok := body.(io.Seeker); ok {
		return seeker.Seek(offset, whence)
	}
	return 0, errors.ErrUnsupported
}
