package backupstore

import (
	"context"
	"errors"
	"io"
	"net"
	"sync"
	"time"

	"github.com/minio/minio-go/v7"

	"berth/internal/chunks"
	"berth/internal/resume"
)

// S3 can't resume a transfer, so an outage wastes every request in flight. The number of concurrent requests therefore
// adapts to the network, so that transferring one chunk (1 MiB) takes between fastTransfer and slowTransfer.
const (
	fastTransfer = 500 * time.Millisecond
	slowTransfer = 1500 * time.Millisecond

	// smallObject is the size in bytes below which a request's duration measures latency rather than bandwidth.
	smallObject = 32 << 10
	// maxLatency caps the estimate of the latency.
	maxLatency = time.Second
)

// bucketLink throttles and retries a Bucket's requests, so that they get through a slow or flapping network link. Each
// request in flight occupies a slot. There is one slot at first, and there are never more than parallelRequests.
type bucketLink struct {
	progress resume.Progress // tracks when the server last responded
	slots    chan struct{}   // holds one token per free slot

	mu      sync.Mutex
	limit   int           // total number of slots, free or in use
	latency time.Duration // duration of the fastest request for a small object, or 0 before the first one
}

func newBucketLink() *bucketLink {
	l := &bucketLink{slots: make(chan struct{}, parallelRequests), limit: 1}
	l.slots <- struct{}{}
	return l
}

// do waits for a free slot and calls request, retrying it during a network outage. request returns the size of the
// object that it transferred.
func (l *bucketLink) do(ctx context.Context, request func(context.Context) (int, error)) error {
	select {
	case <-l.slots:
	case <-ctx.Done():
		return ctx.Err()
	}

	start := time.Now()
	for {
		attemptCtx, cancel := context.WithTimeout(ctx, bucketTimeout)
		size, err := request(attemptCtx)
		cancel()
		if !l.shouldRetry(ctx, err) {
			l.release(time.Since(start), size)
			return err
		}
	}
}

// shouldRetry reports whether a request that returned err should be retried. If so, it pauses before returning. Only
// network failures are retried. Any response from the server, even an error, shows that the link works.
func (l *bucketLink) shouldRetry(ctx context.Context, err error) bool {
	if err == nil || minio.ToErrorResponse(err).StatusCode != 0 {
		l.progress.Note()
		return false
	}

	_, networkError := errors.AsType[net.Error](err)
	if !networkError && !errors.Is(err, io.ErrUnexpectedEOF) {
		return false
	}
	return l.progress.AwaitRetry(ctx)
}

// release frees a request's slot, and adjusts the number of slots based on how long the request took. size is the
// number of bytes that it transferred.
func (l *bucketLink) release(took time.Duration, size int) {
	l.mu.Lock()
	defer l.mu.Unlock()

	transfer := took - l.latency
	fast := transfer < fastTransfer*time.Duration(size)/chunks.Size // the threshold scales with the object's size

	switch {
	case size < smallObject:
		// A small object says nothing about bandwidth, so only update the latency.
		if l.latency == 0 {
			l.latency = took
		}
		l.latency = min(l.latency, took, maxLatency)
	case transfer > slowTransfer && l.limit > 1:
		// The link is overloaded, so drop the slot instead of handing it back.
		l.limit--
		return
	case fast && l.limit < parallelRequests && len(l.slots) == 0:
		// All slots are busy and the link keeps up, so add one.
		l.limit++
		l.slots <- struct{}{}
	}
	l.slots <- struct{}{}
}
