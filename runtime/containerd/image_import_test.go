package containerd

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/containerd/containerd/v2/core/images"
	"github.com/opencontainers/go-digest"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"
	"golang.org/x/sys/unix"

	"berth/model/oci"
	"berth/runtime"
	"berth/runtime/imagearchive"
	"berth/test/support/ociarchive"
	"berth/test/support/tier"
)

// imageArchive returns an archive with an image that has one layer. An empty config stands for a
// valid configuration. more is inserted into the manifest.
func imageArchive(t *testing.T, config, more string, layer []byte, diffID digest.Digest) io.Reader {
	t.Helper()
	if config == "" {
		config = fmt.Sprintf(`{"architecture":"amd64","os":"linux","rootfs":{"type":"layers","diff_ids":[%q]}}`, diffID)
	}
	describe := func(kind string, blob []byte) string {
		return fmt.Sprintf(`{"mediaType":%q,"digest":%q,"size":%d}`, kind, digest.FromBytes(blob), len(blob))
	}
	manifest := fmt.Sprintf(`{"schemaVersion":2,"mediaType":%q,"config":%s,"layers":[%s]%s}`, ocispec.MediaTypeImageManifest,
		describe(ocispec.MediaTypeImageConfig, []byte(config)), describe(ocispec.MediaTypeImageLayerGzip, layer), more)
	content := map[string]string{
		"oci-layout": `{"imageLayoutVersion":"1.0.0"}`,
		"index.json": fmt.Sprintf(`{"schemaVersion":2,"manifests":[%s]}`, describe(ocispec.MediaTypeImageManifest, []byte(manifest))),
	}
	for _, blob := range []string{config, manifest, string(layer)} {
		content["blobs/sha256/"+digest.FromString(blob).Encoded()] = blob
	}
	var headers []tar.Header
	for name := range content {
		headers = append(headers, tar.Header{Name: name, Mode: 0o644})
	}
	return bytes.NewReader(tarArchive(t, headers, content))
}

// zeroLayer returns a compressed layer with one file of zeros. size is the size of the file in
// bytes. The layer consists of repeated parts, so that only one part must be compressed.
func zeroLayer(t *testing.T, size int64) (layer []byte, diffID digest.Digest) {
	t.Helper()
	var begin bytes.Buffer
	if err := tar.NewWriter(&begin).WriteHeader(&tar.Header{Name: "zeros", Mode: 0o644, Size: size}); err != nil {
		t.Fatal(err)
	}
	part := make([]byte, mib)
	zippedPart := gzipped(t, part)
	sum := digest.SHA256.Digester()
	sum.Hash().Write(begin.Bytes())
	layer = gzipped(t, begin.Bytes())
	for range size/mib + 1 { // the last part is the end mark
		sum.Hash().Write(part)
		layer = append(layer, zippedPart...)
	}
	return layer, sum.Digest()
}

func gzipped(t *testing.T, content []byte) []byte {
	t.Helper()
	var buffer bytes.Buffer
	zip := gzip.NewWriter(&buffer)
	if _, err := zip.Write(content); err != nil {
		t.Fatal(err)
	}
	if err := zip.Close(); err != nil {
		t.Fatal(err)
	}
	return buffer.Bytes()
}

// wantImportError checks that an import fails with an error of the given class and leaves nothing
// on the host. text must be part of the error.
func wantImportError(t *testing.T, r *Runtime, archive io.Reader, class error, text string) {
	t.Helper()
	_, err := r.Import(t.Context(), archive, demoImage)
	if !errors.Is(err, class) || !strings.Contains(err.Error(), text) {
		t.Errorf("Import: %v, want %q and %q", err, class, text)
	}
	if left := shared.finalLeftovers(t, r); len(left) > 0 {
		t.Errorf("left on the host:\n%s", strings.Join(left, "\n"))
	}
	if list, err := r.Images(t.Context()); err != nil || len(list) > 0 {
		t.Errorf("images are %v, %v; want none", list, err)
		for _, image := range list { // a remaining image makes other tests fail
			_ = r.client.ImageService().Delete(t.Context(), image.Reference)
		}
	}
	ingests, err := r.client.ContentStore().ListStatuses(t.Context())
	if err != nil || len(ingests) > 0 {
		t.Errorf("half-written blobs: %v, %v", ingests, err)
	}
}

// removeReplacedImages removes the images whose names later imports have taken. In berthd, the cluster orders this.
func removeReplacedImages(t *testing.T, r *Runtime) {
	t.Helper()
	list, err := r.Images(context.Background())
	for _, image := range list {
		if oci.IsReplaced(image.Reference, image.Digest) {
			err = errors.Join(err, r.RemoveImage(context.Background(), image.Reference))
		}
	}
	if err != nil {
		t.Error(err)
	}
}

