package containerd

import (
	"bytes"
	"errors"
	"net/http"
	"testing"

	"github.com/opencontainers/go-digest"

	"berth/model/oci"
	"berth/runtime"
	"berth/runtime/containerd/imagestore"
	"berth/runtime/containerd/registry"
	"berth/test/support/ociarchive"
)

// mustPull pulls an image and returns how many times the registry was asked for the layer.
func mustPull(t *testing.T, r *Runtime, server *testRegistry, name string, layer testLayer) int {
	t.Helper()
	server.setIntercept(nil)
	if _, err := r.Pull(t.Context(), imageSource(server.host, name), nil); err != nil {
		t.Fatalf("Pull %s: %v", name, err)
	}
	return len(server.requestsFor(http.MethodGet, digest.FromBytes(layer.content).String()))
}

func mustDiscard(t *testing.T, r *Runtime) {
	t.Helper()
	if err := r.DiscardLayers(t.Context()); err != nil {
		t.Fatal(err)
	}
}

// TestDiscardLayers checks that the layers of pulled images are deleted, and that later pulls don't fetch them again.
func TestDiscardLayers(t *testing.T) {
	server := newTestRegistry(t)
	r := shared.openPulling(t, func(c *Config) { c.Registries = []registry.Config{server.config()} })
	base, more := fileLayer(t, "base", mib), fileLayer(t, "more", mib)
	isStored := func(layer []byte) bool {
		_, err := r.client.ContentStore().Info(t.Context(), digest.FromBytes(layer))
		return err == nil
	}
	index := indexOf(t, map[string]testImage{"amd64": imageOf(t, "amd64", base)})
	server.push(t, "lab/base", "1", index)
	server.push(t, "lab/more", "1", imageOf(t, "amd64", base, more))
	if n := mustPull(t, r, server, "lab/base:1", base); n != 1 || !isStored(base.content) {
		t.Fatalf("the layer was fetched %d times", n)
	}
	mustDiscard(t, r)
	if isStored(base.content) {
		t.Error("the layer of a pulled image is still stored")
	}
	blob := oci.Blob{Image: index.descriptor().Digest.String(), Digest: digest.FromBytes(base.content).String()}
	if _, err := r.ReadBlob(t.Context(), blob, 0); !errors.Is(err, runtime.ErrNotFound) {
		t.Errorf("another host that asks for the layer must ask the registry next: %v", err)
	}
	if n := mustPull(t, r, server, "lab/base:1", base); n != 0 {
		t.Errorf("the same image: the layer was fetched %d times", n)
	}
	if n := mustPull(t, r, server, "lab/more:1", base); n != 0 || !isStored(more.content) {
		t.Errorf("an image with one more layer: the first layer was fetched %d times", n)
	}
}

// TestDiscardKeepsImports checks that an imported image keeps its layers, also if a registry has the same image.
func TestDiscardKeepsImports(t *testing.T) {
	server := newTestRegistry(t)
	r := shared.openPulling(t, func(c *Config) { c.Registries = []registry.Config{server.config()} })
	archive := demoArchive(t, ociarchive.Options{})
	server.push(t, "lab/demo", "1", imageFromArchive(t, archive))
	mustPull(t, r, server, "lab/demo:1", testLayer{})
	complete := len(storedObjects(t, r))
	mustDiscard(t, r)
	without := len(storedObjects(t, r))
	if without >= complete {
		t.Fatalf("%d objects were stored, and %d remain", complete, without)
	}
	if _, err := r.Import(t.Context(), bytes.NewReader(archive), "mine:1"); err != nil {
		t.Fatal(err)
	}
	mustDiscard(t, r)
	if n := len(storedObjects(t, r)); n != complete {
		t.Errorf("%d objects are stored after an import, want %d", n, complete)
	}
	if err := r.RemoveImage(t.Context(), "mine:1"); err != nil {
		t.Fatal(err)
	}
	mustDiscard(t, r)
	if n := len(storedObjects(t, r)); n != without {
		t.Errorf("%d objects are stored after the removal of the imported image, want %d", n, without)
	}
}

// TestLostFiles checks that an image is pulled again after another program has deleted its unpacked files.
func TestLostFiles(t *testing.T) {
	server := newTestRegistry(t)
	r := shared.openPulling(t, func(c *Config) { c.Registries = []registry.Config{server.config()} })
	server.push(t, "lab/demo", "1", imageFromArchive(t, demoArchive(t, ociarchive.Options{})))
	mustPull(t, r, server, "lab/demo:1", testLayer{})
	mustDiscard(t, r)
	spec := runtime.Spec{ID: "lost-files", Image: server.host + "/lab/demo:1"}
	_, details, err := r.findImage(t.Context(), spec.Image, "")
	if err != nil {
		t.Fatal(err)
	}
	if err := r.client.SnapshotService(imagestore.Snapshotter).Remove(t.Context(), details.parent); err != nil {
		t.Fatal(err)
	}
	if _, err := r.Create(t.Context(), spec); !errors.Is(err, runtime.ErrNotFound) {
		t.Errorf("Create without the files: %v", err)
	}
	wantNoImages(t, r)
	mustPull(t, r, server, "lab/demo:1", testLayer{})
	if _, err := r.Create(t.Context(), spec); err != nil {
		t.Errorf("Create after a second pull: %v", err)
	}
	if err := r.Delete(t.Context(), spec.ID); err != nil {
		t.Error(err)
	}
}
