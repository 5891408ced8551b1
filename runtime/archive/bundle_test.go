package archive

import (
	"archive/tar"
	"bytes"
	"errors"
	"io"
	"strings"
	"testing"

	"berth/test/support/tier"
)

// A running job rewrites a result while the result is packed.
func TestBundleNamesPaddedFile(t *testing.T) {
	var packed bytes.Buffer
	bundle := NewBundle(&packed, "all")
	err := bundle.AddArchive("0", func(w io.Writer) error {
		p := &packer{tar: tar.NewWriter(w)}
		return errors.Join(p.tar.WriteHeader(&tar.Header{Name: "results/shrunk", Size: 8}), p.shorten(8, 0),
			p.tar.WriteHeader(&tar.Header{Name: "results/next"}), p.tar.Close())
	})
	if err == nil || !strings.Contains(err.Error(), "all/0/shrunk") {
		t.Errorf("got the error %v", err)
	}
	if bundle.Err() != nil || !strings.Contains(packed.String(), "all/0/next") {
		t.Errorf("the bundle doesn't go on: %v", bundle.Err())
	}
}

// A hostile node sends entries that lead out of its folder.
func TestBundleSkipsHostileEntries(t *testing.T) {
	tier.Invariant(t)
	var packed bytes.Buffer
	var skipped []string
	bundle := NewBundle(&packed, "")
	bundle.Skip = func(name, _ string) { skipped = append(skipped, name) }
	err := bundle.AddArchive("prep", func(w io.Writer) (err error) {
		out := tar.NewWriter(w)
		for _, link := range [][2]string{{"results", "other"}, {"results/absolute", "/proc/self/environ"}, {"results/up", "../other"}, {"results/a/in", "../b"}} {
			err = errors.Join(err, out.WriteHeader(&tar.Header{Typeflag: tar.TypeSymlink, Name: link[0], Linkname: link[1]}))
		}
		return errors.Join(err, out.WriteHeader(&tar.Header{Typeflag: tar.TypeLink, Name: "results/hard", Linkname: "x"}), out.Close())
	})
	first, _ := tar.NewReader(&packed).Next()
	if got := strings.Join(skipped, " "); err != nil || got != "prep prep/absolute prep/up prep/hard" || first.Name != "prep/a/in" {
		t.Errorf("skipped %s, and begins with %+v: %v", got, first, err)
	}
}
