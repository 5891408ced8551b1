package registry

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/containerd/containerd/v2/plugins/content/local"
	"github.com/opencontainers/go-digest"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"

	"berth/internal/resume"
	"berth/runtime"
	"berth/test/support/tier"
)

// TestLayerWithURL checks that an image can't make a pull ask another server for a layer. The server could be in a network
// of the host.
func TestLayerWithURL(t *testing.T) {
	tier.Invariant(t)
	blob := []byte("layer")
	serve := func(asked *atomic.Bool) *httptest.Server {
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			asked.Store(true)
			_, _ = w.Write(blob)
		}))
		t.Cleanup(server.Close)
		return server
	}
	var askedRegistry, askedOther atomic.Bool
	host, other := serve(&askedRegistry).Listener.Addr().String(), serve(&askedOther)
	client, err := New([]Config{{Host: host, PlainHTTP: true}}, nil, runtime.DenyList{})
	if err != nil {
		t.Fatal(err)
	}
	image, err := client.Open(t.Context(), runtime.ImageSource{Reference: host + "/lab/train:1"})
	if err != nil {
		t.Fatal(err)
	}
	defer image.Close()
	store, err := local.NewStore(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	layer := ocispec.Descriptor{
		MediaType: ocispec.MediaTypeImageLayer, Digest: digest.FromBytes(blob), Size: int64(len(blob)), URLs: []string{other.URL + "/layer"},
	}
	err = image.Fetch(t.Context(), store, layer, func(int64) {})
	if err != nil || !askedRegistry.Load() || askedOther.Load() {
		t.Errorf("Fetch: %v; the registry was asked: %t, another server: %t", err, askedRegistry.Load(), askedOther.Load())
	}
}

// flappingFetcher sends one byte per connection, and is then unreachable for a while.
type flappingFetcher struct {
	*bytes.Reader
	outage time.Duration
	backAt time.Time
}

func (f *flappingFetcher) Fetch(context.Context, ocispec.Descriptor) (io.ReadCloser, error) {
	return f, nil
}
func (f *flappingFetcher) Close() error { return nil }

func (f *flappingFetcher) Read(p []byte) (int, error) {
	if time.Now().Before(f.backAt) && f.Len() > 0 {
		return 0, &net.OpError{Op: "read", Err: syscall.ECONNRESET}
	}
	f.backAt = time.Now().Add(f.outage)
	return f.Reader.Read(p[:1])
}

func TestFetchWaitsOutOutages(t *testing.T) {
	blob := []byte("abc")
	for outage, want := range map[time.Duration]error{resume.MaxOutage: nil, resume.MaxOutage + time.Second: runtime.ErrRegistry} {
		synctest.Test(t, func(t *testing.T) {
			store, err := local.NewStore(t.TempDir())
			if err != nil {
				t.Fatal(err)
			}
			image := &Image{endpoints: []*endpoint{{fetcher: &flappingFetcher{Reader: bytes.NewReader(blob), outage: outage}}}}
			layer := ocispec.Descriptor{MediaType: ocispec.MediaTypeImageLayer, Digest: digest.FromBytes(blob), Size: int64(len(blob))}
			if err := image.Fetch(t.Context(), store, layer, func(int64) {}); !errors.Is(err, want) {
				t.Errorf("outages of %s: %v", outage, err)
			}
		})
	}
}
