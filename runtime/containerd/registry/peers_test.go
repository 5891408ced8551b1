package registry

import (
	"context"
	"io"
	"net/http"
	"testing"
	"testing/synctest"
	"time"

	"github.com/containerd/containerd/v2/core/remotes"
	"github.com/containerd/errdefs"
	"github.com/opencontainers/go-digest"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"

	"berth/model/oci"
	"berth/runtime"
	"berth/test/support/tier"
)

const mib = 1 << 20 // bytes

// openPeerBlob requests a blob of 100 MiB from other hosts, whose parts come from read.
func openPeerBlob(t *testing.T, p *peers) (*http.Response, error) {
	t.Helper()
	request, err := http.NewRequestWithContext(t.Context(), http.MethodGet, "https://peers.invalid/v2/x/blobs/sha256:1", nil)
	if err != nil {
		t.Fatal(err)
	}
	return p.RoundTrip(request)
}

// TestSilentPeers checks how long a pull waits for other hosts that have no bytes yet, and that a host that has become
// unreachable doesn't count as a host that is slow.
func TestSilentPeers(t *testing.T) {
	tier.Invariant(t)
	for needsRegistry, limit := range map[bool]time.Duration{true: maxPeerSilence, false: maxImportSilence} {
		synctest.Test(t, func(t *testing.T) {
			began, wait := time.Now(), limit-peerPollInterval
			p := &peers{read: func(_ context.Context, _ string, offset int64, _ int) (oci.BlobPart, error) {
				switch {
				case offset > 0:
					return oci.BlobPart{}, runtime.ErrNotFound
				case time.Since(began) < wait:
					return oci.BlobPart{NeedsRegistry: needsRegistry}, nil
				}
				return oci.BlobPart{Size: 10, Data: []byte("x"), NeedsRegistry: needsRegistry}, nil
			}}
			response, err := openPeerBlob(t, p)
			if err != nil {
				t.Fatal(err)
			}
			if _, err := io.ReadAll(response.Body); !errdefs.IsNotFound(err) {
				t.Errorf("the next part: %v", err)
			}
			began, wait = time.Now(), limit+time.Second
			if response, err := openPeerBlob(t, p); err == nil {
				t.Errorf("after a longer time: %s", response.Status)
			}
		})
	}
}

// TestSlowPeers checks that a pull changes to the registry if the registry is faster than the other hosts,
// and that hosts that share a slow line to the registry stay with the other hosts. No registry is asked for
// an image that was imported.
func TestSlowPeers(t *testing.T) {
	tier.Invariant(t)
	const size, needed = 80 * mib, true
	for _, test := range []struct {
		registryRate  float64 // bytes per second; the other hosts send 1 MiB per second
		needsRegistry bool
		wantsAll      bool
	}{{1.5 * mib, needed, true}, {3 * mib, needed, false}, {3 * mib, !needed, true}} {
		synctest.Test(t, func(t *testing.T) {
			p := &peers{read: func(_ context.Context, _ string, offset int64, _ int) (oci.BlobPart, error) {
				time.Sleep(time.Second)
				return oci.BlobPart{Size: size, Data: make([]byte, min(mib, size-offset)), NeedsRegistry: test.needsRegistry}, nil
			}}
			asked := 0
			p.speed.registry = []*endpoint{{fetcher: remotes.FetcherFunc(func(context.Context, ocispec.Descriptor) (io.ReadCloser, error) {
				asked++
				return &slowBody{rate: test.registryRate}, nil
			})}}
			response, err := openPeerBlob(t, p)
			if err != nil {
				t.Fatal(err)
			}
			read, err := io.Copy(io.Discard, response.Body)
			if hasAll := err == nil && read == size; hasAll != test.wantsAll {
				t.Errorf("%+v: %d bytes, %v", test, read, err)
			}
			if asked > 8 || (asked > 0) != test.needsRegistry {
				t.Errorf("%+v: the registry was asked %d times", test, asked)
			}
		})
	}
}

// slowBody is an endless answer of a registry.
type slowBody struct{ rate float64 } // bytes per second

func (b *slowBody) Read(p []byte) (int, error) {
	time.Sleep(time.Duration(float64(len(p)) / b.rate * float64(time.Second)))
	return len(p), nil
}

func (b *slowBody) Seek(offset int64, _ int) (int64, error) { return offset, nil }

func (b *slowBody) Close() error { return nil }

func TestTypeOfPeerDocuments(t *testing.T) {
	for text, want := range map[string]string{
		`{"mediaType":"own"}`: "own", `{"manifests":[]}`: ocispec.MediaTypeImageIndex, `{}`: ocispec.MediaTypeImageManifest,
	} {
		if got, err := checkPeerDocument(digest.FromString(text).String(), []byte(text)); got != want || err != nil {
			t.Errorf("%s: %s, %v", text, got, err)
		}
	}
}

// TestSizeOfPeerParts checks that another host can send neither too large parts nor an early end.
func TestSizeOfPeerParts(t *testing.T) {
	for size, want := range map[int]bool{0: false, oci.MaxBlobPart: true, oci.MaxBlobPart + 1: false} {
		p := &peers{read: func(_ context.Context, _ string, offset int64, _ int) (oci.BlobPart, error) {
			return oci.BlobPart{Size: offset, Data: make([]byte, size)}, nil
		}}
		if _, err := (&peerBody{ctx: t.Context(), peers: p, offset: 1}).next(); (err == nil) != want {
			t.Errorf("%d bytes: %v", size, err)
		}
	}
}
