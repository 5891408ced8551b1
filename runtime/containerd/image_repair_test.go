package containerd

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"strconv"
	"testing"
	"time"

	"github.com/containerd/containerd/v2/core/images"
	"github.com/containerd/platforms"
	"github.com/opencontainers/go-digest"

	"berth/runtime"
	"berth/runtime/containerd/imagestore"
	"berth/runtime/containerd/registry"
	"berth/test/support/ociarchive"
)

var withToken = ociarchive.Options{Files: map[string][]byte{"token": []byte("intact")}}

func (f *fixture) must(err error) {
	f.t.Helper()
	if err != nil {
		f.t.Fatal(err)
	}
}

// storedFile returns the only file in containerd's plugin directories that matches a pattern.
func (f *fixture) storedFile(pattern string) string {
	f.t.Helper()
	found, _ := filepath.Glob(filepath.Join(shared.spawnConfig().Dir, "root", "*", pattern))
	if len(found) != 1 {
		f.t.Fatalf("%s matches %q", pattern, found)
	}
	return found[0]
}

// imageFiles are the paths of an image's parts.
type imageFiles struct{ token, manifest, config, layer string }

func (f *fixture) findFiles(reference string) imageFiles {
	f.t.Helper()
	image, err := f.client.ImageService().Get(f.t.Context(), reference)
	f.must(err)
	manifest, err := images.Manifest(f.t.Context(), f.client.ContentStore(), image.Target, platforms.Default())
	f.must(err)
	blob := func(d digest.Digest) string { return f.storedFile("blobs/sha256/" + d.Encoded()) }
	return imageFiles{f.storedFile("snapshots/*/fs/token"), blob(image.Target.Digest), blob(manifest.Config.Digest), blob(manifest.Layers[0].Digest)}
}

// zeroFile destroys a file's contents as a bad disk does, without changing its size or time.
func zeroFile(path string) error {
	info, err := os.Stat(path)
	if err != nil {
		return err
	}
	return errors.Join(os.WriteFile(path, make([]byte, info.Size()), 0), os.Chtimes(path, info.ModTime(), info.ModTime()))
}

// advanceClock moves the image store's clock forward, and stops it there.
func (f *fixture) advanceClock(d time.Duration) {
	now := f.Now().Add(d)
	f.Now = func() time.Time { return now }
}

var imageDamages = []struct {
	name   string
	depth  runtime.CheckDepth
	want   error
	damage func(imageFiles) error
}{
	{"empty file", runtime.CheckQuick, nil, func(i imageFiles) error { return os.Truncate(i.token, 0) }},
	{"missing snapshot", runtime.CheckQuick, nil, func(i imageFiles) error { return os.RemoveAll(filepath.Join(i.token, "../..")) }},
	{"zeroed file", runtime.CheckFull, nil, func(i imageFiles) error { return zeroFile(i.token) }},
	{"zeroed file and layer", runtime.CheckFull, runtime.ErrNotFound, func(i imageFiles) error { return errors.Join(zeroFile(i.token), zeroFile(i.layer)) }},
	{"missing file and layer", runtime.CheckQuick, runtime.ErrNotFound, func(i imageFiles) error { return errors.Join(os.Remove(i.token), os.Remove(i.layer)) }},
	{"empty manifest", runtime.CheckQuick, runtime.ErrNotFound, func(i imageFiles) error { return os.Truncate(i.manifest, 0) }},
	{"zeroed config", runtime.CheckQuick, runtime.ErrNotFound, func(i imageFiles) error { return zeroFile(i.config) }},
}

func TestRepairPulledImage(t *testing.T) {
	server := newTestRegistry(t)
	f := &fixture{t: t, Runtime: shared.openPulling(t, func(c *Config) { c.Registries = []registry.Config{server.config()} })}
	server.push(t, "lab/demo", "1", imageOf(t, "amd64", fileLayer(t, "token", 100), fileLayer(t, "more", 100)))
	mustPull(t, f.Runtime, server, "lab/demo:1", testLayer{})
	reference := server.host + "/lab/demo:1"
	want, err := os.ReadFile(f.findFiles(reference).token)
	f.must(err)
	for _, test := range imageDamages {
		f.advanceClock(imagestore.RecheckInterval)
		f.must(test.damage(f.findFiles(reference)))
		if list, err := f.Images(t.Context()); len(list) != 1 {
			t.Fatalf("%s: Images = %v, %v", test.name, list, err)
		}
		if err := f.CheckImage(t.Context(), reference, test.depth); !errors.Is(err, test.want) {
			t.Fatalf("%s: CheckImage = %v, want %v", test.name, err, test.want)
		} else if err != nil {
			mustPull(t, f.Runtime, server, "lab/demo:1", testLayer{})
		}
		if got, err := os.ReadFile(f.findFiles(reference).token); !bytes.Equal(got, want) {
			t.Fatalf("%s: the file has %q, %v", test.name, got, err)
		}
		f.must(f.CheckImage(t.Context(), reference, runtime.CheckFull))
	}
}

func TestImportRepairsImageInUse(t *testing.T) {
	f := newSaveFixture(t, 64)
	f.importDemo(withToken)
	f.startOnDisk("old", demoImage)
	files := f.findFiles(demoImage)
	f.must(errors.Join(os.Truncate(files.token, 0), zeroFile(files.layer), zeroFile(files.manifest)))
	f.importDemo(withToken)
	f.shell("old", "ls /bin/vi; cat /etc/passwd")
	if got := f.output(shellSpec("new", "cat /token")); got != "intact" {
		t.Errorf("a new container reads %q", got)
	}
}

func TestRepairRejectsForgedLayer(t *testing.T) {
	server := newTestRegistry(t)
	f := &fixture{t: t, Runtime: shared.openPulling(t, func(c *Config) { c.Registries = []registry.Config{server.config()} })}
	original := fileLayer(t, "token", 100)
	forged := original
	forged.content = fileLayer(t, "token", 200).content
	server.push(t, "lab/demo", "1", imageOf(t, "amd64", original))
	server.push(t, "lab/forged", "1", imageOf(t, "amd64", forged))
	mustPull(t, f.Runtime, server, "lab/demo:1", original)
	f.must(os.Truncate(f.storedFile("snapshots/*/fs/token"), 0))
	if _, err := f.Pull(t.Context(), imageSource(server.host, "lab/forged:1"), nil); !errors.Is(err, runtime.ErrInvalid) {
		t.Errorf("Pull = %v", err)
	}
}

// A power cut can come after containerd has created a snapshot's directory, but before it has recorded the snapshot.
func TestUnrecordedSnapshotDirectory(t *testing.T) {
	f := newSaveFixture(t, 64)
	f.importDemo(withToken)
	dir, name := filepath.Split(filepath.Join(f.storedFile("snapshots/*/fs/token"), "../.."))
	last, err := strconv.Atoi(name)
	f.must(errors.Join(err, os.MkdirAll(filepath.Join(dir, strconv.Itoa(last+1), "fs"), 0o700)))
	f.importDemo(ociarchive.Options{})
}
