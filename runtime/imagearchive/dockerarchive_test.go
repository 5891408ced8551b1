package imagearchive

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"encoding/binary"
	"errors"
	"hash/crc32"
	"io"
	"os/exec"
	"strings"
	"testing"

	"berth/test/support/need"
	"berth/test/support/tier"

	"github.com/klauspost/compress/zstd"
	"github.com/opencontainers/go-digest"
)

// dockerFiles returns an archive of "docker save" with two images: base:1, which is also base:latest,
// and top:1, whose first layer is a link to the layer of the other image.
func dockerFiles(t *testing.T, changed map[string]string) []byte {
	t.Helper()
	low, high, both, config := strings.Repeat("1", 64), strings.Repeat("2", 64), strings.Repeat("3", 64), strings.Repeat("4", 64)+".json"
	headers := []tar.Header{
		{Name: low + "/VERSION"}, {Name: low + "/json"}, {Name: low + "/layer.tar"},
		{Name: high + "/layer.tar"}, {Name: both + "/layer.tar", Typeflag: tar.TypeSymlink, Linkname: "../" + low + "/layer.tar"},
		{Name: config}, {Name: "manifest.json"}, {Name: "repositories"},
	}
	content := map[string]string{
		low + "/layer.tar": "low", high + "/layer.tar": "\x1f\x8bhigh", config: "{}",
		"manifest.json": `[{"Config":"` + config + `","RepoTags":["base:1","base:latest"],"Layers":["` + low + `/layer.tar"]},
			{"Config":"` + config + `","RepoTags":["top:1"],"Layers":["` + both + `/layer.tar","` + high + `/layer.tar"]}]`,
	}
	for name, text := range changed {
		if _, ok := content[name]; !ok {
			headers = append(headers, tar.Header{Name: name, Typeflag: tar.TypeSymlink, Linkname: text})
			continue
		}
		content[name] = text
	}
	return tarArchive(t, headers, content)
}

// TestDockerArchive checks that an archive of "docker save" becomes OCI images with the same layers.
func TestDockerArchive(t *testing.T) {
	stored := map[digest.Digest]string{}
	archive := Archive{StoreBlob: func(_ digest.Digest, _ int64, content io.Reader) error {
		blob, err := io.ReadAll(content)
		stored[digest.FromBytes(blob)] = string(blob)
		return err
	}}
	images, err := archive.Read(bytes.NewReader(dockerFiles(t, nil)), "")
	if err != nil || len(images) != 3 {
		t.Fatalf("%+v, %v", images, err)
	}
	for i, want := range []struct {
		name   string
		layers []string
	}{{"base:1", []string{"low"}}, {"base:latest", []string{"low"}}, {"top:1", []string{"low", "\x1f\x8bhigh"}}} {
		manifest := stored[images[i].Target.Digest]
		if images[i].Name != want.name || int64(len(manifest)) != images[i].Target.Size {
			t.Errorf("image %+v, want %s", images[i], want.name)
		}
		at := 0
		for _, layer := range want.layers {
			next := strings.Index(manifest[at:], digest.FromString(layer).String())
			if next < 0 {
				t.Fatalf("%s lacks the layer %q, or has it in another order: %s", want.name, layer, manifest)
			}
			at += next
		}
		if strings.Contains(manifest, "layer.v1.tar+gzip") != (want.name == "top:1") {
			t.Errorf("types of the layers of %s: %s", want.name, manifest)
		}
	}
	// Without StoreBlob, Read finds the same images.
	along, err := new(Archive).Read(bytes.NewReader(dockerFiles(t, nil)), "")
	if err != nil || len(along) != 3 || along[2].Target.Digest != images[2].Target.Digest {
		t.Errorf("without StoreBlob: %+v, %v", along, err)
	}
}