// TestImportBoundsDocuments checks that manifests and configurations that are too large are
// rejected before they are decoded.
func TestImportBoundsDocuments(t *testing.T) {
	r := shared.open(t)
	layer, diffID := zeroLayer(t, mib)
	long := strings.Repeat(" ", imagearchive.MaxDocument)
	elements := strings.Repeat("{},", 20_000) + "{}"
	for name, archive := range map[string]io.Reader{
		"large manifest":                 imageArchive(t, "", long, layer, diffID),
		"manifest of many elements":      imageArchive(t, "", `,"more":[`+elements+`]`, layer, diffID),
		"large configuration":            imageArchive(t, `{"os":"linux"}`+long, "", layer, diffID),
		"configuration of many elements": imageArchive(t, `{"history":[`+elements+`]}`, "", layer, diffID),
	} {
		want := "is too large"
		if strings.HasSuffix(name, "many elements") {
			want = "too many elements"
		}
		t.Run(name, func(t *testing.T) { wantImportError(t, r, archive, runtime.ErrInvalid, want) })
	}
}

// fillingDisk returns a Statfs for a huge disk with 100 MiB less free space at each call. The size of unpacked layers
// is measured only after the free space has dropped. On the real disk, files that other tests delete can hide the drop.
func fillingDisk() func(string, *unix.Statfs_t) error {
	var calls atomic.Uint64
	return func(path string, stat *unix.Statfs_t) error {
		err := unix.Statfs(path, stat)
		stat.Bsize, stat.Blocks, stat.Bavail = mib, 1<<30, 1<<30-100*calls.Add(1)
		stat.Bfree = stat.Bavail
		return err
	}
}

// TestImportBoundsDisk imports a small archive whose layer has 512 MiB when it is unpacked.
func TestImportBoundsDisk(t *testing.T) {
	tier.Invariant(t)
	r := shared.open(t)
	layer, diffID := zeroLayer(t, 512*mib)
	t.Run("more than one may take", func(t *testing.T) {
		limited := shared.openWith(t, func(c *Config) { c.MaxImport = 64 * mib })
		limited.Statfs = fillingDisk()
		wantImportError(t, limited, imageArchive(t, "", "", layer, diffID), runtime.ErrInvalid, "unpacked image exceeds")
	})
	t.Run("more than the image says", func(t *testing.T) {
		lie := fmt.Sprintf(`,"layers":[{"mediaType":%q,"digest":%q,"size":1}]`, ocispec.MediaTypeImageLayerGzip, digest.FromBytes(layer))
		wantImportError(t, r, imageArchive(t, "", lie, layer, diffID), runtime.ErrInvalid, "the image declares 1")
	})
	t.Run("more than there is", func(t *testing.T) {
		var calls atomic.Int32
		r.Statfs = func(path string, stat *unix.Statfs_t) error {
			err := unix.Statfs(path, stat)
			if calls.Add(1) > 20 { // after the three blobs are stored
				stat.Bavail = 1
			}
			return err
		}
		wantImportError(t, r, imageArchive(t, "", "", layer, diffID), runtime.ErrNoSpace, "berth image rm")
	})
	t.Run("more files than the disk has inodes", func(t *testing.T) {
		r.Statfs = func(path string, stat *unix.Statfs_t) error {
			err := unix.Statfs(path, stat)
			stat.Files, stat.Ffree = 100, 4
			return err
		}
		wantImportError(t, r, imageArchive(t, "", "", layer, diffID), runtime.ErrNoSpace, "4 of 100 inodes free")
		if use, err := r.ImageDisk(t.Context()); err != nil || use.Used*100/use.Total < 95 {
			t.Errorf("the use of the disk: %+v, %v", use, err)
		}
	})
}

