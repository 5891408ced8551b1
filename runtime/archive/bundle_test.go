package archive

import (
	"archive/tar"
	"bytes"
	"errors"
	"io"
	"strings"
	"testing"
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
