package runtimetest

import (
	"archive/tar"
	"bytes"
	"slices"
	"strings"
	"testing"

	"berth/model/oci"
	"berth/runtime"
)

// images tests importing and removing images. Each test expects an empty image store, and leaves it empty.
func (s *suite) images(t *testing.T) {
	t.Run("import", func(t *testing.T) {
		image := s.mustImport(t, "good:1")
		if !strings.HasPrefix(image.Digest, "sha256:") || image.Size <= 0 || image.Reference != "good:1" {
			t.Errorf("imported %+v", image)
		}
		if again := s.mustImport(t, "good:1"); again != image {
			t.Errorf("imported again: %+v, was %+v", again, image)
		}
		s.wantImages(t, image)

		compressed := zipped(t, s.Archive(t, "good:1"))
		named, err := s.Runtime.Import(t.Context(), bytes.NewReader(compressed), "another:2")
		if err != nil || len(named) != 1 || named[0].Reference != "another:2" || named[0].Digest != image.Digest {
			t.Fatalf("a compressed archive under another name: %+v, %v", named, err)
		}
		s.wantImages(t, named[0], image)

		for _, reference := range []string{"good:1", "another:2"} {
			if err := s.Runtime.RemoveImage(t.Context(), reference); err != nil {
				t.Errorf("RemoveImage: %v", err)
			}
		}

		wantError(t, "second RemoveImage", s.Runtime.RemoveImage(t.Context(), "good:1"), runtime.ErrNotFound)
		s.wantImages(t)
	})

	good := s.Archive(t, "good:1")
	s.importDockerArchives(t, good)

	// Import must reject each of these archives, and store nothing from it.
	listTwice := func(index []byte) []byte { return withoutUniqueNames(t, index) }
	pad := func(index []byte) []byte { return append(index, bytes.Repeat([]byte(" "), 2<<20)...) }
	damage := func(blob []byte) []byte { return append([]byte("?"), blob[1:]...) }
	notFirstLayer := func(h *tar.Header) bool { return !strings.HasPrefix(h.Name, "1") }
	// rewrite keeps the entries for which its function returns true.
	invalid := map[string][]byte{
		"not a tar":        []byte("this is no archive"),
		"empty":            {},
		"not OCI":          rewrite(t, good, func(h *tar.Header) bool { return h.Name != "oci-layout" }),
		"without index":    rewrite(t, good, func(h *tar.Header) bool { return h.Name != "index.json" }),
		"without blobs":    rewrite(t, good, func(h *tar.Header) bool { return !strings.HasPrefix(h.Name, "blobs/") }),
		"without a layer":  rewrite(t, good, func(h *tar.Header) bool { return h.Size < 4096 }),
		"truncated":        good[:len(good)/2],
		"leads out":        extended(t, good, "../evil", []byte("x")),
		"another file":     extended(t, good, "etc/passwd", []byte("x")),
		"a link":           linked(t, good),
		"a name twice":     replaced(t, good, "index.json", listTwice),
		"a large index":    replaced(t, good, "index.json", pad),
		"damaged blobs":    replaced(t, good, "blobs/", damage),
		"no link's target": rewrite(t, dockerArchive(t, good), notFirstLayer),
		"damaged gzip":     zipped(t, good)[:len(good)/3],
	}
	for name, archive := range invalid {
		t.Run("import of an archive: "+name, func(t *testing.T) {
			_, err := s.Runtime.Import(t.Context(), bytes.NewReader(archive), "")
			wantError(t, "Import", err, runtime.ErrInvalid)
			s.wantImages(t)
		})
	}
}

func (s *suite) importDockerArchives(t *testing.T, good []byte) {
	t.Run("import of what docker save writes", func(t *testing.T) {
		saved := extended(t, good, "manifest.json", []byte("[]"))
		saved = extended(t, saved, "repositories", []byte("{}"))
		if _, err := s.Runtime.Import(t.Context(), bytes.NewReader(saved), ""); err != nil {
			t.Fatalf("Import: %v", err)
		}
		if err := s.Runtime.RemoveImage(t.Context(), "good:1"); err != nil {
			t.Errorf("RemoveImage: %v", err)
		}
	})

	t.Run("import of what old versions of docker save write", func(t *testing.T) {
		saved := dockerArchive(t, good)
		images, err := s.Runtime.Import(t.Context(), bytes.NewReader(saved), "")
		if err != nil || len(images) != 2 {
			t.Fatalf("Import: %+v, %v", images, err)
		}
		named := images[0].Reference == "good:1" && images[1].Reference == "second:1"
		if !named || images[0].Digest != images[1].Digest {
			t.Fatalf("Import: %+v, %v", images, err)
		}

		s.wantImages(t, images...)
		s.mustRemove(t, "good:1")
		s.mustRemove(t, "second:1")
	})
}

