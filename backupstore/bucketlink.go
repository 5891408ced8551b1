package backupstore

import (
	"cmp"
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

// S3 can't resume an object, so an outage wastes all requests in flight. Their number adapts to the link, to keep the
// transfer of a chunk between fastTransfer and slowTransfer.
const (
	fastTransfer, slowTransfer = 500 * time.Millisecond, 1500 * time.Millisecond
	smallObject                = 32 << 10 // shows the latency rather than the bandwidth
	maxLatency                 = time.Second
)

// bucketLink gets a Bucket's requests across a slow or flapping link.
type bucketLink struct {
	progress resume.Progress
	slots    chan struct{} // has an element for each request that may start

	mu      sync.Mutex
	limit   int // free and taken slots
	latency time.Duration
}

func newBucketLink() *bucketLink {
	l := &bucketLink{slots: make(chan struct{}, parallelRequests), limit: 1}
	l.slots <- struct{}{}
	return l
}

// do waits for a slot, and repeats a request until an outage is over. The request returns the size of its object.
func (l *bucketLink) do(ctx context.Context, request func(context.Context) (int, error)) error {
	select {
	case <-l.slots:
	case <-ctx.Done():
		return ctx.Err()
	}

	for began := time.Now(); ; {
		attempt, cancel := context.WithTimeout(ctx, bucketTimeout)
		size, err := request(attempt)
		cancel()
		if !l.shouldRetry(ctx, err) {
			l.release(time.Since(began), size)
			return err
		}
	}
}

func (l *bucketLink) shouldRetry(ctx context.Context, err error) bool {
	if err == nil || minio.ToErrorResponse(err).StatusCode != 0 {
		l.progress.Note()
		return false
	}
	_, isNetwork := errors.AsType[net.Error](err)
	return (isNetwork || errors.Is(err, io.ErrUnexpectedEOF)) && l.progress.AwaitRetry(ctx)
}

func (l *bucketLink) release(took time.Duration, size int) {
	l.mu.Lock()
	defer l.mu.Unlock()

	switch transfer := took - l.latency; {
	case size < smallObject:
		l.latency = min(cmp.Or(l.latency, took), took, maxLatency)
	case transfer > slowTransfer && l.limit > 1:
		l.limit--
		return
	case transfer < fastTransfer*time.Duration(size)/chunks.Size && l.limit < parallelRequests && len(l.slots) == 0:
		l.limit++
		l.slots <- struct{}{}
	}
	l.slots <- struct{}{}
}
