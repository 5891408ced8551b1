package runtimetest

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"encoding/json"
	"fmt"
	"io"
	"strings"
	"testing"

	ocispec "github.com/opencontainers/image-spec/specs-go/v1"

	"berth/runtime/imagearchive"
)

// These helpers build variations of a valid image archive, many of them invalid, for the Import tests.

// rewrite copies a tar archive without the entries for which keep returns false. keep may
// change the headers of the other entries.
func rewrite(t *testing.T, archive []byte, keep func(*tar.Header) bool) []byte {
	t.Helper()
	var changed bytes.Buffer
	out := tar.NewWriter(&changed)
	in := tar.NewReader(bytes.NewReader(archive))
	for {
		header, err := in.Next()
		if err == io.EOF {
			break
		}
		if err != nil {
			t.Fatal(err)
		}
		if !keep(header) {
			continue
		}

		if err := out.WriteHeader(header); err != nil {
			t.Fatal(err)
		}
		if _, err := io.Copy(out, in); err != nil {
			t.Fatal(err)
		}
	}

	if err := out.Close(); err != nil {
		t.Fatal(err)
	}
	return changed.Bytes()
}

// extended returns a copy of a tar archive with one more file.
func extended(t *testing.T, archive []byte, name string, content []byte) []byte {
	t.Helper()
	var changed bytes.Buffer
	out := tar.NewWriter(&changed)
	if err := out.WriteHeader(&tar.Header{Name: name, Mode: 0o644, Size: int64(len(content))}); err != nil {
		t.Fatal(err)
	}
	if _, err := out.Write(content); err != nil {
		t.Fatal(err)
	}

	// Unlike Close, Flush writes no end marker, so the original entries can follow.
	if err := out.Flush(); err != nil {
		t.Fatal(err)
	}
	return append(changed.Bytes(), archive...)
}

// linked returns a copy of a tar archive with a symlink added.
func linked(t *testing.T, archive []byte) []byte {
	t.Helper()
	var changed bytes.Buffer
	out := tar.NewWriter(&changed)
	link := &tar.Header{Typeflag: tar.TypeSymlink, Name: "blobs/link", Linkname: "sha256"}
	if err := out.WriteHeader(link); err != nil {
		t.Fatal(err)
	}
	return append(changed.Bytes(), archive...)
}

// replaced returns a copy of a tar archive, with change applied to every file whose name starts
// with prefix.
func replaced(t *testing.T, archive []byte, prefix string, change func([]byte) []byte) []byte {
	t.Helper()
	var changed bytes.Buffer
	out := tar.NewWriter(&changed)
	in := tar.NewReader(bytes.NewReader(archive))
	for {
		header, err := in.Next()
		if err == io.EOF {
			break
		}
		if err != nil {
			t.Fatal(err)
		}

		content, err := io.ReadAll(in)
		if err != nil {
			t.Fatal(err)
		}

		if strings.HasPrefix(header.Name, prefix) {
			content = change(content)
			header.Size = int64(len(content))
		}

		if err := out.WriteHeader(header); err != nil {
			t.Fatal(err)
		}
		if _, err := out.Write(content); err != nil {
			t.Fatal(err)
		}
	}

	if err := out.Close(); err != nil {
		t.Fatal(err)
	}
	return changed.Bytes()
}

// withoutUniqueNames returns a copy of an image index that lists each image twice.
func withoutUniqueNames(t *testing.T, index []byte) []byte {
	t.Helper()
	var fields map[string]any
	if err := json.Unmarshal(index, &fields); err != nil {
		t.Fatal(err)
	}

	manifests := fields["manifests"].([]any)
	fields["manifests"] = append(manifests, manifests...)
	content, err := json.Marshal(fields)
	if err != nil {
		t.Fatal(err)
	}
	return content
}

// dockerArchive converts an OCI archive to the format that "docker save" wrote before Docker 25, which has
// uncompressed layers. The result contains the image twice, as good:1 and second:1, and the second image's
// layer is a symlink to the first one's.
func dockerArchive(t *testing.T, archive []byte) []byte {
	t.Helper()

	// Extract the image's manifest and its only layer.
	stored := blobs{}
	source := imagearchive.Archive{StoreBlob: stored.store}
	found, err := source.Read(bytes.NewReader(archive), "")
	if err != nil {
		t.Fatal(err)
	}

	var manifest ocispec.Manifest
	if err := json.Unmarshal(stored[found[0].Target.Digest], &manifest); err != nil {
		t.Fatal(err)
	}

	unzipped, err := gzip.NewReader(bytes.NewReader(stored[manifest.Layers[0].Digest]))
	if err != nil {
		t.Fatal(err)
	}

	layer, err := io.ReadAll(unzipped)
	if err != nil {
		t.Fatal(err)
	}

	// Write them out in Docker's layout.
	first := strings.Repeat("1", 64)  // the directory of the first image's layer
	second := strings.Repeat("2", 64) // the directory of the second image's layer
	config := manifest.Config.Digest.Encoded() + ".json"
	images := fmt.Sprintf(
		`[{"Config":%q,"RepoTags":["good:1"],"Layers":["%s/layer.tar"]},{"Config":%[1]q,"RepoTags":["second:1"],"Layers":["%[3]s/layer.tar"]}]`,
		config, first, second)

	var saved bytes.Buffer
	out := tar.NewWriter(&saved)
	for _, file := range []struct {
		name, link string
		content    []byte
	}{
		{name: first + "/VERSION", content: []byte("1.0")},
		{name: first + "/layer.tar", content: layer},
		{name: second + "/layer.tar", link: "../" + first + "/layer.tar"},
		{name: config, content: stored[manifest.Config.Digest]},
		{name: "manifest.json", content: []byte(images)},
		{name: "repositories", content: []byte("{}")},
	} {
		header := &tar.Header{Name: file.name, Mode: 0o644, Size: int64(len(file.content))}
		if file.link != "" {
			header.Typeflag = tar.TypeSymlink
			header.Linkname = file.link
		}

		if err := out.WriteHeader(header); err != nil {
			t.Fatal(err)
		}
		if _, err := out.Write(file.content); err != nil {
			t.Fatal(err)
		}
	}

	if err := out.Close(); err != nil {
		t.Fatal(err)
	}
	return saved.Bytes()
}

func zipped(t *testing.T, content []byte) []byte {
	t.Helper()
	var buffer bytes.Buffer
	w := gzip.NewWriter(&buffer)
	if _, err := w.Write(content); err != nil {
		t.Fatal(err)
	}
	if err := w.Close(); err != nil {
		t.Fatal(err)
	}
	return buffer.Bytes()
}
