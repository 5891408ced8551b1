package registry

import (
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"

	"github.com/containerd/containerd/v2/plugins/content/local"
	"github.com/opencontainers/go-digest"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"

	"berth/runtime"
)

// TestLayerWithURL checks that an image can't make a pull ask another server for a layer. The server could be in a network
// of the host.
func TestLayerWithURL(t *testing.T) {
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