func TestDockerArchiveRefused(t *testing.T) {
	tier.Invariant(t)
	layer, loop := strings.Repeat("1", 64)+"/layer.tar", strings.Repeat("5", 64)+"/layer.tar"
	for name, test := range map[string]struct {
		changed map[string]string
		want    string
	}{
		"missing layer":     {map[string]string{"manifest.json": `[{"Config":"` + layer + `","Layers":["x/layer.tar"]}]`}, "x/layer.tar"},
		"file of the node":  {map[string]string{"manifest.json": `[{"Config":"/etc/passwd"}]`}, "/etc/passwd"},
		"link to the node":  {map[string]string{loop: "/etc/passwd"}, "only links between layers"},
		"link out of it":    {map[string]string{loop: "../../" + layer}, "only links between layers"},
		"link to itself":    {map[string]string{loop: "layer.tar", "manifest.json": `[{"Config":"` + loop + `"}]`}, "missing file"},
		"long link":         {map[string]string{loop: strings.Repeat("../x/", 1000) + "layer.tar"}, "only links between layers"},
		"no name":           {map[string]string{"manifest.json": `[{"Config":"` + layer + `"}]`}, "unnamed image"},
		"no images":         {map[string]string{"manifest.json": `[]`}, "0 images"},
		"too many images":   {map[string]string{"manifest.json": `[` + strings.Repeat("{},", maxImages) + `{}]`}, "129 images"},
		"too many elements": {map[string]string{"manifest.json": `[` + strings.Repeat("{},", maxElements+1) + `{}]`}, "elements"},
	} {
		_, err := new(Archive).Read(bytes.NewReader(dockerFiles(t, test.changed)), "")
		if !errors.Is(err, ErrInvalid) || !strings.Contains(err.Error(), test.want) || len(err.Error()) > 400 {
			t.Errorf("%s: %v, want %q", name, err, test.want)
		}
	}
}

// TestCompressedArchive reads archives in each compression, and checks that the stream can't make the
// reader use more memory than maxWindow.
func TestCompressedArchive(t *testing.T) {
	tier.Invariant(t)
	plain := dockerFiles(t, nil)
	var zipped, small, large bytes.Buffer
	zip := gzip.NewWriter(&zipped)
	fast, err := zstd.NewWriter(&small, zstd.WithWindowSize(1<<20))
	if err != nil {
		t.Fatal(err)
	}
	greedy, err := zstd.NewWriter(&large, zstd.WithWindowSize(2*maxWindow), zstd.WithEncoderConcurrency(1), zstd.WithSingleSegment(false))
	if err != nil {
		t.Fatal(err)
	}
	for _, w := range []io.WriteCloser{zip, fast, greedy} {
		if _, err := w.Write(plain); err != nil {
			t.Fatal(err)
		}
		if f, ok := w.(interface{ Flush() error }); ok { // a frame of unknown size has a window
			if err := f.Flush(); err != nil {
				t.Fatal(err)
			}
		}
		if err := w.Close(); err != nil {
			t.Fatal(err)
		}
	}
	need.Programs(t, "xz")
	xz := exec.Command("xz", "--stdout")
	xz.Stdin = bytes.NewReader(plain)
	packed, err := xz.Output()
	if err != nil {
		t.Fatalf("xz: %v", err)
	}
	for name, test := range map[string]struct {
		archive []byte
		want    string // part of the error; empty: none
	}{
		"plain": {plain, ""}, "gzip": {zipped.Bytes(), ""}, "zstd": {small.Bytes(), ""}, "xz": {packed, ""},
		"truncated zstd": {small.Bytes()[:small.Len()-5], "archive is truncated"}, "truncated xz": {packed[:len(packed)/2], "archive is truncated"},
		"zstd with a large window": {large.Bytes(), "window size exceeded"}, "xz with a large window": {withLargeWindow(packed), "dictionary size exceeds max"},
	} {
		images, err := new(Archive).Read(bytes.NewReader(test.archive), "")
		if test.want == "" && (err != nil || len(images) != 3) || test.want != "" && (!errors.Is(err, ErrInvalid) || !strings.Contains(err.Error(), test.want)) {
			t.Errorf("%s: %d images, %v, want %q", name, len(images), err, test.want)
		}
	}
}

// withLargeWindow returns a copy of an xz stream whose first block asks for a dictionary of 4 GiB. The
// header of the block begins after the 12 bytes of the stream's header, and ends with a checksum.
func withLargeWindow(packed []byte) []byte {
	changed := bytes.Clone(packed)
	header := changed[12 : 12+4*(int(packed[12])+1)]
	at := bytes.Index(header, []byte{0x21, 1}) // the filter LZMA2, whose property has one byte
	header[at+2] = 40
	binary.LittleEndian.PutUint32(header[len(header)-4:], crc32.ChecksumIEEE(header[:len(header)-4]))
	return changed
}
