package containerd

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"

	"github.com/opencontainers/go-digest"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"

	"berth/model/oci"
	"berth/runtime"
	"berth/runtime/containerd/registry"
	"berth/test/support/tier"
)

// readWhole reads a blob part by part.
func readWhole(t *testing.T, r *Runtime, blob oci.Blob) (all oci.BlobPart) {
	t.Helper()
	for {
		part, err := r.ReadBlob(t.Context(), blob, int64(len(all.Data)))
		if err != nil {
			t.Fatal(err)
		}
		if len(part.Data) == 0 {
			return all
		}
		all = oci.BlobPart{MediaType: part.MediaType, Size: part.Size, Data: append(all.Data, part.Data...)}
	}
}

// TestPullFromPeers checks that a host can send all parts of an image, and no others, and that another host pulls the
// image from these parts without its registry.
func TestPullFromPeers(t *testing.T) {
	tier.Invariant(t)
	server := newTestRegistry(t)
	r := shared.openPulling(t, func(c *Config) { c.Registries = []registry.Config{server.config()} })
	layer, other := fileLayer(t, "large", 6*mib), imageOf(t, "amd64", fileLayer(t, "other", 10))
	image := imageOf(t, "amd64", layer)
	server.push(t, "lab/peers", "1", indexOf(t, map[string]testImage{"amd64": image}))
	server.push(t, "lab/other", "1", other)
	source := imageSource(server.host, "lab/peers:1")
	stored, err := r.Pull(t.Context(), source, nil)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := r.Pull(t.Context(), imageSource(server.host, "lab/other:1"), nil); err != nil {
		t.Fatal(err)
	}
	if _, err := r.ReadBlob(t.Context(), oci.Blob{Image: stored.Digest, Digest: other.descriptor().Digest.String()}, 0); !errors.Is(err, runtime.ErrNotFound) {
		t.Errorf("a blob of another image: %v", err)
	}
	copies := map[string]oci.BlobPart{}
	for _, name := range []string{
		stored.Digest, image.descriptor().Digest.String(), digest.FromBytes(image.blobs[0]).String(), digest.FromBytes(image.blobs[1]).String(),
	} {
		copies[name] = readWhole(t, r, oci.Blob{Image: stored.Digest, Digest: name})
	}
	if err := r.RemoveImage(t.Context(), stored.Reference); err != nil {
		t.Fatal(err)
	}

	source.Digest = stored.Digest
	peers := func(_ context.Context, name string, offset int64, _ int) (oci.BlobPart, error) {
		part, ok := copies[name]
		if !ok {
			return part, fmt.Errorf("%w: %s", runtime.ErrNotFound, name)
		}
		part.Data = part.Data[offset:min(offset+mib, int64(len(part.Data)))]
		part.NeedsRegistry = true
		return part, nil
	}
	source.Peers = peers
	server.setIntercept(func(w http.ResponseWriter, _ *http.Request) bool {
		w.WriteHeader(http.StatusForbidden)
		return true
	})
	if _, err := r.Pull(t.Context(), source, nil); !errors.Is(err, runtime.ErrDenied) {
		t.Errorf("a pull from other hosts of an image that the registry refuses: %v", err)
	}
	server.setIntercept(func(w http.ResponseWriter, _ *http.Request) bool {
		w.WriteHeader(http.StatusBadGateway)
		return true
	})
	again, err := r.Pull(t.Context(), source, nil)
	if err != nil || again.Digest != stored.Digest {
		t.Errorf("a pull from other hosts: %+v, %v", again, err)
	}
	if asked := server.requestsFor(http.MethodGet, ""); len(asked) > 0 {
		t.Errorf("the registry was asked %d times", len(asked))
	}
	if err := r.RemoveImage(t.Context(), stored.Reference); err != nil {
		t.Fatal(err)
	}

	// The other host fails in the middle of the layer.
	server.setIntercept(nil)
	source.Peers = func(ctx context.Context, name string, offset int64, _ int) (oci.BlobPart, error) {
		if offset > 2*mib {
			return oci.BlobPart{}, errors.New("the other host is off")
		}
		return peers(ctx, name, offset, 0)
	}
	if _, err := r.Pull(t.Context(), source, nil); err != nil {
		t.Errorf("a pull from another host that fails: %v", err)
	}
	asked := server.requestsFor(http.MethodGet, digest.FromBytes(layer.content).String())
	if len(asked) == 0 || asked[0].Header.Get("Range") == "" {
		t.Errorf("the registry isn't asked for the rest of the layer: %d requests", len(asked))
	}
}

