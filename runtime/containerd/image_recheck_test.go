package containerd

import (
	"bytes"
	"errors"
	"os"
	"testing"

	"github.com/containerd/containerd/v2/core/content"
	"github.com/containerd/containerd/v2/pkg/namespaces"
	"github.com/opencontainers/go-digest"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"

	"berth/runtime"
	"berth/runtime/containerd/imagestore"
)

// These tests find out whether a layer was read by damaging it in a way that only reading reveals.

// sharedLayer is a host with two pulled images that have their lowest layer in common.
type sharedLayer struct {
	*fixture
	first, second string
	files         imageFiles // of the first image
}

func newSharedLayer(t *testing.T) *sharedLayer {
	server := newTestRegistry(t)
	f := newSaveFixture(t, 64, server.config())
	f.advanceClock(0)

	base := fileLayer(t, "token", 100)
	server.push(t, "lab/first", "1", imageOf(t, "amd64", base))
	server.push(t, "lab/second", "1", imageOf(t, "amd64", base, fileLayer(t, "more", 100)))
	mustPull(t, f.Runtime, server, "lab/first:1", testLayer{})
	mustPull(t, f.Runtime, server, "lab/second:1", testLayer{})

	first := server.host + "/lab/first:1"
	return &sharedLayer{fixture: f, first: first, second: server.host + "/lab/second:1", files: f.findFiles(first)}
}

func TestLayerIsReadOnceADay(t *testing.T) {
	tests := []struct {
		name     string
		before   func(*sharedLayer)
		wantRead bool
	}{
		{"just written", func(*sharedLayer) {}, false},
		{"written a day ago", func(s *sharedLayer) { s.advanceClock(imagestore.RecheckInterval) }, true},
		{"just read for another image", func(s *sharedLayer) {
			s.advanceClock(imagestore.RecheckInterval)
			s.must(s.CheckImage(s.t.Context(), s.first, runtime.CheckFull))
		}, false},
		{"skipped in between", func(s *sharedLayer) {
			s.advanceClock(imagestore.RecheckInterval / 2)
			s.must(s.CheckImage(s.t.Context(), s.first, runtime.CheckFull))
			s.advanceClock(imagestore.RecheckInterval / 2)
		}, true},
		{"another layer's files were damaged", func(s *sharedLayer) {
			s.must(os.Truncate(s.storedFile("snapshots/*/fs/more"), 0))
			s.must(s.CheckImage(s.t.Context(), s.second, runtime.CheckQuick))
		}, true},
		{"another blob was damaged", func(s *sharedLayer) {
			s.must(zeroFile(s.files.config))
			_ = s.CheckImage(s.t.Context(), s.first, runtime.CheckQuick) // fails, since the config is gone
		}, true},
		{"truncated", func(s *sharedLayer) { s.must(os.Truncate(s.files.layer, 1)) }, true},
	}
	for _, test := range tests {
		t.Run(test.name, func(t *testing.T) {
			s := newSharedLayer(t)
			test.before(s)
			s.must(zeroFile(s.files.token))
			s.must(zeroFile(s.files.layer))

			// With both forms of the layer damaged, a check that reads either of them deletes the blob.
			err := s.CheckImage(t.Context(), s.second, runtime.CheckFull)
			_, statErr := os.Stat(s.files.layer)
			switch {
			case test.wantRead && !errors.Is(err, runtime.ErrNotFound):
				t.Errorf("CheckImage = %v, want it to find the damage", err)
			case !test.wantRead && (err != nil || statErr != nil):
				t.Errorf("CheckImage read the layer: %v, %v", err, statErr)
			}
		})
	}
}

// containerd shares blobs between namespaces, and doesn't compute the digest of one that it reuses.
func TestReusedBlobIsRead(t *testing.T) {
	server := newTestRegistry(t)
	f := newSaveFixture(t, 64, server.config())
	layer := fileLayer(t, "token", 100)
	blob := ocispec.Descriptor{Digest: digest.FromBytes(layer.content), Size: int64(len(layer.content))}

	other, release, err := f.CreateLease(namespaces.WithNamespace(t.Context(), "other"))
	f.must(err)
	defer release()
	f.must(content.WriteBlob(other, f.client.ContentStore(), "other", bytes.NewReader(layer.content), blob))

	server.push(t, "lab/demo", "1", imageOf(t, "amd64", layer))
	mustPull(t, f.Runtime, server, "lab/demo:1", testLayer{})
	reference := server.host + "/lab/demo:1"
	f.must(zeroFile(f.findFiles(reference).layer))

	f.must(f.CheckImage(t.Context(), reference, runtime.CheckFull))
	if _, err := f.client.ContentStore().Info(t.Context(), blob.Digest); err == nil {
		t.Error("the damaged blob is still there")
	}
}

func TestSaveReadsBaseOnceADay(t *testing.T) {
	f := newSaveFixture(t, 64)
	f.advanceClock(0)
	f.importDemo(withToken)
	f.startOnDisk("daily", demoImage)
	base := f.findFiles(demoImage).layer
	f.must(zeroFile(base))

	saveFindsDamage := func() bool {
		_, err := f.Save(t.Context(), runtime.SaveSpec{Container: "daily", Base: demoImage, Name: savedName})
		f.must(err)
		_, err = os.Stat(base)
		return err != nil
	}
	if saveFindsDamage() {
		t.Fatal("the save read a base layer that was just written")
	}

	f.advanceClock(imagestore.RecheckInterval)
	if !saveFindsDamage() {
		t.Error("the save didn't read a base layer that was written a day ago")
	}
}