// TestImagesOfAMember checks that a member can't use up the space of the workspace.
func TestImagesOfAMember(t *testing.T) {
	tier.Invariant(t)
	r := shared.openWith(t, func(c *Config) { c.MaxWorkspaceBytes, c.MaxMemberBytes = 64*mib, 8*mib })
	importAs := func(owner, name string) error {
		// The file gives each name its own layer, since a shared one would count only once.
		archive := demoArchive(t, ociarchive.Options{Name: name, Files: map[string][]byte{"opt/name": []byte(name)}})
		images, err := r.Import(t.Context(), bytes.NewReader(archive), oci.Scope{Workspace: "lab", Owner: owner}.StoredName(""))
		for _, image := range images {
			t.Cleanup(func() { _ = r.RemoveImage(context.Background(), image.Reference) }) // a replaced image is removed twice
		}
		return err
	}
	if err := errors.Join(importAs("eve", "first:1"), importAs("eve", "first:1")); err != nil {
		t.Fatal(err)
	}
	if err := importAs("eve", "second:1"); !errors.Is(err, runtime.ErrNoSpace) || !strings.Contains(err.Error(), "member_gib") {
		t.Errorf("beyond the limit of a member: %v", err)
	}
	if err := errors.Join(importAs("anna", "first:1"), importAs("", "first:1"), importAs("", "second:1")); err != nil {
		t.Errorf("a colleague, and an admin for the whole workspace: %v", err)
	}
}

// TestImportForWorkspace checks that images of a workspace don't replace the image with the same name, and
// that they have their own limit.
func TestImportForWorkspace(t *testing.T) {
	tier.Invariant(t)
	r := shared.openWith(t, func(c *Config) { c.MaxWorkspaceBytes = 8 * mib })
	importNote := func(scope oci.Scope, note string, needed ...string) (runtime.Image, error) {
		archive := demoArchive(t, ociarchive.Options{Name: "demo:1", Files: map[string][]byte{"opt/note": []byte(note)}})
		images, err := r.Import(t.Context(), bytes.NewReader(archive), scope.StoredName(""), needed...)
		if err != nil {
			return runtime.Image{}, err
		}
		t.Cleanup(func() { _ = r.RemoveImage(context.Background(), images[0].Reference) }) // fails if the test has removed it
		return images[0], nil
	}
	everybody, err := importNote(oci.Scope{}, "one")
	if err != nil {
		t.Fatal(err)
	}
	own, err := importNote(oci.Scope{Workspace: "w1", Owner: "eve"}, "two")
	if err != nil || own.Reference == everybody.Reference || oci.WorkspaceOf(own.Reference) != "w1" {
		t.Fatalf("imported %+v, %v", own, err)
	}
	if list, err := r.Images(t.Context()); err != nil || !slices.Contains(list, everybody) || !slices.Contains(list, own) {
		t.Errorf("images %+v, %v", list, err)
	}
	spec := shellSpec("scoped", "cat /opt/note")
	spec.Image = own.Reference
	if _, err := r.Create(t.Context(), spec); err != nil {
		t.Errorf("Create: %v", err)
	}
	if err := r.Delete(t.Context(), "scoped"); err != nil {
		t.Error(err)
	}
	if _, err := importNote(oci.Scope{Workspace: "w1"}, "three"); !errors.Is(err, runtime.ErrNoSpace) || !strings.Contains(err.Error(), "workspace_gib") {
		t.Errorf("beyond the limit: %v", err)
	}
	if _, err := importNote(oci.Scope{Workspace: "w1", Owner: "eve"}, "two", own.Digest); err != nil {
		t.Errorf("the same version, which an instance needs: %v", err)
	}
	_, err = importNote(oci.Scope{Workspace: "w1", Owner: "eve"}, "new", own.Digest)
	if !errors.Is(err, runtime.ErrNoSpace) || !strings.Contains(err.Error(), "previous version") {
		t.Errorf("a new version, while an instance needs the old one: %v", err)
	}
	if again, err := importNote(oci.Scope{Workspace: "w1", Owner: "eve"}, "new"); err != nil || again.Digest == own.Digest {
		t.Errorf("a new version of the image: %+v, %v", again, err)
	}
	if _, err := importNote(oci.Scope{Workspace: "w1", Owner: "eve"}, "newer"); !errors.Is(err, runtime.ErrNoSpace) {
		t.Errorf("a third version, while the first one still uses the space: %v", err)
	}
	if err := r.RemoveImage(t.Context(), oci.ReplacedName(own.Reference, own.Digest)); err != nil {
		t.Errorf("the first version wasn't kept: %v", err)
	}
	if _, err := importNote(oci.Scope{Workspace: "w2"}, "four"); err != nil {
		t.Errorf("another workspace: %v", err)
	}
	if err := r.RemoveImage(t.Context(), own.Reference); err != nil {
		t.Fatal(err)
	}
	if _, err := importNote(oci.Scope{Workspace: "w1"}, "three"); err != nil {
		t.Errorf("after the removal: %v", err)
	}
	var many []tar.Header
	for i := range 8 * mib / (16 << 10) {
		many = append(many, tar.Header{Name: fmt.Sprintf("opt/%d", i), Typeflag: tar.TypeReg, Mode: 0o644})
	}
	archive := demoArchive(t, ociarchive.Options{Name: "demo:1", Entries: many})
	if _, err := r.Import(t.Context(), bytes.NewReader(archive), oci.Scope{Workspace: "w4"}.StoredName("")); !errors.Is(err, runtime.ErrNoSpace) {
		t.Errorf("many empty files: %v", err)
	}
	none := shared.open(t)
	if _, err := none.Import(t.Context(), strings.NewReader(""), oci.Scope{Workspace: "w3"}.StoredName("")); !errors.Is(err, runtime.ErrNoSpace) {
		t.Errorf("without a limit: %v", err)
	}
}

