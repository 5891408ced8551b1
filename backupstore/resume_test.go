package backupstore

import (
	"bytes"
	"context"
	"io"
	"net"
	"net/http"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"berth/internal/chunks"
	"berth/test/support/membucket"
)

func TestNextAttemptSkipsStoredChunks(t *testing.T) {
	v, store := newTestVolume(t)
	request := disk("abc").request("1", Ref{})
	request.Received = &chunks.List{}
	store.failAt("sync")
	_, _ = v.Save(t.Context(), request)
	store.failAt("nothing")
	store.objects.Delete(namesIn(t, store, v.prefix+"chunks")[0])
	var sent bytes.Buffer
	request.Send = func(ctx context.Context, base io.Reader, w io.Writer) error {
		return disk("abc").send(ctx, base, io.MultiWriter(w, &sent))
	}
	v.wantDisk(Ref{"1", must(v.Save(t.Context(), request)).Sum}, "", "abc")
	if n := sent.Len() / chunks.Size; n != 1 {
		t.Errorf("sent %d chunks again, want only the lost one", n)
	}
}

// flappingBucket is down for the second half of each minute.
type flappingBucket struct{ membucket.Server }

func (b *flappingBucket) RoundTrip(r *http.Request) (*http.Response, error) {
	if time.Now().Second() >= 30 {
		return nil, &net.OpError{Op: "read", Err: syscall.ECONNRESET}
	}
	return b.Server.RoundTrip(r)
}

func TestBucketWaitsOutOutages(t *testing.T) {
	defer func(old http.RoundTripper) { BucketTransport = old }(BucketTransport)
	BucketTransport = &flappingBucket{}
	synctest.Test(t, func(t *testing.T) {
		b := must(OpenBucket("https://s3.example.com/lab", "access", "secret"))
		for _, name := range []string{"a/1", "a/2"} {
			check(t, b.Put(t.Context(), name, []byte("x")))
			time.Sleep(30 * time.Second)
		}
		data, err := b.Get(t.Context(), "a/2")
		time.Sleep(30 * time.Second)
		if names := namesIn(t, b, "a"); len(names) != 2 || string(data) != "x" {
			t.Errorf("listed %q, and read %q: %v", names, data, err)
		}
	})
}

func TestRequestsInFlightFollowTheLink(t *testing.T) {
	l := newBucketLink()
	for _, step := range []struct {
		took       time.Duration
		size, want int
	}{
		{600 * time.Millisecond, 100, 1}, {1400 * time.Millisecond, chunks.Size, 1},
		{time.Second, chunks.Size, parallelRequests}, {3 * time.Second, chunks.Size, 1},
	} {
		for range 2 * parallelRequests {
			for len(l.slots) > 0 {
				<-l.slots
			}
			l.release(step.took, step.size)
		}
		if l.limit != step.want {
			t.Errorf("%+v: got %d", step, l.limit)
		}
	}
}
