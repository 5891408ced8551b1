package imagearchive

import (
	"archive/tar"
	"bytes"
	"errors"
	"fmt"
	"io"
	"strings"
	"testing"

	"github.com/opencontainers/go-digest"

	"berth/test/support/tier"
)

var sum = "sha256:" + strings.Repeat("ab", 32)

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

// TestArchiveBounds checks that invalid and too large entries of an archive are rejected before
// they are stored or decoded.
func TestArchiveBounds(t *testing.T) {
	tier.Invariant(t)
	const zeros = "blobs/sha256/0000000000000000000000000000000000000000000000000000000000000000"
	files := func(names ...string) (headers []tar.Header) {
		for _, name := range append([]string{"oci-layout", "index.json"}, names...) {
			headers = append(headers, tar.Header{Name: name, Mode: 0o644})
		}
		return headers
	}
	many := make([]string, maxEntries)
	for i := range many {
		many[i] = zeros
	}
	version, index := `{"imageLayoutVersion":"1.0.0"}`, `{"manifests":[{"digest":"`+sum+`","annotations":{"org.opencontainers.image.ref.name":"demo:1"}}]}`
	for _, test := range []struct {
		name    string
		headers []tar.Header
		index   string
		other   string // content of the last file
		after   int    // zero bytes after the end of the archive
		want    string // part of the error; empty: no error
		stored  int    // number of stored blobs
	}{
		{name: "good", headers: append(files(zeros), tar.Header{Typeflag: tar.TypeDir, Name: "./blobs/"}), index: index, stored: 1},
		{name: "padded", headers: files(zeros), index: index, after: 64 << 10, stored: 1},
		{name: "goes on", headers: files(zeros), index: index, after: 2 * (1 << 20), want: "trailing data", stored: 1},
		{name: "many entries", headers: files(many...), index: index, want: "entries", stored: maxEntries - 2},
		{name: "link", headers: append(files(), tar.Header{Typeflag: tar.TypeLink, Name: zeros, Linkname: "x"}), index: index, want: "only links between layers"},
		{name: "other file", headers: files("blobs/sha256/0"), index: index, want: "isn't part of an image"},
		{name: "long name", headers: files(strings.Repeat("n", 4000)), index: index, want: "docker export"},
		{name: "large index", headers: files(), index: index + strings.Repeat(" ", MaxDocument), want: "is too large"},
		{name: "index of many elements", headers: files(), index: `{"manifests":[` + strings.Repeat("{},", maxElements+1) + `{}]}`, want: "elements"},
		{name: "large manifest.json", headers: files("manifest.json"), index: index, other: strings.Repeat(" ", MaxDocument+1), want: "is too large"},
		{name: "two indexes", headers: files("./index.json"), index: index, want: "twice"},
		{name: "more than may be", headers: files(zeros), index: index, other: strings.Repeat(" ", 4*(1<<20)), want: "one import may take"},
	} {
		t.Run(test.name, func(t *testing.T) {
			content := map[string]string{"oci-layout": version, "index.json": test.index}
			if last := test.headers[len(test.headers)-1].Name; test.other != "" {
				content[last] = test.other
			}
			archive := append(tarArchive(t, test.headers, content), make([]byte, test.after)...)
			stored := 0
			l := Archive{StoreBlob: func(digest.Digest, int64, io.Reader) error {
				stored++
				return nil
			}, Reserve: func(size int64) error {
				if size > 3<<20 {
					return fmt.Errorf("%w: more than one import may take", ErrInvalid)
				}
				return nil
			}}
			images, err := l.Read(bytes.NewReader(archive), "")
			if err == nil && (len(images) != 1 || images[0].Name != "demo:1" || images[0].Target.Digest.String() != sum) {
				t.Errorf("the images are %+v", images)
			}
			if test.want == "" && err != nil || test.want != "" && (!errors.Is(err, ErrInvalid) || !strings.Contains(err.Error(), test.want)) {
				t.Errorf("read gives %v, want an error with %q", err, test.want)
			}
			if err != nil && len(err.Error()) > 400 {
				t.Errorf("the error has %d characters", len(err.Error()))
			}
			if stored != test.stored {
				t.Errorf("%d blobs were stored, want %d", stored, test.stored)
			}
		})
	}
}

// TestArchiveNames checks the names that an archive may give to its images.
func TestArchiveNames(t *testing.T) {
	entry := func(name string) string {
		return fmt.Sprintf(`{"digest":%q,"annotations":{"org.opencontainers.image.ref.name":%q}}`, sum, name)
	}
	for _, test := range []struct{ manifests, name, want string }{
		{entry("a:1") + "," + entry("b:1"), "", ""},
		{entry("a:1"), "b:1", ""},
		{entry("a@" + sum), "", ""},
		{entry("a") + "," + entry("docker.io/library/a:latest"), "", "multiple images named"},
		{entry("a:1") + "," + entry("b:1"), "c:1", ""}, // the same image twice
		{entry("a:1") + "," + strings.Replace(entry("b:1"), sum, "sha256:"+strings.Repeat("0", 64), 1), "c:1", "Omit --name"},
		{entry("Evil/x:1"), "", "bad image name"},
		{entry(""), "", "unnamed image"},
		{entry("a"), "a@sha256:" + strings.Repeat("0", 64), "doesn't match the digest in its name"},
		{"", "", "0 images"},
	} {
		content := map[string]string{"oci-layout": `{"imageLayoutVersion":"1.0.0"}`, "index.json": `{"manifests":[` + test.manifests + `]}`}
		archive := tarArchive(t, []tar.Header{{Name: "oci-layout"}, {Name: "index.json"}}, content)
		_, err := (&Archive{}).Read(bytes.NewReader(archive), test.name)
		if test.want == "" && err != nil || test.want != "" && (!errors.Is(err, ErrInvalid) || !strings.Contains(err.Error(), test.want)) {
			t.Errorf("%s, %q: %v; want %q", test.manifests, test.name, err, test.want)
		}
	}
}