// TestBoundsForWorkspaces checks that a workspace can't have too many images on a host, and that a part of
// the disk stays free of the images of workspaces.
func TestBoundsForWorkspaces(t *testing.T) {
	r := shared.openWith(t, func(c *Config) { c.MaxWorkspaceBytes = 64 * mib })
	scope, service := oci.Scope{Workspace: "w5"}, r.client.ImageService()
	t.Cleanup(func() {
		for _, name := range []string{"demo:1", scope.StoredName("docker.io/library/demo:1")} {
			if err := r.RemoveImage(context.Background(), name); err != nil {
				t.Error(err)
			}
		}
	})
	archive := demoArchive(t, ociarchive.Options{Name: "demo:1"})
	first, err := r.Import(t.Context(), bytes.NewReader(archive), scope.StoredName(""))
	if err != nil {
		t.Fatal(err)
	}
	stored, err := service.Get(t.Context(), first[0].Reference)
	if err != nil {
		t.Fatal(err)
	}
	for i := range 200 - 1 {
		more := images.Image{Name: scope.StoredName(fmt.Sprintf("docker.io/library/more:%d", i)), Target: stored.Target}
		if _, err := service.Create(t.Context(), more); err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = service.Delete(context.Background(), more.Name) }) // a remaining image makes other tests fail
	}
	if _, err := r.Import(t.Context(), bytes.NewReader(archive), scope.StoredName("")); err != nil {
		t.Errorf("a new version of an image: %v", err)
	}
	if _, err := r.Import(t.Context(), bytes.NewReader(archive), scope.StoredName("demo:2")); !errors.Is(err, runtime.ErrNoSpace) ||
		!strings.Contains(err.Error(), "has 200 images") {
		t.Errorf("too many images: %v", err)
	}
	r.Statfs = func(path string, stat *unix.Statfs_t) error {
		err := unix.Statfs(path, stat)
		stat.Blocks = 1000 << 30 / uint64(stat.Bsize)
		stat.Bavail = stat.Blocks / 11
		stat.Bfree = stat.Bavail
		return err
	}
	if _, err := r.Import(t.Context(), bytes.NewReader(archive), oci.Scope{Workspace: "w6"}.StoredName("")); !errors.Is(err, runtime.ErrNoSpace) {
		t.Errorf("a disk with an eleventh free: %v", err)
	}
	if _, err := r.Import(t.Context(), bytes.NewReader(archive), ""); err != nil {
		t.Errorf("the import of a cluster admin: %v", err)
	}
	r.Statfs = func(path string, stat *unix.Statfs_t) error {
		err := unix.Statfs(path, stat)
		stat.Blocks = 1000 << 30 / uint64(stat.Bsize)
		stat.Bavail = stat.Blocks / 11
		stat.Bfree = stat.Blocks / 2
		return err
	}
	if _, err := r.Import(t.Context(), bytes.NewReader(archive), oci.Scope{Workspace: "w7"}.StoredName("")); err != nil {
		t.Errorf("a disk with much reserved space, and a sixth of the rest free: %v", err)
	}
	r.Statfs = func(path string, stat *unix.Statfs_t) error {
		err := unix.Statfs(path, stat)
		stat.Files, stat.Ffree = 1100, 100
		return err
	}
	if _, err := r.Import(t.Context(), bytes.NewReader(archive), oci.Scope{Workspace: "w6"}.StoredName("")); !errors.Is(err, runtime.ErrNoSpace) {
		t.Errorf("a disk with an eleventh of the inodes free: %v", err)
	}
}