// TestWrongPeers checks that a host that sends wrong content can't prevent the copy of an image that no registry has.
func TestWrongPeers(t *testing.T) {
	tier.Invariant(t)
	server := newTestRegistry(t)
	r := shared.openPulling(t, func(c *Config) { c.Registries = []registry.Config{server.config()} })
	image := imageOf(t, "amd64", fileLayer(t, "mine", mib))
	copies := map[string]oci.BlobPart{image.descriptor().Digest.String(): {MediaType: image.mediaType, Size: int64(len(image.manifest)), Data: image.manifest}}
	for _, blob := range image.blobs {
		copies[digest.FromBytes(blob).String()] = oci.BlobPart{MediaType: ocispec.MediaTypeImageLayer, Size: int64(len(blob)), Data: blob}
	}
	source := imageSource(server.host, "lab/imported:1")
	source.Digest = image.descriptor().Digest.String()
	var isLie func(*oci.BlobPart) bool // changes a part, and reports whether the wrong host sends this part
	source.Peers = func(_ context.Context, name string, offset int64, source int) (oci.BlobPart, error) {
		part := copies[name]
		part.Data = part.Data[offset:]
		if isWrong := isLie(&part); isWrong && source < 2 { // any host, and the first
			return part, nil
		}
		part = copies[name]
		part.Data = part.Data[offset:]
		return part, nil
	}
	for name, lie := range map[string]func(*oci.BlobPart) bool{
		"content": func(p *oci.BlobPart) bool { p.Data = make([]byte, len(p.Data)); return p.Size > 10_000 },
		"size": func(p *oci.BlobPart) bool {
			p.Data, p.Size = append(slices.Clone(p.Data), ' '), p.Size+1
			return p.MediaType == image.mediaType
		},
		"type": func(p *oci.BlobPart) bool { p.MediaType = ocispec.MediaTypeImageIndex; return p.Size < 10_000 },
	} {
		isLie = lie
		image, err := r.Pull(t.Context(), source, nil)
		if err != nil {
			t.Errorf("wrong %s: %v", name, err)
			continue
		}
		if err := r.RemoveImage(t.Context(), image.Reference); err != nil {
			t.Error(err)
		}
	}
}

// TestCopyUnfinishedImage checks that a host copies a layer from another host while the layer arrives
// there, so that the registry sends the layer once.
func TestCopyUnfinishedImage(t *testing.T) {
	server := newTestRegistry(t)
	first := shared.openPulling(t, func(c *Config) { c.Registries = []registry.Config{server.config()} })
	second := shared.openPulling(t, func(c *Config) {
		c.Registries, c.Namespace = []registry.Config{server.config()}, c.Namespace+"-second" // as on another host
	})
	layer := fileLayer(t, "large", 6*mib)
	name, half := digest.FromBytes(layer.content).String(), 2*mib // containerd's client sends whole MiB
	image := imageOf(t, "amd64", layer)
	server.push(t, "lab/both", "1", image)
	halfCopied, once := make(chan struct{}), sync.Once{}
	server.setIntercept(func(w http.ResponseWriter, r *http.Request) bool {
		if r.Method != http.MethodGet || !strings.HasSuffix(r.URL.Path, name) {
			return false
		}
		w.Header().Set("Content-Length", strconv.Itoa(len(layer.content)))
		_, _ = w.Write(layer.content[:half])
		_ = http.NewResponseController(w).Flush()
		select {
		case <-halfCopied:
			_, _ = w.Write(layer.content[half:])
		case <-r.Context().Done():
		}
		return true
	})
	source := imageSource(server.host, "lab/both:1")
	source.Digest = image.descriptor().Digest.String()
	copying := source
	copying.Peers = func(ctx context.Context, name string, offset int64, _ int) (oci.BlobPart, error) {
		if offset == int64(half) {
			once.Do(func() { close(halfCopied) })
		}
		part, err := first.ReadBlob(ctx, oci.Blob{Image: source.Digest, Digest: name}, offset)
		part.NeedsRegistry = true
		if errors.Is(err, runtime.ErrNotFound) { // the first pull hasn't begun
			return oci.BlobPart{NeedsRegistry: true}, nil
		}
		return part, err
	}
	ended := make(chan error)
	go func() {
		_, err := second.Pull(t.Context(), copying, nil)
		ended <- err
	}()
	source.StaysUntilUsed = true
	if image, err := first.Pull(t.Context(), source, nil); err != nil || !image.StaysUntilUsed {
		t.Errorf("%+v, %v", image, err)
	}
	if err := <-ended; err != nil {
		t.Error(err)
	}
	if asked := server.requestsFor(http.MethodGet, name); len(asked) != 1 {
		t.Errorf("the registry has sent the layer %d times", len(asked))
	}
}

// TestCopyWorkspaceImage checks that the copy of an image that a member has imported belongs to the
// workspace, and that older copies make room for new ones within the space of the workspace.
func TestCopyWorkspaceImage(t *testing.T) {
	server := newTestRegistry(t)
	r := shared.openPulling(t, func(c *Config) { c.Registries, c.MaxWorkspaceBytes = []registry.Config{server.config()}, 3*mib })
	copyImage := func(name string, size int) (runtime.Image, error) {
		server.push(t, "lab/"+name, "1", imageOf(t, "amd64", fileLayer(t, name, size)))
		source := imageSource(server.host, "lab/"+name+":1")
		source.Scope = oci.Scope{Workspace: "w1", Owner: "eve"}
		return r.Pull(t.Context(), source, nil)
	}
	for _, name := range []string{"one", "two"} {
		image, err := copyImage(name, mib)
		if err != nil || image.Pulled.IsZero() || image.Reference != (oci.Scope{Workspace: "w1", Owner: "eve"}).StoredName(server.host+"/lab/"+name+":1") {
			t.Fatalf("the copy is %+v, %v", image, err)
		}
		if images, err := r.Images(t.Context()); err != nil || !slices.Equal(images, []runtime.Image{image}) {
			t.Errorf("after %s, the host has %+v, %v", name, images, err)
		}
	}
	if image, err := copyImage("large", 3*mib); !errors.Is(err, runtime.ErrNoSpace) || !strings.Contains(err.Error(), "workspace_gib") {
		t.Errorf("an image that is too large: %+v, %v", image, err)
	}
}
