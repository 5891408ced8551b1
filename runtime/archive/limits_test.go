package archive

import (
	"archive/tar"
	"bytes"
	"errors"
	"io"
	"strings"
	"testing"
)

func TestLongestPath(t *testing.T) {
	for length, want := range map[int]bool{maxPath: false, maxPath + 1: true} {
		if reason := new(unpacker).skipReason(strings.Repeat("a", length), &tar.Header{Typeflag: tar.TypeReg}); (reason != "") != want {
			t.Errorf("%d bytes: %q", length, reason)
		}
	}
}

// TestLimitsOfSizeRecord checks that a record can only shorten a file.
func TestLimitsOfSizeRecord(t *testing.T) {
	for recorded, want := range map[int64]int64{-1: 5, 0: 0, 6: 5} {
		var archive bytes.Buffer
		w := tar.NewWriter(&archive)
		if err := errors.Join(w.WriteHeader(sizeHeader(recorded)), w.Close()); err != nil {
			t.Fatal(err)
		}
		if got := (&unpacker{entries: tar.NewReader(&archive)}).finalSize(&tar.Header{Size: 5}); got != want {
			t.Errorf("with the record %d, a file of 5 bytes has %d", recorded, got)
		}
	}
}

func TestArchiveWithoutEntries(t *testing.T) {
	if _, err := OpenSingle(strings.NewReader("")); !errors.Is(err, ErrNotRegular) {
		t.Errorf("OpenSingle: %v", err)
	}
	if stats, err := Relay(strings.NewReader(""), io.Discard, Options{Name: "x"}); err != nil || stats != (Stats{}) {
		t.Errorf("Relay: %+v, %v", stats, err)
	}
}