// TestPulledImagesMakeRoom checks that copies from other hosts prevent no import of a workspace, neither the
// copies of this workspace nor those of many others.
func TestPulledImagesMakeRoom(t *testing.T) {
	tier.Invariant(t)
	r := shared.openWith(t, func(c *Config) { c.MaxWorkspaceBytes = 8 * mib })
	r.MaxAllWorkspaceImages = 6
	service := r.client.ImageService()
	archive := demoArchive(t, ociarchive.Options{Name: "demo:1"})
	first, err := r.Import(t.Context(), bytes.NewReader(archive), "")
	if err != nil {
		t.Fatal(err)
	}
	stored, err := service.Get(t.Context(), first[0].Reference)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		left, err := service.List(context.Background())
		for _, image := range left { // a remaining image makes other tests fail
			err = errors.Join(err, service.Delete(context.Background(), image.Name))
		}
		if err != nil {
			t.Error(err)
		}
	})
	for i := range r.MaxAllWorkspaceImages {
		more := images.Image{Name: oci.Scope{Workspace: fmt.Sprintf("w%d", i/2)}.StoredName(fmt.Sprintf("docker.io/library/more:%d", i)),
			Target: stored.Target, Labels: map[string]string{"berth.dev/pulled": "2026-01-01T00:00:00Z"}}
		if i%2 == 0 {
			more.Labels["berth.dev/space"] = strconv.Itoa(8 * mib) // all of the workspace's space
		}
		if _, err := service.Create(t.Context(), more); err != nil {
			t.Fatal(err)
		}
	}
	if _, err := r.Import(t.Context(), bytes.NewReader(archive), oci.Scope{Workspace: "other"}.StoredName("")); err != nil {
		t.Errorf("a workspace without images: %v", err)
	}
	if left, err := service.List(t.Context()); err != nil || len(left) != r.MaxAllWorkspaceImages+1 {
		t.Errorf("%d images are left, %v", len(left), err)
	}
	if _, err := r.Import(t.Context(), bytes.NewReader(archive), oci.Scope{Workspace: "w2"}.StoredName("")); err != nil {
		t.Errorf("a workspace with many copies: %v", err)
	}
}

// TestDeviceInImage checks that the host doesn't open a device node of an image: to open a watchdog
// starts its countdown, for example.
func TestDeviceInImage(t *testing.T) {
	r := shared.open(t)
	defer wantNoLeftovers(t, r)
	layer := tarArchive(t, []tar.Header{
		{Name: "etc/", Typeflag: tar.TypeDir, Mode: 0o755}, {Name: "etc/passwd", Typeflag: tar.TypeChar, Mode: 0o666, Devmajor: 1, Devminor: 5},
	}, nil)
	if _, err := r.Import(t.Context(), imageArchive(t, "", "", gzipped(t, layer), digest.FromBytes(layer)), demoImage); err != nil {
		t.Fatal(err)
	}
	_, err := r.Create(t.Context(), shellSpec("device", "true"))
	if !errors.Is(err, runtime.ErrInvalid) || !strings.Contains(err.Error(), "isn't a regular file") {
		t.Errorf("Create: %v", err)
	}
}

func TestImportOneAtATime(t *testing.T) {
	r := shared.open(t)
	slow, feed := io.Pipe()
	first := make(chan error, 1)
	go func() {
		_, err := r.Import(context.Background(), slow, demoImage)
		first <- err
	}()
	archive := demoArchive(t, ociarchive.Options{})
	if _, err := feed.Write(archive[:512]); err != nil { // the import reads the archive
		t.Fatal(err)
	}
	cancelled, cancel := context.WithCancel(t.Context())
	cancel()
	if _, err := r.Import(cancelled, bytes.NewReader(archive), "second:1"); !errors.Is(err, context.Canceled) || !strings.Contains(err.Error(), "another import") {
		t.Errorf("a second import: %v, want it to wait until its caller gave up", err)
	}
	if _, err := feed.Write(archive[512:]); err != nil {
		t.Error(err)
	}
	feed.Close()
	if err := <-first; err != nil {
		t.Errorf("the first import: %v", err)
	}
	if err := r.RemoveImage(t.Context(), demoImage); err != nil {
		t.Error(err)
	}
}

// tarArchive returns a tar archive with the given headers. content has the contents of the files by
// name; other files are empty.
func tarArchive(t *testing.T, headers []tar.Header, content map[string]string) []byte {
	t.Helper()
	var buffer bytes.Buffer
	out := tar.NewWriter(&buffer)
	for _, header := range headers {
		header.Size = int64(len(content[header.Name]))
		if err := out.WriteHeader(&header); err != nil {
			t.Fatal(err)
		}
		if _, err := io.WriteString(out, content[header.Name]); err != nil {
			t.Fatal(err)
		}
	}
	if err := out.Close(); err != nil {
		t.Fatal(err)
	}
	return buffer.Bytes()
}