func (s *suite) wantImages(t *testing.T, want ...runtime.Image) {
	t.Helper()
	got, err := s.Runtime.Images(t.Context())
	if err != nil {
		t.Fatalf("Images: %v", err)
	}
	slices.SortFunc(got, func(a, b runtime.Image) int { return strings.Compare(a.Reference, b.Reference) })
	if !slices.Equal(got, want) {
		t.Errorf("Images gives %+v, want %+v", got, want)
	}
}

func (s *suite) removeInUse(t *testing.T) {
	spec := s.spec(t, "count")
	s.mustCreate(t, spec)
	wantError(t, "RemoveImage", s.Runtime.RemoveImage(t.Context(), suiteImage), runtime.ErrInUse)
}

// saveAndPublish saves a container as a user's private image, runs that image, and saves it again under the same name.
// Then it publishes the result, which makes it available to the user's whole workspace (their team).
func (s *suite) saveAndPublish(t *testing.T) {
	private := oci.Scope{Workspace: "w1", Owner: "anna"}.StoredName("docker.io/library/env:latest")
	published := oci.Scope{Workspace: "w1"}.StoredName("anna.berth/env:latest")
	spec := s.spec(t, "count")

	var saved [2]runtime.Saved
	for i := range saved {
		// Give each round's container its own ID, disk and log.
		spec.ID += "x"
		spec.Disk = t.TempDir()
		spec.LogPath += "x"
		save := runtime.SaveSpec{Container: spec.ID, Base: spec.Image, Name: private}

		_, err := s.Runtime.Save(t.Context(), save)
		wantError(t, "Save of a missing container", err, runtime.ErrNotFound)

		s.mustRun(t, spec)
		saved[i], err = s.Runtime.Save(t.Context(), save)
		if err != nil || saved[i].Reference != private || !saved[i].Pulled.IsZero() {
			t.Fatalf("Save: %+v, %v", saved[i], err)
		}

		if err := s.Runtime.Kill(t.Context(), spec.ID); err != nil {
			t.Fatal(err)
		}
		if _, err := s.Runtime.Wait(t.Context(), spec.ID); err != nil {
			t.Fatal(err)
		}
		_, err = s.Runtime.Save(t.Context(), save)
		wantError(t, "Save of an ended container", err, runtime.ErrNotRunning)

		s.remove(t, spec.ID)
		spec.Image = private
		spec.Digest = saved[i].Digest
	}

	space, err := s.Runtime.SpaceForSave(t.Context(), oci.SpaceRequest{Name: private})
	if err != nil || space.DiskBytes <= 0 || space.QuotaBytes <= 0 {
		t.Errorf("SpaceForSave: %+v, %v", space, err)
	}

	image, err := s.Runtime.PublishImage(t.Context(), private, published)
	if err != nil || image.Reference != published || image.Digest != saved[1].Digest {
		t.Errorf("PublishImage: %+v, %v", image, err)
	}

	// RemoveImage's optional arguments are the digests of images that are still needed. It keeps such an image under a
	// new name (oci.ReplacedName) instead of deleting it. That works even while a container uses the image.
	spec.Image = published
	s.mustCreate(t, spec)
	if err := s.Runtime.RemoveImage(t.Context(), published, saved[1].Digest); err != nil {
		t.Errorf("RemoveImage of a needed image: %v", err)
	}
	wantError(t, "second RemoveImage", s.Runtime.RemoveImage(t.Context(), published), runtime.ErrNotFound)

	// Publish the first save under the name that was just freed. The second save displaced it, so it's now stored under
	// a ReplacedName. The container uses the second save, so it doesn't prevent removing this one.
	firstSave := oci.ReplacedName(private, saved[0].Digest)
	if _, err := s.Runtime.PublishImage(t.Context(), firstSave, published); err != nil {
		t.Errorf("PublishImage: %v", err)
	}
	s.mustRemove(t, published)
	s.remove(t, spec.ID)

	s.mustRemove(t, private)
	s.mustRemove(t, oci.ReplacedName(published, saved[1].Digest))
	s.mustRemove(t, firstSave)
	_, err = s.Runtime.PublishImage(t.Context(), private, published)
	wantError(t, "PublishImage of a missing image", err, runtime.ErrNotFound)
}
